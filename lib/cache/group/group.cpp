#include "cache/group/group.hpp"

#include <algorithm>
#include <iterator>

namespace lifering::cache_detail {
namespace {

constexpr duration calm_per_node = std::chrono::milliseconds{2};

}  // namespace

group::group(context& shared, participant self)
    : shared_(shared),
      routes_(shared, self.id, peers_),
      view_(shared, std::move(self), peers_, routes_) {}

void group::observe(const gossip_view& told, bool leaving) {
  // An isolated member takes the fault for its own, and so waits for ever. That protects entries
  // which exist nowhere else. With a loader it would only keep the last survivor from caching.
  const bool gives_all_up = told.isolated && shared_.source == entry_source::loader;
  const std::set<std::string> nobody;
  if (gossip_.update(gives_all_up ? nobody : told.addresses, shared_.now)) {
    // A peer is removed only for a ping that it doesn't answer.
    for (auto& [id, other] : peers_) {
      if (!gossip_.lists(other.address)) other.vote.pinged.reset();
    }
  }
  founding_.observe(told);

  participant next = view_.own_record();
  next.address = told.own_address;
  next.weight = leaving ? 0 : told.weight;
  next.leaving = leaving;
  next.claims = told.claims;
  next.votes = next.votes || next.weight != 0;
  if (next != view_.own_record()) update_own_record(std::move(next));
}

void group::update_own_record(participant next) {
  ++next.version;
  view_.admit(next);
  view_changed();
}

void group::refused(const std::string& address, instant dialed) {
  failures_.refused(address, dialed);
  founding_.refused(address);
}

// Two such groups can't exchange reports, so they would both serve for ever. Only one that has most
// of the nodes goes on.
void group::met_incompatible_group(std::string difference, bool is_certain) {
  founding_.saw_incompatible_group(std::move(difference));
  const bool has_most = 2 * current().members.size() > gossip_.all().size() + 1;
  if (is_certain && current().origin != 0 && !has_most) must_rejoin_ = true;
}

void group::connected(session_id to) {
  if (!contains(to)) split_brain_.forget(to);
  routes_.connected(to);
}

void group::meet_other_group(session_id from, const report& theirs) {
  split_brain_.meet(from);
  // Who yields depends on who can get a lease, so both sides must have tried. It also
  // depends on their whole view, which they send once our report has shown them the split.
  need_lease();
  const bool have_tried = (has_lease() || !can_serve()) && theirs.lease != lease_state::rested;
  const bool can_decide = have_tried && !theirs.is_partial();
  const session_list strays = split_brain_.strays(from, theirs.current);
  for (const session_id id : strays)
    view_.remove({id, current().round, removal_state::fenced});
  if (!strays.empty()) view_changed();
  must_rejoin_ = can_decide && split_brain_.yields_to(from, theirs, written_);
  if (must_rejoin_) last_common_round_ = split_brain_.last_common_round(theirs.current);
}

// Sets our seniority when we are first shown a group that was founded without us.
void group::line_up_behind(const view& theirs) {
  participant next = view_.own_record();
  if (theirs.origin == 0 || contains(theirs.origin) || !next.later_fields.empty()) return;
  std::uint64_t last = 0;
  for (const participant& each : theirs.members)
    last = std::max(last, each.seniority().first);
  append_number(next.later_fields, last + 1);
  update_own_record(std::move(next));
}

// Whether a newcomer, which may be we or the sender, has to wait for its admission. Even then it
// vouches that the earlier sessions at its address have ended, for the group may be waiting for
// them.
bool group::keeps_apart(session_id from, const report& theirs) {
  if (current().origin == 0) {
    line_up_behind(theirs.current);
    if (theirs.current.origin == 0 || theirs.lists(self())) return false;
    admission_.consider(theirs.current);
    founding_.saw_group_of(from);
    if (view_.remove_predecessors(theirs.current)) view_changed();
    return true;
  }
  if (contains(from) || theirs.current.origin != 0 || admission_.admits(from, theirs)) return false;
  const participant* newcomer = theirs.current.find(from);
  for (const tombstone& each : theirs.tombstones) {
    const participant* member = each.id != self() ? current().find(each.id) : nullptr;
    if (member == nullptr || newcomer == nullptr || member->address != newcomer->address) continue;
    view_.remove({each.id, current().round, each.state});
    view_changed();
  }
  return true;
}

bool group::merge(session_id from, const report& theirs) {
  // We listen only to members, and to nodes that have answered at an address that gossip announced.
  // This also keeps out a newcomer behind a firewall, which would only cost us our majority.
  if (!contains(from) && !routes_.reaches(from)) return false;
  if (theirs.wants_reply) routes_.schedule_report(from);
  if (split_brain_.is_shown_by(from, theirs)) {
    meet_other_group(from, theirs);
    return false;
  }
  if (view_.was_removed(from) || (theirs.is_partial() && !contains(from))) return false;
  must_rejoin_ = theirs.removes(self());
  if (must_rejoin_ || keeps_apart(from, theirs)) return false;

  split_brain_.forget(from);
  written_ = written_ || theirs.written;
  const bool had_group = current().origin != 0;
  const bool has_changed = view_.merge(theirs);
  if (!had_group && current().origin != 0) lease_.restart_wait();
  if (has_changed || theirs.current.round > current().round) view_changed(theirs.current.round);
  if (view_.take_news()) {
    announce();
    lease_.count_votes();
  }

  view_.on_reported(from, theirs);
  if (peer* sender = find_or_null(peers_, from)) {
    sender->awaited_since.reset();
    sender->heard = shared_.now;
    // It has needed a new route. A ping finds out whether ours still work.
    if (theirs.wants_reply) sender->vote.pinged.reset();
  }
  return true;
}

void group::note_write() {
  if (!std::exchange(written_, true)) announce();
}

void group::view_changed(std::uint32_t round_min) {
  view_.next_round(round_min);
  announce();
  lease_.count_votes();
}

bool group::accept(session_id from, const message& incoming) {
  const auto found = peers_.find(from);
  if (found == peers_.end() || split_brain_.is_other_side(from)) return false;
  peer& sender = found->second;
  sender.heard = shared_.now;
  sender.evidence.refused_at.reset();
  if (const auto* asked = std::get_if<ping>(&incoming.body)) {
    // A ping doesn't end the sender's silence: it doesn't show that our messages arrive there.
    lease_.on_ping(from, sender, *asked);
    sender.link.ack_if_owed();
    return false;
  }
  // Its messages may arrive although a firewall has closed its port. So they end its silence only
  // while we have a route to it: a connection of our own, or a relay that has brought us a pong.
  const auto* answer = std::get_if<pong>(&incoming.body);
  if (answer != nullptr && sender.link.is_open()) sender.route.has_answered = true;
  if (sender.route.has_answered || (sender.link.is_open() && sender.route.relay == 0))
    sender.awaited_since.reset();
  if (answer != nullptr) {
    sender.note_round_trip(shared_.now - instant(answer->sent_at));
    lease_.on_pong(sender, *answer);
  } else if (const auto* receipt = std::get_if<ack>(&incoming.body)) {
    sender.link.on_ack(receipt->sequence);
    if (sender.link.acknowledged(sender.awaited_ack)) sender.ack_awaited_since.reset();
  } else {
    return sender.link.accept(incoming);
  }
  return false;
}

void group::forgive_stall(duration stall) {
  failures_.forgive_stall(stall);
  lease_.forgive_stall(stall);
}

bool group::advance() {
  lease_.advance();
  view_.note_lease(lease_.until());
  split_brain_.advance();
  admission_.advance();
  routes_.choose_relays(gossip_);
  const std::vector<tombstone> failed = failures_.failed();
  for (const tombstone& each : failed)
    view_.remove(each);
  if (!failed.empty()) view_changed();
  if (const session_list lost = failures_.lost_majority(); !lost.empty()) {
    for (const session_id id : lost)
      view_.remove({id, current().round, removal_state::fenced});
    view_.branch_off();
    view_changed();
  }
  if (founding_.advance()) {
    view_.found();
    view_changed();
  }
  view_.fence();
  if (view_.take_news()) announce();

  const bool is_first_view = !view_.has_quorum_sets();
  if (!view_.settle()) return false;
  admission_.advance();
  if (is_first_view) lease_.expect_loan();
  lease_.count_votes();
  return true;
}

bool group::knows_all() const {
  return gossip_.has_only_members_since(shared_.now - shared_.reconnect_time(), current());
}

// Schedules our report for all peers. In a large group it goes to the lender first, see flush().
void group::announce() {
  announced_at_ = shared_.now;
  routes_.schedule_report(lease_.lender());
}

// If every node of a large group reported each change to every other, many simultaneous joins would
// cost the cube of their number. So changes are collected and spread by the lender, and the others
// report to each other only when the view has calmed down, or when the lender doesn't react.
//
// A newcomer waits longer. By then the members' reports have told it that it can leave out the
// view.
instant group::report_to_all_at() const {
  duration calm = std::min<duration>(calm_per_node * std::ssize(peers_), shared_.ping_interval());
  if (!view_.has_quorum_sets()) calm *= 2;
  const bool lender_agrees = peers_.at(lease_.lender()).agreement.agrees;
  return *announced_at_ + (lender_agrees ? calm : duration(shared_.settings.lease));
}

void group::flush(const assignment_source& table) {
  lease_.rest_or_wake();
  std::optional<reported_assignments> assignments;
  const auto report_to = [&](session_id id) {
    if (!assignments) assignments = table();
    send_report(id, *assignments);
  };
  const bool to_all = announced_at_ && (lease_.group_is_small() || lease_.lender() == self() ||
                                        shared_.now >= report_to_all_at());
  if (to_all) announced_at_.reset();
  for (auto& [id, route] : routes_.open()) {
    if (std::exchange(route.report_due, false) || to_all) report_to(id);
  }
  for (auto& [id, other] : peers_) {
    // Until a peer lists us, it ignores everything but reports.
    if (!other.link.is_open() && other.agreement.lists_us && routes_.reaches(id)) {
      if (!other.route.has_table) report_to(id);
      other.link.open();
      lease_.on_route_opened(id, other);
    }
    other.link.ack_if_due();
  }
  lease_.send_pings();
}

void group::send_report(session_id to, const reported_assignments& table) {
  peer* const member = find_or_null(peers_, to);
  const bool needs_all = member == nullptr || split_brain_.is_other_side(to);
  report ours = view_.changes_since(needs_all ? 0 : member->agreement.common_round);
  if (can_serve()) ours.lease = has_lease() ? lease_state::held : lease_state::rested;
  ours.written = written_;
  ours.wants_reply = std::exchange(routes_.open().at(to).wants_reply, false);
  ours.preliminary = member == nullptr || !member->agreement.lists_us;
  ours.asks_admission = admission_.asks();
  if (!ours.preliminary) {
    ours.assignments = table.always;
    // A relay may drop one message and pass on the next, so each report must stand by itself.
    if (!std::exchange(member->route.has_table, true) || member->route.relay != 0)
      ours.assignments.insert(ours.assignments.end(), table.once.begin(), table.once.end());
  }
  routes_.transmit(to, {0, std::move(ours)});
}

void group::announce_leave(const reported_assignments& table) {
  view_.remove({self(), current().round, removal_state::fenced});
  lease_.give_up();
  for (const auto& [id, other] : peers_) {
    if (routes_.reaches(id)) send_report(id, table);
  }
}

void group::watch(session_id id) {
  if (peer* other = find_or_null(peers_, id)) lease_.watch(id, *other);
}

const channel* group::channel_to(session_id id) const {
  const peer* other = find_or_null(peers_, id);
  return other != nullptr ? &other->link : nullptr;
}

bool group::silent(session_id id) const {
  const auto is_silent = [&](const auto& each) {
    return each.second.silent_for(shared_.settings.peer_timeout, shared_.now);
  };
  if (id == self()) return false;
  if (const auto found = peers_.find(id); found != peers_.end()) return is_silent(*found);
  // A removed session is replaced when the view settles, which is worth waiting for if it takes
  // only a round trip.
  return view_.removed_may_serve() || lease_.is_cut_off() || std::ranges::any_of(peers_, is_silent);
}

bool group::unresponsive(session_id id) const {
  const auto is_stalled = [&](const auto& each) {
    return each.second.stalled_for(shared_.stall_time(), shared_.now);
  };
  if (silent(id)) return true;
  if (const auto found = peers_.find(id); found != peers_.end()) return is_stalled(*found);
  // A removed session is not replaced until every member has reported.
  return id != self() && std::ranges::any_of(peers_, is_stalled);
}

std::vector<std::string> group::unresponsive_names() const {
  std::vector<std::string> names;
  for (const auto& [id, other] : peers_) {
    const bool is_mute = other.silent_for(shared_.stall_time(), shared_.now) ||
                         other.stalled_for(shared_.stall_time(), shared_.now);
    if (is_mute && gossip_.lists(other.address)) names.push_back(current().find(id)->name);
  }
  return names;
}

bool group::congested(session_id id) const {
  const channel* link = channel_to(id);
  return link != nullptr && link->backlog() >= channel::backlog_max;
}

bool group::all_acknowledged() const {
  return std::ranges::all_of(peers_, [](auto& each) { return each.second.link.backlog() == 0; });
}

std::set<std::string> group::addresses() const {
  std::set<std::string> all;
  for (const auto& [address, since] : gossip_.all())
    all.insert(address);
  for (const auto& [address, until] : founding_.unheard())
    all.insert(address);
  for (const auto& [id, other] : peers_)
    all.insert(other.address);
  return all;
}

instant group::next_deadline() const {
  instant next = std::min(lease_.next_ping(), failures_.next_deadline());
  if (announced_at_) next = std::min(next, report_to_all_at());
  if (const auto at = view_.fence_at(); at && *at > shared_.now) next = std::min(next, *at);
  return next;
}

}  // namespace lifering::cache_detail
