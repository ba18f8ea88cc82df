#include "swim/join/bootstrapper.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

namespace lifering::swim {
namespace {

/// Whether the two sides merely differ, so that either of them may be the misconfigured one.
bool is_conflict(std::error_code error) noexcept {
  return error == errc::wrong_placement || error == errc::wrong_key ||
         error == errc::wrong_transport;
}

bool resolves_to(const seed_lookups& all, const endpoint& address) noexcept {
  return std::ranges::any_of(
      all, [&address](const auto& seed) { return std::ranges::count(seed.second, address) > 0; });
}

}  // namespace

bool is_rejection(const stream_outcome& outcome) noexcept {
  const std::error_code error = outcome.error;
  return !outcome.met_ourselves &&
         (is_conflict(error) || error == errc::name_in_use || error == errc::wrong_version ||
          error == errc::too_many_members ||
          (error == errc::invalid_address && !outcome.detail.empty()));
}

bootstrapper::bootstrapper(shared_state& shared, const local_member& local, stream_handler& streams)
    : shared_(shared), local_(local), streams_(streams) {
  if (awaits_bootstrap()) return;
  shared_.seniority.propose(shared_.now());
  deadline_ = shared_.now() + max_wait;
  if (!expects_join_) shared_.seniority.establish(shared_.now());
}

// Seed lookups and responses.

void bootstrapper::on_join(const std::vector<std::string>& seeds) {
  expects_join_ = false;
  seniority& own = shared_.seniority;
  if (!own.is_established()) unresolved_.insert(seeds.begin(), seeds.end());
  if (seeds.empty() || std::exchange(has_seeds_, true) || !own.is_established()) return;
  deadline_ = shared_.now() + max_wait;
  // A process that has long served without seeds is a cluster of its own. Evidence: the test "a
  // join that is rejected doesn't make a long-serving member unready".
  if (shared_.now() - own.proposed_at() >= max_wait) own.confirm(shared_.now());
}

void bootstrapper::on_lookup(const seed_resolved& result, const seed_lookups& all) {
  unresolved_.erase(result.seed);
  failed_lookups_.erase(result.seed);
  if (result.addresses.empty()) failed_lookups_.insert(result.seed);
  if (shared_.seniority.is_confirmed()) return;
  needs_evaluation_ = true;
  std::erase_if(seeds_, [&all](const seed_state& each) { return !resolves_to(all, each.address); });
  for (const auto& [name, addresses] : all) {
    for (const endpoint& address : addresses) {
      if (seeds_.size() < max_seeds && address != shared_.self()->address &&
          std::ranges::count(seeds_, address, &seed_state::address) == 0)
        seeds_.push_back({address});
    }
  }
}

conflict_result bootstrapper::on_exchange(const endpoint& address, const stream_outcome& outcome) {
  conflict_result result = conflict_result::won;
  if (outcome.error == errc::name_in_use) {  // local_member decides this conflict.
    if (local_.is_name_contested() || !outcome.peer_rank.is_starting)
      result = conflict_result::undecided;
  } else if (is_rejection(outcome)) {
    // A seed that is still starting ranks lower only in a conflict of settings. Its other
    // rejections (version, member limit, unusable address) count like those of a serving seed.
    const rank peer{outcome.peer_rank.is_starting && is_conflict(outcome.error),
                    outcome.peer_rank.age_ms};
    result =
        shared_.seniority.compare_with_seed(peer, outcome.opened, shared_.now(), shared_.random);
  }
  if (result == conflict_result::lost) {
    rejection_ = {outcome.error, address};
    withdraw();
  } else if (address == rejection_.seed) {
    rejection_.is_current = false;
    if (!outcome.is_inconclusive() || outcome.closed_without_response()) {
      on_rejecting_seed_gone();
    } else if (rejection_.is_listed) {
      // The seed is unresponsive, but its host may only be rebooting, so it does not count as gone.
      // Evidence: the scenario good-member-reboots.
      rejection_.gone_since = base::never;
    }
  }
  const auto seed = std::ranges::find(seeds_, address, &seed_state::address);
  if (seed == seeds_.end()) return result;
  needs_evaluation_ = true;
  seed->has_refused = (outcome.error == errc::unreachable && !outcome.met_ourselves) ||
                      outcome.closed_without_response();
  seed->is_contested = result == conflict_result::undecided;
  if (result == conflict_result::won && !outcome.is_inconclusive())
    seed->cleared_at = outcome.met_ourselves ? base::never : outcome.opened;
  return result;
}

void bootstrapper::on_seed_absent(const endpoint& address) {
  on_exchange(address, {.error = errc::unreachable, .opened = shared_.now()});
}

// Rejections.

std::optional<endpoint> bootstrapper::check_rejecting_seed(const seed_lookups& all) noexcept {
  if (!rejection_.error) return std::nullopt;
  rejection_.is_listed = resolves_to(all, rejection_.seed);
  if (rejection_.is_listed) return rejection_.seed;
  on_rejecting_seed_gone();
  // If a name has no address at all, DNS may be at fault, so the seed may still repeat its
  // rejection. Evidence: the test "a rejection persists while DNS returns no address, and ends if
  // DNS drops only that seed".
  const bool is_dns_suspect =
      all.empty() || std::ranges::any_of(all, [](const auto& seed) { return seed.second.empty(); });
  return rejection_.error && is_dns_suspect ? std::optional(rejection_.seed) : std::nullopt;
}

void bootstrapper::on_rejecting_seed_gone() noexcept {
  rejection_.gone_since = std::min(rejection_.gone_since, shared_.now());
  if (shared_.now() - rejection_.gone_since >= seed_restart_time) rejection_ = {};
}

void bootstrapper::overrule_rejection() noexcept {
  if (!rejection_.error || rejection_.is_current) return;
  rejection_ = {};
  is_overruled_ = true;
  deadline_ = shared_.now();
}

// The stages.

void bootstrapper::withdraw() noexcept {
  shared_.seniority.withdraw();
  is_only_seed_ = is_overruled_ = false;
  deadline_ = base::never;
}

bool bootstrapper::awaits_bootstrap() const noexcept {
  return !is_bootstrapped_ &&
         (!shared_.settings.serve_alone || shared_.settings.bootstrap_expect > 0);
}

bool bootstrapper::awaits_seed() const noexcept {
  if (!shared_.seniority.is_established()) return true;
  return shared_.now() < deadline_ &&
         std::ranges::any_of(seeds_, [this](const seed_state& seed) { return is_awaited(seed); });
}

bool bootstrapper::awaits_first_contact() const noexcept {
  if (!shared_.seniority.is_proposing() || shared_.now() >= started_ + max_wait) return false;
  if (shared_.peer_count() == 0) return has_seeds_ && !is_only_seed_;
  if (shared_.settings.bootstrap_expect > 0) return false;
  return !failed_lookups_.empty() || std::ranges::any_of(seeds_, [this](const seed_state& seed) {
    return seed.has_refused && shared_.table.find_address(seed.address) == no_member;
  });
}

bool bootstrapper::is_awaited(const seed_state& seed) const noexcept {
  return seed.cleared_at < shared_.seniority.proposed_at() &&
         shared_.table.find_address(seed.address) == no_member;
}

bool bootstrapper::has_serving_peer() const noexcept {
  return shared_.seniority.has_met_established_peer() &&
         std::ranges::any_of(shared_.table.others(), [this](member_index id) {
           const record& peer = shared_.record_of(id);
           return !peer.weight.owns_nothing() && peer.phase != member_phase::joining;
         });
}

bool bootstrapper::may_own_keys(bool is_searching) const noexcept {
  if (is_overruled_) return true;
  const bool has_joined = shared_.connectivity() == connectivity::joined;
  const unsigned expected = shared_.settings.bootstrap_expect;
  if (expected == 0) return is_only_seed_ || (has_joined && !is_searching);
  // Members with weight 0 (observers) do not count towards the option `bootstrap_expect`.
  std::size_t counted = shared_.self()->weight.owns_nothing() ? 0 : 1;
  if (has_joined) {
    for (const member_index id : shared_.table.others())
      if (!shared_.record_of(id).weight.owns_nothing()) ++counted;
  }
  return counted >= expected || (has_joined && has_serving_peer());
}

bool bootstrapper::has_joined_cluster() const noexcept {
  const seniority& own = shared_.seniority;
  return own.has_met_established_peer() && (own.has_cluster_view() || own.is_established()) &&
         shared_.connectivity() == connectivity::joined;
}

bool bootstrapper::has_lost_contact() const noexcept {
  return !is_overruled_ && shared_.peer_count() > 0 &&
         local_.last_accepted() < shared_.now() - shared_.probe_interval();
}

void bootstrapper::update(bool is_joining, bool is_searching) {
  seniority& own = shared_.seniority;
  if (shared_.awaits_name()) return withdraw();
  if ((own.is_confirmed() && is_bootstrapped_) || !shared_.running()) return;
  if (!own.is_confirmed() && has_joined_cluster()) {
    own.confirm(shared_.now());
    rejection_ = {};
    seeds_ = {};
  }
  if (own.is_waiting() && !rejection_.error &&
      (!awaits_bootstrap() || may_own_keys(is_searching))) {
    own.propose(shared_.now());
    deadline_ = std::min(deadline_, shared_.now() + max_wait);
    next_request_ = shared_.now();
  }
  if (own.is_proposing()) advance_proposal(is_joining || own.has_met_established_peer());
  // A confirmed member may still lack the members that `bootstrap_expect` requires.
  const bool may_serve =
      own.is_confirmed() && awaits_bootstrap() ? may_own_keys(is_searching) : own.is_established();
  if (may_serve && !has_lost_contact() && !std::exchange(is_bootstrapped_, true))
    shared_.emit(bootstrapped{!has_serving_peer()});
}

void bootstrapper::advance_proposal(bool may_join_cluster) {
  const bool is_overdue = shared_.now() >= deadline_;
  if (may_join_cluster && !is_overdue) {
    next_request_ = deadline_;
    needs_evaluation_ = true;
    return;
  }
  const bool is_request_due = shared_.now() >= next_request_;
  if (!std::exchange(needs_evaluation_, false) && !is_request_due) return;
  std::vector<endpoint> awaited;
  bool is_contested = false;
  for (const seed_state& seed : seeds_) {
    if (!is_awaited(seed)) continue;
    awaited.push_back(seed.address);
    is_contested = is_contested || seed.is_contested;
  }
  const bool is_complete =
      awaited.empty() && unresolved_.empty() && !expects_join_ && !awaits_first_contact();
  if (is_complete || (is_overdue && !is_contested))
    return shared_.seniority.establish(shared_.now());
  needs_evaluation_ = awaited.empty();  // Any new peer may be the seed that we are waiting for.
  const base::time_point next = shared_.now() + shared_.paced(shared_.probe_interval());
  next_request_ = is_request_due ? next : std::min(next_request_, next);
  if (!is_overdue) next_request_ = std::min(next_request_, deadline_);
  if (!is_request_due) return;
  for (const endpoint& address : awaited) {
    if (streams_.has_exchange_with(address)) continue;
    streams_.exchange(address, 0, [this, address](const stream_outcome& outcome) {
      on_exchange(address, outcome);
    });
  }
}

base::time_point bootstrapper::next_deadline() const noexcept {
  if (!shared_.seniority.is_proposing() || !shared_.running()) return base::never;
  return next_request_;
}

}  // namespace lifering::swim
