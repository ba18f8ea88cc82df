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

/// How many already known members a join asks for their view, in addition to the seeds. A large
/// cluster that is forming has enough traffic, so there we ask fewer.
std::size_t further_introductions(std::size_t others) noexcept {
  constexpr std::size_t many = 100;
  return others <= many ? 4 : 2;
}

bool contains(const std::vector<endpoint>& all, const endpoint& address) noexcept {
  return std::find(all.begin(), all.end(), address) != all.end();
}

}  // namespace

joiner::joiner(shared_state& shared, local_member& local, stream_sessions& streams,
               anti_entropy& views)
    : shared_(shared),
      local_(local),
      streams_(streams),
      anti_entropy_(views),
      next_reconnect_(shared.now + pause()) {}

// Joining.

void joiner::join(const join_command& asked) {
  if (joining_) {
    shared_.out->push(completed{asked.id, errc::busy, 0, "another join is under way"});
    return;
  }
  for (const std::string& seed : asked.seeds) {
    if (std::find(seeds_.begin(), seeds_.end(), seed) == seeds_.end()) seeds_.push_back(seed);
  }
  join_attempt& made = joining_.emplace();
  made.id = asked.id;
  made.deadline = shared_.now + asked.deadline;
  made.resolving = asked.seeds;
  made.was_member = shared_.connectivity == connectivity::joined;
  for (const std::string& seed : asked.seeds)
    shared_.out->push(resolve_seed{seed});
  try_more();
}

void joiner::on_resolved(const seed_resolved& answer) {
  std::vector<endpoint> addresses;
  bool ourselves = false;
  for (const endpoint& address : answer.addresses) {
    if (address == shared_.self->address)
      ourselves = true;
    else
      addresses.push_back(address);
  }
  const std::string why = answer.error                      ? ": " + answer.error.message()
                          : addresses.empty() && !ourselves ? " has no address"
                                                            : "";
  report(answer.seed, why.empty() ? why : "seed" + why);
  if (joining_) {
    join_attempt& at = *joining_;
    // This answer is for a lookup that began before the join did.
    if (std::erase(at.resolving, answer.seed) == 0) return;
    if (!answer.is_remembered) at.given.insert(at.given.end(), addresses.begin(), addresses.end());
    if (!why.empty()) append(at.lookups, "seed " + answer.seed + why);
    for (const endpoint& address : addresses) {
      if (!contains(at.untried, address)) {
        at.untried.push_back(address);
      }
    }
    return try_more();
  }
  if (lookups_pending_ == 0) return;
  --lookups_pending_;
  if (addresses.empty()) return;
  const endpoint& chosen =
      addresses[static_cast<std::size_t>(shared_.random.below(addresses.size()))];
  if (shared_.table.find_address(chosen) == no_row) {
    reconnect_to(chosen, true);
  } else {
    report(chosen.to_string(), "");
  }
}

/// Exchanges views with this address. With `join` we also introduce ourselves by datagram, since
/// TCP may be blocked.
void joiner::reconnect_to(const endpoint& address, bool join) {
  streams_.exchange(address, join, [this, address, join](const stream_outcome& how) {
    if (join) report(address, how);
  });
  if (join) anti_entropy_.introduce_to(address);
}

void joiner::report(const endpoint& address, const stream_outcome& how) {
  report(address.to_string(), how.error && !how.met_ourselves ? how.why() : "");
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
    if (!joining_) return;
  }
  const join_attempt& at = *joining_;
  if (at.resolving.empty() && at.trying.empty() && at.untried.empty() && at.busy.empty()) give_up();
}

/// Ends a join in which no address has admitted us. If every seed led to ourselves, the join
/// succeeds all the same: we are the first member of a new cluster.
void joiner::give_up() {
  const join_attempt& at = *joining_;
  if (at.refused) return finish(at.refused, 0);
  const bool is_founder = at.resolving.empty() && at.lookups.empty() && at.given.empty();
  finish(is_founder ? std::error_code() : errc::no_seed_answered, 0);
}

void joiner::try_address(const endpoint& address) {
  joining_->trying.push_back(address);
  joining_->introduce_at = shared_.now + shared_.probe_timeout();
  const command_id id = joining_->id;
  const auto done = [this, id, address](const stream_outcome& how) {
    if (joining_ && joining_->id == id) on_tried(address, how);
  };
  if (!streams_.exchange(address, true, done)) {
    std::erase(joining_->trying, address);
    append(joining_->answers, address.to_string() + ": too many streams are open");
  }
}

void joiner::on_tried(const endpoint& address, const stream_outcome& how) {
  join_attempt& at = *joining_;
  std::erase(at.trying, address);
  const std::error_code error = how.error;
  report(address, how);
  if (!error) return finish({}, 1);
  if (how.met_ourselves) {
    std::erase(at.given, address);
    return try_more();
  }
  // The seed says that we did not answer its pings. If our process has just stalled, that explains
  // it, and it is worth trying again.
  const bool missed = error == errc::invalid_address && shared_.now < shared_.stale_until;
  if (error == errc::busy || error == errc::timed_out || missed) return retry_later(address);
  if (error == errc::unreachable && how.detail.empty() && fall_back_to_datagrams(address)) return;
  append(at.answers, address.to_string() + ": " + how.why());
  // These errors are real refusals, which the join reports instead of "no seed answered". A wrong
  // cluster id counts only at a given seed: an address that we remember from our last run may
  // belong to another cluster by now.
  const bool refusal = (error == errc::wrong_cluster && contains(at.given, address)) ||
                       error == errc::wrong_version || error == errc::wrong_placement ||
                       error == errc::wrong_key || error == errc::name_in_use ||
                       error == errc::too_many_members ||
                       (error == errc::invalid_address && !how.detail.empty());
  if (refusal) at.refused = error;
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
  const bool enough = std::count(refused.begin(), refused.end(), address) >= streams_max;
  if (enough) return false;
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
  append(at.answers, address.to_string() + ": nobody listens there");
  try_more();
}

/// Sends our record by datagram to the addresses that have not answered yet.
void joiner::introduce() {
  join_attempt& at = *joining_;
  at.introduced = true;
  at.introduce_at = shared_.now + shared_.probe_timeout() / 2 +
                    shared_.jitter(shared_.settings.timing.probe_timeout);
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
  // one answer arrives despite packet loss.
  const std::size_t others = shared_.others();
  for (std::size_t more = 0; others > 0 && more < further_introductions(others); ++more)
    anti_entropy_.introduce_to(shared_.address_of(shared_.random_peer()));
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
  if (!joining_ || (joining_->was_member && !contains(joining_->given, with))) return;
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
}

/// Adds a part to an error message, unless the message is long already.
void joiner::append(std::string& to, const std::string& what) {
  if (to.size() < 1024) to += (to.empty() ? "" : "; ") + what;
}

void joiner::finish(std::error_code error, std::uint32_t contacted) {
  join_attempt ended = *std::exchange(joining_, std::nullopt);
  shared_.out->push(
      completed{ended.id, error, contacted, std::move(ended.answers), std::move(ended.lookups)});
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
  const row_id failed = shared_.table.random_failed(shared_.random, 1024);
  const bool is_alone = shared_.others() == 0;
  missing_ = failed != no_row || is_alone || shared_.is_refused();
  // The members refuse us, so we apply again; any of them can admit us.
  if (shared_.is_refused() && !is_alone) {
    return reconnect_to(shared_.address_of(shared_.random_peer()), true);
  }
  if (failed != no_row) anti_entropy_.check_tombstone(failed);
  // We pick a seed or a failed member at random. While we hear from no peer at all, we try several
  // seeds at once.
  if (!seeds_.empty() && (failed == no_row || shared_.random.chance(1, 2))) {
    const bool hears_peers =
        !is_alone && shared_.now - shared_.heard_any < 2 * shared_.probe_interval();
    lookups_pending_ = hears_peers ? 1 : std::min(seeds_.size(), seeds_per_reconnect_max);
    for (std::size_t i = 0; i < lookups_pending_; ++i)
      shared_.out->push(resolve_seed{seeds_[next_seed_++ % seeds_.size()]});
  } else if (failed != no_row) {
    reconnect_to(shared_.address_of(failed), false);
  }
}

base::time_point joiner::next_deadline() const noexcept {
  base::time_point deadline = base::never;
  if (joining_) {
    deadline = std::min(joining_->deadline, next_introduction());
    if (!joining_->busy.empty()) deadline = std::min(deadline, joining_->retry_at);
  }
  return std::min(deadline, next_reconnect_);
}

}  // namespace lifering::swim
