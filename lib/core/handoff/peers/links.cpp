#include "handoff/peers/links.hpp"

#include <algorithm>
#include <utility>

#include "handoff/peers/codec.hpp"

namespace lifering::handoff_detail {
namespace {

/// Leaves most of the member's 128 queries to others.
constexpr std::ptrdiff_t max_queries = 8;
constexpr milliseconds max_backoff{500};
/// How often we check whether a peer without links still is as it was.
constexpr milliseconds recheck_interval{5000};
/// A link's queue may delay a commit or an urgent segment by this much.
constexpr milliseconds tolerated_delay{10};
/// How long a link's best rate keeps its window open.
constexpr milliseconds rate_memory{500};
/// What a message adds to the bytes of its key and value.
constexpr std::size_t item_overhead = 48;

std::uint64_t scale(std::uint64_t bytes, milliseconds numerator, milliseconds denominator) {
  return bytes * static_cast<std::uint64_t>(numerator.count()) /
         static_cast<std::uint64_t>(denominator.count());
}

}  // namespace

void links::observe() {
  for (auto each = links_.begin(); each != links_.end();) {
    link& to = each->second;
    const auto peer = context_.cluster.peers.find(to.name);
    if (peer == context_.cluster.peers.end() ||
        process_of(to.name, peer->second.epoch) != to.process) {
      close(to);
      each = links_.erase(each);
      continue;
    }
    // A member constructs its map before it serves.
    if (to.can != link::ability::current && to.incarnation != peer->second.incarnation) {
      to.query = 0;
      to.next_attempt_at = context_.now;
      if (to.can == link::ability::no_map) to.can = link::ability::unknown;
    }
    ++each;
  }
}

link& links::need(std::string_view peer) {
  link* found = find(peer);
  if (found == nullptr) {
    const process_id process = process_of(peer, context_.cluster.peers.find(peer)->second.epoch);
    found = &links_.try_emplace(std::string(peer), std::string(peer), process).first->second;
  }
  found->needed_at = context_.now;
  return *found;
}

link* links::find(std::string_view peer) {
  const auto found = links_.find(peer);
  return found != links_.end() ? &found->second : nullptr;
}

link* links::find_connection(std::uint64_t id) {
  const auto found = std::ranges::find(links_, id, [](const auto& each) { return each.second.id; });
  return found != links_.end() ? &found->second : nullptr;
}

void links::forget_candidates() {
  for (auto& [name, to] : links_)
    to.is_candidate = false;
}

void links::on_poll_from(std::string_view peer) {
  link* const to = find(peer);
  if (to == nullptr || to->can != link::ability::no_map) return;
  to->can = link::ability::unknown;
  to->query = 0;
  to->next_attempt_at = context_.now;
}

// Sending.

pb::Batch::Item& links::add(link& to, std::size_t bytes) {
  if (to.unsent.bytes >= context_.bounds.batch) flush(to);
  to.unsent.bytes += bytes + item_overhead;
  to.backlog += bytes + item_overhead;
  return *to.open->add_items();
}

pb::Copy& links::add(link& to, std::uint32_t segment, pb::Copy::Role role, const copy& content) {
  for (const auto& [key, object] : content.objects)
    encode(key, object, *add(to, key.size() + object.bytes.size()).mutable_object());
  pb::Copy& last = *add(to, content.past.erasures.size() * sizeof(history::erasure)).mutable_copy();
  last.set_role(role);
  last.set_segment(segment);
  encode(content.past, last);
  return last;
}

void links::flush(link& to) {
  to.open->set_sent_at(context_.now.count());
  context_.actions.push_back({link_action::verb::send, to.id, to.open->SerializeAsString()});
  to.open.renew();
  to.unsent.at = to.sent_at = context_.now;
  to.unsent.backlog = to.backlog;
  to.in_flight.push_back(std::exchange(to.unsent, {}));
  if (!to.awaited_since) to.awaited_since = context_.now;
}

void links::close(link& to) {
  if (to.id == 0) return;
  context_.actions.push_back({link_action::verb::close, to.id});
  end_connection(to);
}

void links::end_connection(link& to) {
  std::vector<receipt> unproven;
  to.in_flight.push_back(std::exchange(to.unsent, {}));
  for (const link::sent_batch& each : std::exchange(to.in_flight, {}))
    unproven.insert(unproven.end(), each.receipts.begin(), each.receipts.end());
  to.open.renew();
  to.id = to.acknowledged = to.backlog = 0;
  to.next_attempt_at = context_.now + to.backoff;
  to.backoff = std::min(2 * to.backoff, max_backoff);
  if (!std::exchange(to.is_up, false)) return;
  observer_.on_down(to, unproven);
  observer_.on_link_change();
}

// Inputs.

void links::on_result(std::uint64_t id, const query_result& result) {
  const auto found =
      std::ranges::find(links_, id, [](const auto& each) { return each.second.query; });
  if (found == links_.end()) return;
  link& to = found->second;
  to.query = 0;
  to.next_attempt_at = context_.now + retry_delay;
  pb::Report report;
  const bool has_report =
      !result.responses.empty() && report.ParseFromString(result.responses.begin()->second);
  if (!has_report && result.declined.empty()) return;

  const auto before = std::pair(to.can, to.keeps_backups);
  using enum link::ability;
  to.can = !has_report ? no_map : report.tag() == 0 ? legacy : current;
  to.keeps_backups = report.keeps_backups();
  if (before != std::pair(to.can, to.keeps_backups)) observer_.on_link_change();
  if (to.can != current) {
    to.awaited_since.reset();
    to.next_attempt_at = context_.now + recheck_interval;
    return;
  }
  to.id = ++context_.last_id;
  context_.actions.push_back({link_action::verb::dial, to.id, to.name, report.tag()});
  to.open->set_name(context_.self);
  to.open->set_epoch(context_.cluster.self.epoch);
  to.open->set_tag(report.tag());
  to.window = context_.bounds.min_window;
  flush(to);
}

void links::on_frame(std::uint64_t id, std::string_view bytes) {
  link* const from = find_connection(id);
  if (from == nullptr) return;
  pb::Reply reply;
  if (!reply.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) ||
      reply.batches() - from->acknowledged > from->in_flight.size())
    return close(*from);

  std::vector<receipt> proven;
  for (; from->acknowledged < reply.batches(); ++from->acknowledged) {
    link::sent_batch& oldest = from->in_flight.front();
    adapt_window(*from, oldest);
    from->backlog -= oldest.bytes;
    proven.insert(proven.end(), oldest.receipts.begin(), oldest.receipts.end());
    from->in_flight.pop_front();
  }
  from->awaited_since = from->in_flight.empty() ? std::nullopt : std::optional(context_.now);
  from->backoff = retry_delay;
  from->urgent.assign(reply.urgent().begin(), reply.urgent().end());
  if (!std::exchange(from->is_up, true)) observer_.on_link_change();
  observer_.on_reply(*from, reply, proven);
}

/// As in TCP BBR, the window follows the best recent rate, so a busy host's delays don't close it.
/// It is at most twice what the link has been seen to carry.
void links::adapt_window(link& to, const link::sent_batch& acknowledged) const {
  const milliseconds delay = std::max(context_.now - acknowledged.at, milliseconds(1));
  to.round_trip = std::min(to.round_trip, delay);
  const milliseconds allowed = std::min(2 * to.round_trip + tolerated_delay, 2 * delay);
  const auto needed = scale(acknowledged.backlog, allowed, delay);
  const milliseconds age = context_.now - std::exchange(to.adapted_at, context_.now);
  const auto kept = scale(to.window, rate_memory, rate_memory + age);
  to.window = static_cast<std::size_t>(std::clamp<std::uint64_t>(
      std::max(needed, kept), context_.bounds.min_window, context_.bounds.max_window));
}

void links::on_closed(std::uint64_t id) {
  if (link* const to = find_connection(id)) end_connection(*to);
}

// Time.

bool links::is_wanted(const link& to) const {
  return to.is_candidate || context_.now < to.needed_at + heartbeat;
}

void links::advance() {
  for (auto& [name, to] : links_)
    maintain(to);
}

void links::maintain(link& to) {
  const milliseconds silence =
      to.awaited_since ? context_.time_since(*to.awaited_since) : milliseconds(0);
  if (std::exchange(to.is_silent, silence >= context_.bounds.pause) != to.is_silent)
    observer_.on_link_change();
  if (to.backlog == 0 && context_.now >= to.adapted_at + rate_memory)
    to.window = context_.bounds.min_window;
  if (to.id != 0) {
    // A new connection may pass where this one doesn't. But a token in flight is worth the wait.
    const auto has_token = [](const link::sent_batch& each) {
      return std::ranges::contains(each.receipts, receipt::subject::token, &receipt::what);
    };
    const bool is_stuck =
        to.is_silent && !to.in_flight.empty() &&
        std::min(silence, context_.time_since(to.in_flight.front().at)) >=
            (std::ranges::any_of(to.in_flight, has_token) ? max_silence
                                                          : 2 * context_.bounds.pause);
    if (is_stuck || (!is_wanted(to) && to.backlog == 0)) return close(to);
    if (to.open->items_size() > 0 || context_.now >= to.sent_at + heartbeat) flush(to);
    return;
  }
  if (!is_wanted(to)) return to.awaited_since.reset();
  if (to.query != 0 || context_.now < to.next_attempt_at) return;
  if (std::ranges::count_if(links_, [](auto& each) { return each.second.query != 0; }) >=
      max_queries) {
    to.next_attempt_at = context_.now + retry_delay;
    return;
  }
  pb::Poll poll;
  poll.set_has_links(true);
  to.incarnation = context_.cluster.peers.at(to.name).incarnation;
  to.query =
      context_.send(topic::survey, {to.name}, poll.SerializeAsString(), context_.bounds.round);
  if (!to.awaited_since) to.awaited_since = context_.now;
}

/// The machine wakes often enough for the other timeouts.
instant links::next_deadline() const {
  instant next = instant::max();
  for (const auto& [name, to] : links_) {
    if (to.id == 0 && to.query == 0 && is_wanted(to)) next = std::min(next, to.next_attempt_at);
  }
  return next;
}

bool links::is_idle() const {
  return std::ranges::all_of(
      links_, [](const auto& each) { return each.second.backlog == 0 || each.second.is_silent; });
}

}  // namespace lifering::handoff_detail
