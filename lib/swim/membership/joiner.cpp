#include "swim/membership/joiner.hpp"

#include <algorithm>
#include <bit>
#include <lifering/error.hpp>
#include <utility>

namespace lifering::swim {
namespace {

constexpr unsigned backoff_max = 4;  // The pause grows to at most 2^4 times the first.

/// How often the pause between reconnects may double while a member is missing. In a large cluster
/// many members look for the missing one, so each of them can try less often.
unsigned backoff_limit(std::size_t present) noexcept {
  return std::clamp(static_cast<unsigned>(std::bit_width(present)), 2u, backoff_max + 1) - 1;
}

bool contains(const std::vector<endpoint>& all, const endpoint& address) noexcept {
  return std::find(all.begin(), all.end(), address) != all.end();
}

/// Adds a reason to an error message, unless the message is long already.
void append(std::string& message, const std::string& reason) {
  if (message.size() < 1024) message += (message.empty() ? "" : "; ") + reason;
}

/// Whether a member of our own cluster, as far as we can tell, has decided not to admit us.
bool is_refusal(const stream_outcome& how) noexcept {
  const std::error_code error = how.error;
  return error == errc::wrong_version || error == errc::wrong_placement ||
         error == errc::wrong_key || error == errc::name_in_use ||
         error == errc::too_many_members || (error == errc::invalid_address && !how.detail.empty());
}

}  // namespace

// Joining.

void joiner::join(const join_command& asked) {
  if (is_joining())
    return shared_.out->push(completed{asked.id, errc::busy, 0, "another join is under way"});
  for (const std::string& seed : asked.seeds) {
    if (std::find(seeds_.begin(), seeds_.end(), seed) == seeds_.end()) seeds_.push_back(seed);
  }
  silent_seeds_.clear();
  silent_seeds_until_ = shared_.now + shared_.settings.timing.stream_timeout;
  begin_join(asked.id, asked.seeds, asked.deadline);
}

bool joiner::has_silent_seed() const noexcept {
  return shared_.now < silent_seeds_until_ &&
         std::ranges::any_of(silent_seeds_, [this](const endpoint& address) {
           return shared_.table.find_address(address) == no_row;
         });
}

void joiner::begin_join(std::optional<command_id> id, std::vector<std::string> seeds,
                        base::duration time) {
  join_attempt& made = joining_.emplace(join_attempt());
  made.number = ++joins_;
  made.id = id;
  made.seeds = std::move(seeds);
  made.deadline = shared_.now + time;
  made.was_member = shared_.connectivity == connectivity::joined;
  look_up_seeds();
}

void joiner::look_up_seeds() {
  joining_->next_lookup = base::never;
  joining_->resolving = joining_->seeds;
  for (const std::string& seed : joining_->seeds)
    shared_.out->push(resolve_seed{seed});
  try_more();
}

void joiner::on_resolved(const seed_resolved& answer) {
  if (!shared_.active()) return;
  // The addresses of our last run have served their purpose, and may be somebody else's by now.
  if (answer.is_remembered && has_been_member_) {
    std::erase(seeds_, answer.seed);
    lookups_pending_.erase(answer.seed);
    if (joining_) std::erase(joining_->resolving, answer.seed);
    return try_more();
  }
  std::vector<endpoint> addresses = answer.addresses;
  const bool ourselves = std::erase(addresses, shared_.self->address) > 0;
  const std::string why = answer.error                      ? ": " + answer.error.message()
                          : addresses.empty() && !ourselves ? " has no address"
                                                            : "";
  report(answer.seed, why.empty() ? why : "seed" + why);
  const bool is_awaited = lookups_pending_.erase(answer.seed) > 0;
  if (joining_) {
    join_attempt& at = *joining_;
    // This answer is for a lookup that began before the join did.
    if (std::erase(at.resolving, answer.seed) == 0) return;
    at.first_lookup = std::min(at.first_lookup, shared_.now);
    if (!why.empty()) append(at.lookups, "seed " + answer.seed + why);
    for (const endpoint& address : addresses) {
      if (!contains(at.untried, address)) at.untried.push_back(address);
      if (!answer.is_remembered) at.given.push_back(address);
      if (!answer.is_remembered && at.id) silent_seeds_.push_back(address);
    }
    return try_more();
  }
  if (!is_awaited) return;
  if (addresses.empty()) {
    if (ourselves) gather_evidence();
    return;
  }
  const endpoint& chosen =
      addresses[static_cast<std::size_t>(shared_.random.below(addresses.size()))];
  if (shared_.table.find_address(chosen) == no_row) return reconnect_to_seed(chosen);
  report(chosen.to_string(), "");
}

void joiner::report(const endpoint& address, const stream_outcome& how) {
  report(address.to_string(), how.error && !how.met_ourselves ? how.why() : "");
  if (how.met_ourselves || !is_refusal(how)) return;
  refusal_ = how.error;
  reconnects_since_refusal_ = 0;
}

/// Records why a seed failed. An empty reason removes the seed's report.
void joiner::report(const std::string& seed, const std::string& why) {
  std::erase_if(reports_, [&seed](const seed_report& each) { return each.seed == seed; });
  if (why.empty()) return;
  if (reports_.size() == reports_max) reports_.erase(reports_.begin());
  reports_.push_back({seed, why});
}

void joiner::try_more() {
  if (!joining_) return;
  // A join uses at most half of the streams, and leaves the rest for incoming connections.
  const std::size_t tries =
      std::min(parallel_tries, std::max<std::size_t>(1, shared_.settings.limits.streams / 2));
  while (joining_->trying.size() < tries && !joining_->untried.empty()) {
    const endpoint address = joining_->untried.front();
    joining_->untried.erase(joining_->untried.begin());
    try_address(address);
  }
  const join_attempt& at = *joining_;
  if (at.resolving.empty() && at.trying.empty() && at.untried.empty() && at.busy.empty()) give_up();
}

/// Called when a join has no address left to try, or no time. If every seed has led to ourselves,
/// the join succeeds: we are the first member of a new cluster.
void joiner::give_up() {
  join_attempt& at = *joining_;
  if (at.admitted) return finish({}, 1);
  if (at.refused) return finish(at.refused, 0);
  if (!at.resolving.empty() || !at.lookups.empty() || !at.given.empty())
    return finish(errc::no_seed_answered, 0);
  if (shared_.settings.bootstrap_expect > 0) return finish({}, 0);  // Only the count matters then.
  // This wait also gives the members of a running cluster time to find us.
  const auto wait =
      std::min<base::duration>(10 * shared_.probe_interval(), std::chrono::seconds(5));
  if (!awaits_bootstrap() || at.seeds.empty() || shared_.now - at.first_lookup >= wait) {
    bootstrap();
    return finish({}, 0);
  }
  if (at.deadline <= shared_.now) {
    at.answers = "every seed leads to ourselves, but it is too early to found a cluster";
    return finish(errc::no_seed_answered, 0);
  }
  at.next_lookup = shared_.now + wait / samples_max;
  // No caller waits for a join that reconnecting has started, so each lookup gets the full time.
  if (!at.id) at.deadline = at.next_lookup + shared_.settings.timing.stream_timeout;
}

void joiner::try_address(const endpoint& address) {
  joining_->trying.push_back(address);
  joining_->introduce_at = shared_.now + shared_.probe_timeout();
  const auto done = [this, number = joining_->number, address](const stream_outcome& how) {
    const bool is_silent =
        how.error == errc::timed_out || how.error == errc::busy || how.had_no_route;
    if (!is_silent) std::erase(silent_seeds_, address);
    if (joining_ && joining_->number == number) on_tried(address, how);
  };
  if (!streams_.exchange(address, 0, done)) {
    std::erase(joining_->trying, address);
    append(joining_->answers, address.to_string() + ": too many streams are open");
  }
}

void joiner::on_tried(const endpoint& address, const stream_outcome& how) {
  join_attempt& at = *joining_;
  std::erase(at.trying, address);
  const std::error_code error = how.error;
  report(address, how);
  if (may_be_balancer(address, how) && !has_serving_peer() && at.samples++ < samples_max) {
    at.admitted = at.admitted || !error;
    at.untried.push_back(address);
    return try_more();
  }
  if (!error) return finish({}, 1);
  if (how.met_ourselves) {
    std::erase(at.given, address);
    return try_more();
  }
  // The seed says that we did not answer its pings. If our process has just stalled, that explains
  // it, and it is worth trying again.
  const bool missed = error == errc::invalid_address && shared_.now < shared_.stale_until;
  if (how.ended_unanswered() && !contains(at.refused_streams, address))
    at.refused_streams.push_back(address);  // If its UDP port is closed too, nobody is there.
  if (error == errc::busy || error == errc::timed_out || missed) return retry_later(address);
  if (error == errc::unreachable && how.detail.empty() && fall_back_to_datagrams(address)) return;
  append(at.answers, address.to_string() + ": " + how.why());
  // These errors are real refusals, which the join reports instead of "no seed answered". A wrong
  // cluster id counts only at a given seed: an address that we remember from our last run may
  // belong to another cluster by now.
  if (is_refusal(how) || (error == errc::wrong_cluster && contains(at.given, address)))
    at.refused = error;
  try_more();
}

/// The address has refused a TCP connection. A firewall may do that and still let datagrams
/// through, so we introduce ourselves by datagram and try TCP again later. Returns false if the
/// address has refused too often and should be given up.
bool joiner::fall_back_to_datagrams(const endpoint& address) {
  constexpr std::ptrdiff_t streams_max = 3;
  join_attempt& at = *joining_;
  auto& refused = at.refused_streams;
  refused.push_back(address);
  if (std::ranges::count(refused, address) >= streams_max) return false;
  at.introduced = true;
  anti_entropy_.introduce_to(address);
  retry_later(address);
  return true;
}

void joiner::on_port_closed(const endpoint& address) {
  if (!joining_) return;
  join_attempt& at = *joining_;
  if (!contains(at.refused_streams, address)) return;
  if (std::erase(at.busy, address) == 0) return;  // Another stream is being tried.
  std::erase(silent_seeds_, address);
  append(at.answers, address.to_string() + ": nobody listens there");
  try_more();
}

/// Sends our record by datagram to the addresses that have not answered yet.
void joiner::introduce() {
  join_attempt& at = *joining_;
  at.introduced = true;
  // Quick repetition helps against packet loss, but makes things worse if the seed is merely slow.
  // So the pauses grow while nobody has answered, and in a large cluster. If we are overloaded
  // ourselves, the answers may just be waiting for us, and we skip this turn.
  const std::size_t others = shared_.others();
  if (others == 0 || others > mass_join_size) ++at.slow_introductions;
  const base::duration pause =
      shared_.probe_timeout() / 2 + shared_.jitter(shared_.settings.timing.probe_timeout);
  at.introduce_at = shared_.now + pause * std::clamp(at.slow_introductions / 2, 1, 16);
  if (shared_.is_late()) return;
  for (const endpoint& address : at.trying)
    anti_entropy_.introduce_to(address);
  for (const endpoint& address : at.busy)  // A seed without free streams can still admit us.
    anti_entropy_.introduce_to(address);
  // Addresses that still wait for a free stream get a datagram meanwhile, a batch each time.
  const auto some = static_cast<std::ptrdiff_t>(std::min(at.untried.size(), parallel_tries));
  for (auto each = at.untried.begin(); each != at.untried.begin() + some; ++each)
    anti_entropy_.introduce_to(*each);
  std::rotate(at.untried.begin(), at.untried.begin() + some, at.untried.end());
  // Members that we already know of can send us the view, too. Asking several makes it likely that
  // one answer arrives despite packet loss. A large cluster that is forming has enough traffic, so
  // there we ask fewer.
  const std::size_t peers_to_ask = others <= mass_join_size ? 4 : 2;
  for (std::size_t i = 0; others > 0 && i < peers_to_ask; ++i)
    anti_entropy_.introduce_to(shared_.random_peer());
}

bool joiner::awaits_answer_from(const endpoint& address) const noexcept {
  if (!joining_ || !joining_->introduced) return false;

  const join_attempt& at = *joining_;
  return contains(at.trying, address) || contains(at.busy, address) ||
         contains(at.untried, address);
}

/// When the pending join next sends datagrams to the addresses that have not answered.
base::time_point joiner::next_introduction() const noexcept {
  const bool waits = !joining_->trying.empty() || !joining_->busy.empty();
  return waits ? joining_->introduce_at : base::never;
}

void joiner::on_agreement(const endpoint& with) {
  if (!joining_ || is_sampling() || (joining_->was_member && !contains(joining_->given, with)))
    return;
  shared_.epoch_confirmed = true;
  finish({}, 1);
}

void joiner::retry_later(const endpoint& address) {
  // A seed runs out of streams when a whole cluster joins at once: back off, with jitter.
  join_attempt& at = *joining_;
  if (at.busy.empty()) {
    const base::duration first = shared_.settings.timing.probe_timeout;
    const base::duration full = first * (std::int64_t{1} << std::min(at.retries++, 4u));
    at.retry_at = shared_.now + full / 4 + shared_.jitter(full);
  }
  at.busy.push_back(address);
}

void joiner::advance_join() {
  join_attempt& at = *joining_;
  if (at.deadline <= shared_.now) {
    for (const endpoint& address : at.trying)
      append(at.answers, address.to_string() + ": no answer in time");
    for (const endpoint& address : at.busy)
      append(at.answers, address.to_string() + ": busy, or slow to answer");
    if (at.lookups.empty() && at.answers.empty()) {
      append(at.answers, "their addresses are not known yet");
    }
    return give_up();
  }
  if (!at.busy.empty() && at.retry_at <= shared_.now) {
    at.untried.insert(at.untried.end(), at.busy.begin(), at.busy.end());
    at.busy.clear();
    try_more();
  }
  if (joining_ && next_introduction() <= shared_.now) introduce();
  if (joining_ && joining_->next_lookup <= shared_.now) look_up_seeds();
}

void joiner::finish(std::error_code error, std::uint32_t contacted) {
  join_attempt ended = *std::exchange(joining_, std::nullopt);
  if (ended.id) {
    shared_.out->push(
        completed{*ended.id, error, contacted, std::move(ended.answers), std::move(ended.lookups)});
  }
  if (error) lookups_pending_.insert(ended.resolving.begin(), ended.resolving.end());
  if (!error && contacted > 0) local_.on_answer(true);
  backoff_ = 0;
  next_reconnect_ = shared_.now + pause();
}

void joiner::cancel(command_id target) {
  if (joining_ && joining_->id == target) finish(errc::canceled, 0);
}

void joiner::stop(std::error_code error, const std::string& detail) {
  if (joining_ && !detail.empty()) joining_->answers = detail;
  if (joining_) finish(error, 0);
  seeds_.clear();
  lookups_pending_.clear();
}

// Bootstrapping.

/// Whether this member owns no keys yet because it has neither joined nor founded a cluster.
bool joiner::awaits_bootstrap() const noexcept {
  return !bootstrapped_ && (!shared_.settings.serve_alone || shared_.settings.bootstrap_expect > 0);
}

/// Whether another member has, or has had, keys. That proves that a cluster is running.
bool joiner::has_serving_peer() const noexcept {
  return std::ranges::any_of(shared_.table.others(), [this](row_id id) {
    const record& peer = *shared_.table.at(id).subject;
    return !peer.weight.owns_nothing() && peer.phase != member_phase::joining;
  });
}

/// Whether the process that has answered at this address advertises another one. The next
/// connection to the address may then reach another process.
bool joiner::may_be_balancer(const endpoint& address, const stream_outcome& how) const noexcept {
  return how.met_ourselves || (!how.error && shared_.table.find_address(address) == no_row);
}

/// Whether a join is still looking for a running cluster behind a load balancer.
bool joiner::is_sampling() const noexcept {
  return joining_ && joining_->samples > 0 && joining_->samples <= samples_max &&
         !has_serving_peer();
}

/// A reconnect, which tries a single address, suggests that no cluster is running. A whole join
/// finds out.
void joiner::gather_evidence() {
  if (awaits_bootstrap() && !joining_ && shared_.running())
    begin_join(std::nullopt, seeds_, shared_.settings.timing.stream_timeout);
}

void joiner::check_bootstrap() {
  const bool has_joined = shared_.connectivity == connectivity::joined;
  has_been_member_ = has_been_member_ || has_joined;
  if (bootstrapped_ || !shared_.running()) return;
  const unsigned expected = shared_.settings.bootstrap_expect;
  if (expected == 0) {
    if (has_joined && !is_sampling()) bootstrap();
    return;
  }
  // Members without a weight do not count, as Consul's clients don't.
  std::size_t counted = shared_.self->weight.owns_nothing() ? 0 : 1;
  if (has_joined) {
    for (const row_id id : shared_.table.others())
      if (!shared_.table.at(id).subject->weight.owns_nothing()) ++counted;
  }
  if (counted >= expected || (has_joined && has_serving_peer())) bootstrap();
}

void joiner::bootstrap() {
  if (!std::exchange(bootstrapped_, true)) shared_.out->push(bootstrapped{!has_serving_peer()});
}

// Reconnecting.

void joiner::reconnect_soon() noexcept {
  backoff_ = 0;
  next_reconnect_ = std::min(next_reconnect_, shared_.now + pause());
}

/// The time until the next reconnect: exponential backoff with jitter.
base::duration joiner::pause() {
  const base::duration first = 4 * shared_.probe_interval();
  const unsigned most = missing_ ? backoff_limit(shared_.table.present()) : backoff_max;
  const unsigned doublings = std::min(backoff_, most);
  const base::duration full = first * (std::int64_t{1} << doublings);
  return full / 2 + shared_.jitter(full);
}

void joiner::advance() {
  if (joining_) advance_join();
  if (next_reconnect_ > shared_.now) return;
  if (shared_.running() && !joining_) reconnect();
  backoff_ = std::min(backoff_ + 1, backoff_max);
  next_reconnect_ = shared_.now + pause();
}

void joiner::reconnect() {
  // This counts attempts and not time, since a pause of our process says nothing about the seeds.
  if (refusal_ && ++reconnects_since_refusal_ > 5) refusal_.clear();
  const row_id failed = shared_.table.random_failed(shared_.random, 1024);
  const bool is_alone = shared_.others() == 0;
  missing_ = failed != no_row || is_alone || shared_.is_refused() || awaits_bootstrap();
  // The members refuse us, so we apply again; any of them can admit us.
  if (shared_.is_refused() && !is_alone) {
    if (streams_.exchanges() == 0) reconnect_to_seed(shared_.address_of(shared_.random_peer()));
    return;
  }
  if (failed != no_row) {
    anti_entropy_.check_tombstone(failed);
    reconnect_to_failed(failed, false);
  }
  if (const record_ptr lost = std::exchange(seen_alone_, nullptr)) {
    const row_id id = shared_.find_instance(lost->name(), lost->epoch);
    if (id != no_row && !shared_.table.at(id).present()) reconnect_to_failed(id, true);
  }
  // We try one seed, or several at once while we hear from no peer at all.
  const bool hears_peers =
      !is_alone && shared_.now - shared_.heard_any < 2 * shared_.probe_interval();
  const std::size_t count = std::min(seeds_.size(), hears_peers ? 1 : seeds_per_reconnect_max);
  for (std::size_t i = 0; i < count; ++i) {
    const std::string& seed = seeds_[next_seed_++ % seeds_.size()];
    lookups_pending_.insert(seed);
    shared_.out->push(resolve_seed{seed});
  }
}

/// Asks whoever listens at this address to admit us. We introduce ourselves by datagram as well,
/// since TCP may be blocked.
void joiner::reconnect_to_seed(const endpoint& address) {
  streams_.exchange(address, 0, [this, address](const stream_outcome& how) {
    report(address, how);
    if (may_be_balancer(address, how)) gather_evidence();
  });
  anti_entropy_.introduce_to(address);
}

/// Asks who listens at a failed member's address, and exchanges views if it is that member. If it
/// is somebody else, the address is not tried again.
///
/// A new process under the lost name may be its restart, or belong to an installation that names
/// its members as ours does. We take it for a restart if it stays alone. Otherwise we leave it to
/// the seeds to bring us together.
void joiner::reconnect_to_failed(row_id id, bool was_alone) {
  const record_ptr lost = shared_.table.at(id).subject;
  const auto done = [this, lost, was_alone](const stream_outcome& how) {
    const sender* found = how.reply ? &how.reply->from : nullptr;
    const bool has_name = found && found->name == lost->name();
    const bool is_alone = has_name && found->known_members <= 1;
    if ((has_name && salt_of(found->epoch) == salt_of(lost->epoch)) || (is_alone && was_alone)) {
      streams_.exchange(lost->address, salt_of(found->epoch));
    } else if (is_alone) {  // Every process is alone for a moment, until its seeds have answered.
      seen_alone_ = lost;
      backoff_ = 0;
      next_reconnect_ = shared_.now + pause();
    } else if (found || how.error == errc::wrong_cluster || how.error == errc::wrong_key ||
               how.error == errc::not_a_member) {
      const row_id now = shared_.find_instance(lost->name(), lost->epoch);
      if (now != no_row && shared_.table.at(now).state == member_state::failed)
        shared_.table.mark_address_reused(now);
    }
  };
  streams_.request(lost->address, inspect_request{shared_.next_sequence()},
                   shared_.settings.timing.stream_timeout, done);
}

base::time_point joiner::next_deadline() const noexcept {
  if (!joining_) return next_reconnect_;
  return std::min({next_reconnect_, joining_->deadline, joining_->next_lookup, next_introduction(),
                   joining_->busy.empty() ? base::never : joining_->retry_at});
}

}  // namespace lifering::swim
