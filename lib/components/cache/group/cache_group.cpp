#include "cache/group/cache_group.hpp"

#include <algorithm>
#include <iterator>

namespace lifering::cache_detail {
namespace {

/// In a large group, a node sends its changed view to all peers only after the view has stayed the
/// same for a while. That wait is this time multiplied by the number of peers.
constexpr duration quiet_time_per_node = std::chrono::milliseconds{2};

}  // namespace

cache_group::cache_group(machine_context& context, node_record self)
    : context_(context),
      routes_(context, self.id, peers_),
      view_(context, std::move(self), peers_, routes_) {}

void cache_group::observe(const gossip_view& gossip, bool leaving) {
  // When this member is isolated from all peers, gossip keeps listing them, so we would wait for
  // them forever and serve nothing. That protects entries which exist nowhere else. But if a
  // loader can fetch the entries again, we treat all peers as failed instead, so that the last
  // surviving node can resume caching.
  const bool drops_all_peers =
      gossip.awaits_name || (gossip.isolated && context_.source == entry_source::loader);
  const std::set<std::string> no_addresses;
  if (gossip_.update(drops_all_peers ? no_addresses : gossip.addresses, context_.now)) {
    // A peer is removed only after a ping without a pong, so ping those that gossip no longer
    // lists.
    for (auto& [id, peer] : peers_) {
      if (!gossip_.lists(peer.address)) peer.vote.pinged_at.reset();
    }
  }
  bootstrapper_.observe(gossip);
  census_.observe(gossip);
  // The cluster continues without this process, so its entries would become stale.
  if (gossip.awaits_name && current().group_id != 0) must_rejoin_ = true;

  node_record next = view_.own_record();
  next.address = gossip.own_address;
  next.weight = leaving ? 0 : gossip.weight;
  next.leaving = leaving;
  next.claims = gossip.claims;
  next.votes = next.votes || next.weight != 0;
  if (next != view_.own_record()) update_own_record(std::move(next));
}

void cache_group::update_own_record(node_record next) {
  ++next.version;
  view_.admit(next);
  view_changed();
}

void cache_group::port_closed(const std::string& address, instant dialed) {
  failures_.port_closed(address, dialed);
  bootstrapper_.port_closed(address);
  census_.port_closed(address);
}

void cache_group::override_wait() {
  failures_.override_wait();
  if (awaits_census_) census_.reset();
}

std::vector<std::string> cache_group::missing_voters() const {
  if (!awaits_census_ && !lacks_lease_for(context_.settings.lease)) return {};
  const census::count voters = census_.take();
  if (!voters.is_minority()) return {};
  return {voters.missing.begin(), voters.missing.end()};
}

// Two groups with incompatible versions or settings can't talk, so they can't agree on which of
// them dissolves. Each decides alone instead: if the other group is certain to exist, ours
// dissolves unless it contains a majority of the nodes that gossip lists.
void cache_group::met_incompatible_group(std::string difference, bool is_certain) {
  bootstrapper_.saw_incompatible_group(std::move(difference));
  const bool has_majority = 2 * current().members.size() > gossip_.all().size() + 1;
  if (is_certain && current().group_id != 0 && !has_majority) must_rejoin_ = true;
}

void cache_group::connected(node_id to) {
  if (!contains(to)) split_brain_.forget(to);
  routes_.connected(to);
}

void cache_group::meet_other_group(node_id from, const report& peer_report) {
  split_brain_.meet(from);
  // One of the two groups must dissolve, and a group that can't get a lease loses. So request a
  // lease, and put off the decision until both groups have tried to get one. The decision also
  // needs the other group's full member list, which that group sends once it has received our
  // report.
  need_lease();
  const bool have_tried = (has_lease() || !can_serve()) && peer_report.lease != lease_state::idle;
  const bool can_decide = have_tried && !peer_report.is_partial();
  const node_list foreign_members = split_brain_.foreign_members(from, peer_report.current);
  for (const node_id id : foreign_members)
    view_.remove({id, current().round, removal_state::fenced});
  if (!foreign_members.empty()) view_changed();
  must_rejoin_ = can_decide && split_brain_.yields_to(from, peer_report, has_entries_);
  if (must_rejoin_) last_common_round_ = split_brain_.last_common_round(peer_report.current);
}

// Ranks this node as younger than all members of a running group, when it first sees the view of
// that group; see node_record::seniority().
void cache_group::set_seniority(const view& peer_view) {
  node_record next = view_.own_record();
  if (peer_view.group_id == 0 || contains(peer_view.group_id) || next.join_number != 0) return;
  std::uint64_t last = 0;
  for (const node_record& each : peer_view.members)
    last = std::max(last, each.join_number);
  next.join_number = last + 1;
  update_own_record(std::move(next));
}

// Handles a report between a group and a new node that wants to join it. The new node may be this
// node or the sender. Returns true if the new node is not admitted yet, so that the report must not
// be merged.
//
// Even then, a member that has the new node's address is removed. Its process must have ended, and
// the group may be stuck waiting for it.
bool cache_group::hold_back_joiner(node_id from, const report& peer_report) {
  if (current().group_id == 0) {
    set_seniority(peer_report.current);
    if (peer_report.current.group_id == 0 || peer_report.lists(self())) return false;
    admission_.on_foreign_view(peer_report.current);
    census_.on_outsider(from, peer_report.current);
    bootstrapper_.saw_group_of(from);
    if (view_.remove_predecessors(peer_report.current)) view_changed();
    return true;
  }
  if (contains(from) || peer_report.current.group_id != 0 ||
      admission_.consider_join(from, peer_report))
    return false;
  census_.on_outsider(from, peer_report.current);
  const node_record* newcomer = peer_report.current.find(from);
  for (const tombstone& each : peer_report.tombstones) {
    const node_record* member = each.id != self() ? current().find(each.id) : nullptr;
    if (member == nullptr || newcomer == nullptr || member->address != newcomer->address) continue;
    view_.remove({each.id, current().round, each.state});
    view_changed();
  }
  return true;
}

bool cache_group::merge(node_id from, const report& peer_report) {
  // Ignore the report unless its sender is a member, or we have connected to the sender at an
  // address from gossip. This also keeps out a new node that a firewall hides from us: as a member
  // it would count as a voter, but we could never get its vote.
  if (!contains(from) && !routes_.reaches(from)) return false;
  if (peer_report.wants_reply) routes_.schedule_report(from);
  if (split_brain_.is_revealed_by(from, peer_report)) {
    meet_other_group(from, peer_report);
    return false;
  }
  if (view_.was_removed(from) || (peer_report.is_partial() && !contains(from))) return false;
  must_rejoin_ = peer_report.removes(self());
  if (must_rejoin_ || hold_back_joiner(from, peer_report)) return false;

  split_brain_.forget(from);
  has_entries_ = has_entries_ || peer_report.has_entries;
  const bool had_group = current().group_id != 0;
  const bool has_changed = view_.merge(peer_report);
  if (!had_group && current().group_id != 0) lease_.restart_wait();
  if (has_changed || peer_report.current.round > current().round)
    view_changed(peer_report.current.round);
  if (view_.take_tombstone_change()) {
    schedule_reports();
    lease_.count_votes();
  }

  view_.on_reported(from, peer_report);
  if (peer_state* sender = find_or_null(peers_, from)) {
    sender->awaited_since.reset();
    sender->heard_at = context_.now;
    // The sender has had to reconnect to us, so test our route to it with a ping.
    if (peer_report.wants_reply) sender->vote.pinged_at.reset();
  }
  return true;
}

void cache_group::note_write() {
  if (!std::exchange(has_entries_, true)) schedule_reports();
}

void cache_group::view_changed(std::uint32_t min_round) {
  view_.next_round(min_round);
  schedule_reports();
  lease_.count_votes();
}

bool cache_group::accept(node_id from, const message& incoming) {
  const auto found = peers_.find(from);
  if (found == peers_.end() || split_brain_.is_other_side(from)) return false;
  peer_state& sender = found->second;
  sender.heard_at = context_.now;
  sender.evidence.port_closed_at.reset();
  if (const auto* received_ping = std::get_if<ping>(&incoming.body)) {
    // A ping doesn't prove that our own messages reach its sender. So if we are waiting for a
    // response from the sender, that wait continues.
    lease_.on_ping(from, sender, *received_ping);
    sender.channel.ack_if_pending();
    return false;
  }
  // Any other message also ends our wait for a pong, but only if we know that our own messages
  // reach the peer: we have a direct connection to it, or a pong has come back through the current
  // relay. A firewall may block just one direction.
  const auto* received_pong = std::get_if<pong>(&incoming.body);
  if (received_pong != nullptr && sender.channel.is_open()) sender.route.has_responded = true;
  if (sender.route.has_responded || (sender.channel.is_open() && sender.route.relay == 0))
    sender.awaited_since.reset();
  if (received_pong != nullptr) {
    sender.note_round_trip(context_.now - instant(received_pong->sent_at));
    lease_.on_pong(sender, *received_pong);
  } else if (const auto* received_ack = std::get_if<ack>(&incoming.body)) {
    sender.channel.on_ack(received_ack->sequence);
    if (sender.channel.acknowledged(sender.awaited_ack)) sender.ack_awaited_since.reset();
  } else {
    return sender.channel.accept(incoming);
  }
  return false;
}

void cache_group::discount_stall(duration stall) {
  failures_.discount_stall(stall);
  lease_.discount_stall(stall);
}

bool cache_group::advance() {
  lease_.advance();
  view_.note_lease(lease_.until());
  split_brain_.advance();
  admission_.advance();
  census_.advance(can_serve());
  routes_.choose_relays(gossip_);
  const std::vector<tombstone> failed = failures_.failed();
  for (const tombstone& each : failed)
    view_.remove(each);
  if (!failed.empty()) view_changed();
  if (const node_list lost = failures_.nodes_to_abandon(); !lost.empty()) {
    for (const node_id id : lost)
      view_.remove({id, current().round, removal_state::fenced});
    view_.branch_off();
    view_changed();
  }
  consider_bootstrap();
  view_.fence();
  if (view_.take_tombstone_change()) schedule_reports();

  const bool is_first_view = !view_.has_quorum_sets();
  if (!view_.settle()) return false;
  admission_.advance();
  if (is_first_view) lease_.request_delegation();
  lease_.count_votes();
  return true;
}

void cache_group::consider_bootstrap() {
  const bool is_due = bootstrapper_.advance();
  awaits_census_ = is_due && !context_.may_split() && !census_.take().missing.empty() &&
                   !census_.has_lasting_majority();
  if (!is_due || awaits_census_) return;
  view_.bootstrap();
  view_changed();
}

bool cache_group::includes_all_nodes() const {
  return gossip_.has_only_members_since(context_.now - context_.reconnect_time(), current());
}

// Arranges for our changed view to be sent to all peers. In a large group the view first goes only
// to the oldest node, which passes it on to the others; see report_to_all_at().
void cache_group::schedule_reports() {
  unreported_change_at_ = context_.now;
  routes_.schedule_report(lease_.delegate());
}

// In a large group, the oldest node (`lease_.delegate()`) collects the changes of the view and
// passes them on, since it would cost too many messages if every node sent every change to all
// others. So we send our view to all peers only once it has stopped changing, or if the oldest node
// hasn't confirmed it within a lease period.
//
// A new node waits twice as long. By then it has received the members' views, so it needs to send
// them only the differences.
instant cache_group::report_to_all_at() const {
  duration quiet_time =
      std::min<duration>(quiet_time_per_node * std::ssize(peers_), context_.ping_interval());
  if (!view_.has_quorum_sets()) quiet_time *= 2;
  const bool delegate_agrees = peers_.at(lease_.delegate()).agreement.agrees;
  return *unreported_change_at_ + (delegate_agrees ? quiet_time : context_.settings.lease);
}

void cache_group::flush(const assignment_source& source) {
  lease_.update_idle_state();
  std::optional<reported_assignments> assignments;
  const auto report_to = [&](node_id id) {
    if (!assignments) assignments = source();
    send_report(id, *assignments);
  };
  const bool to_all =
      unreported_change_at_ && (lease_.group_is_small() || lease_.delegate() == self() ||
                                context_.now >= report_to_all_at());
  if (to_all) unreported_change_at_.reset();
  for (auto& [id, route] : routes_.open()) {
    if (std::exchange(route.report_due, false) || to_all) report_to(id);
  }
  for (auto& [id, peer] : peers_) {
    // Open the channel only once the peer counts us as a member. Before that, the peer would ignore
    // the channel's messages.
    if (!peer.channel.is_open() && peer.agreement.lists_us && routes_.reaches(id)) {
      if (!peer.route.has_assignments) report_to(id);
      peer.channel.open();
      lease_.on_route_opened(id, peer);
    }
    peer.channel.ack_if_due();
  }
  lease_.send_pings();
}

void cache_group::send_report(node_id to, const reported_assignments& assignments) {
  peer_state* const member = find_or_null(peers_, to);
  const bool needs_all = member == nullptr || split_brain_.is_other_side(to);
  report outgoing = view_.changes_since(needs_all ? 0 : member->agreement.common_round);
  if (can_serve()) outgoing.lease = has_lease() ? lease_state::held : lease_state::idle;
  outgoing.has_entries = has_entries_;
  outgoing.wants_reply = std::exchange(routes_.open().at(to).wants_reply, false);
  outgoing.preliminary = member == nullptr || !member->agreement.lists_us;
  outgoing.requests_admission = admission_.requests_admission();
  if (!outgoing.preliminary) {
    // A direct connection loses nothing, so it carries each assignment only once. A relay may drop
    // a report, so every report that goes through a relay includes them all.
    peer_state::route_state& route = member->route;
    const bool sends_all = !std::exchange(route.has_assignments, true) || route.relay != 0;
    if (sends_all) outgoing.assignments = assignments.held();
    for (const auto& [due_from, batches] : assignments.orphaned) {
      if (sends_all || due_from > route.reported_serial)
        std::ranges::copy(batches, std::back_inserter(outgoing.assignments));
    }
    route.reported_serial = assignments.serial;
  }
  routes_.transmit(to, {0, std::move(outgoing)});
}

void cache_group::announce_leave(const reported_assignments& assignments) {
  view_.remove({self(), current().round, removal_state::fenced});
  lease_.give_up();
  for (const auto& [id, peer] : peers_) {
    if (routes_.reaches(id)) send_report(id, assignments);
  }
}

void cache_group::ping_if_quiet(node_id id) {
  if (peer_state* peer = find_or_null(peers_, id)) lease_.ping_if_quiet(id, *peer);
}

const channel* cache_group::channel_to(node_id id) const {
  const peer_state* peer = find_or_null(peers_, id);
  return peer != nullptr ? &peer->channel : nullptr;
}

bool cache_group::ping_timed_out(node_id id) const {
  const auto has_timed_out = [&](const auto& each) {
    if (context_.source == entry_source::loader && each.second.seems_crashed()) return true;
    return each.second.awaits_pong_for(context_.settings.peer_timeout, context_.now);
  };
  if (id == self()) return false;
  if (const auto found = peers_.find(id); found != peers_.end()) return has_timed_out(*found);
  // The node has been removed, and requests for its shards are waiting for new owners. Return true,
  // so that those requests fail, if the wait will be long: a removed node's lease must expire
  // first, or some peer that has to confirm the new view doesn't respond.
  return view_.removed_may_serve() || lease_.majority_is_unreachable() ||
         std::ranges::any_of(peers_, has_timed_out);
}

bool cache_group::unresponsive(node_id id) const {
  const auto is_stalled = [&](const auto& each) {
    return each.second.stalled_for(context_.stall_time(), context_.now);
  };
  if (ping_timed_out(id)) return true;
  if (const auto found = peers_.find(id); found != peers_.end()) return is_stalled(*found);
  // The shards of a removed node get no new owner until every member has confirmed the new view, so
  // one stalled peer blocks them too.
  return id != self() && std::ranges::any_of(peers_, is_stalled);
}

std::vector<std::string> cache_group::unresponsive_names() const {
  std::vector<std::string> names;
  for (const auto& [id, peer] : peers_) {
    const bool is_unresponsive = peer.awaits_pong_for(context_.stall_time(), context_.now) ||
                                 peer.stalled_for(context_.stall_time(), context_.now);
    if (is_unresponsive && gossip_.lists(peer.address)) names.push_back(current().find(id)->name);
  }
  return names;
}

bool cache_group::congested(node_id id) const {
  const channel* to_peer = channel_to(id);
  return to_peer != nullptr && to_peer->backlog() >= channel::max_backlog;
}

bool cache_group::all_acknowledged() const {
  return std::ranges::all_of(peers_, [](auto& each) { return each.second.channel.backlog() == 0; });
}

std::set<std::string> cache_group::addresses() const {
  std::set<std::string> all = can_serve() ? std::set<std::string>() : census_.addresses_to_check();
  for (const auto& [address, since] : gossip_.all())
    all.insert(address);
  for (const auto& [address, until] : bootstrapper_.unheard())
    all.insert(address);
  for (const auto& [id, peer] : peers_)
    all.insert(peer.address);
  return all;
}

instant cache_group::next_deadline() const {
  instant next = std::min(lease_.next_ping(), failures_.next_deadline());
  if (unreported_change_at_) next = std::min(next, report_to_all_at());
  if (const auto at = view_.fence_at(); at && *at > context_.now) next = std::min(next, *at);
  return next;
}

}  // namespace lifering::cache_detail
