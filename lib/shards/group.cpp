#include "shards/group.hpp"

#include <algorithm>

#include "shards/codec.hpp"

namespace lifering::shards::detail {
namespace {

constexpr int pings_per_lease = 4;
constexpr duration calm_per_node = std::chrono::milliseconds{2};

auto position_in(auto& members, session_id id) {
  return std::partition_point(members.begin(), members.end(),
                              [id](const participant& each) { return each.id < id; });
}

bool lists(const view& where, session_id id) {
  const auto found = position_in(where.members, id);
  return found != where.members.end() && found->id == id;
}

bool expels(const report& theirs, session_id id) {
  return std::ranges::any_of(theirs.tombstones, [id](const auto& each) { return each.id == id; });
}

}  // namespace

group::group(context& shared, participant self)
    : shared_(shared), self_(std::move(self)), view_{.members = {self_}} {}

// Fenced sessions have no vote. Exactly half is a majority if it includes the smallest id.
//
// A session that has ended counts against us, since it may have voted for another side first. There
// is one exception: if it ended while we had a lease, and all others support us, then no other side
// can exist.
template <class Supports>
bool group::has_majority(Supports supports) const {
  const auto wins = [&](const session_list& electorate) {
    int lead = 0;
    bool unopposed = true;
    std::optional<bool> casting_vote;
    for (const session_id id : electorate) {
      if (is_fenced(id)) continue;
      const auto other = peers_.find(id);
      const bool vote = id == self() || (other != peers_.end() && supports(other->second));
      unopposed = unopposed && (vote || ended_during_lease_.contains(id));
      lead += vote ? 1 : -1;
      if (!casting_vote) casting_vote = vote;
    }
    return unopposed || lead > 0 || (lead == 0 && casting_vote.value_or(false));
  };
  return !electorates_.empty() && std::ranges::all_of(electorates_, wins);
}

void group::discover(const std::set<std::string>& addresses) {
  const auto is_gone = [&](const auto& each) { return !addresses.contains(each.first); };
  if (std::erase_if(discovered_, is_gone) != 0) {
    // A peer is expelled only for a ping that it doesn't answer.
    for (auto& [id, other] : peers_) {
      if (!addresses.contains(other.address)) other.pinged.reset();
    }
  }
  for (const std::string& address : addresses)
    discovered_.try_emplace(address, shared_.now);
}

void group::update_self(const std::string& address, std::uint32_t weight, bool leaving) {
  if (leaving) weight = 0;
  auto ours = std::tie(self_.address, self_.weight, self_.leaving);
  if (ours == std::tie(address, weight, leaving)) return;
  ours = std::tie(address, weight, leaving);
  ++self_.version;
  admit(self_);
  view_changed();
}

void group::update_claims(const node_claims& claims) {
  if (std::exchange(self_.claims, claims) == claims) return;
  ++self_.version;
  admit(self_);
  view_changed();
}

void group::connected(session_id to) {
  disconnected(to);
  connections_.insert(to);
  reports_due_.insert(to);
  replies_wanted_.insert(to);
}

void group::disconnected(session_id to) {
  connections_.erase(to);
  replies_wanted_.erase(to);
  const auto found = peers_.find(to);
  if (found == peers_.end()) {
    rivals_.erase(to);
    return;
  }
  peer& other = found->second;
  other.link.close();
  other.has_table = other.route_has_answered = false;
  other.relay = 0;
  other.relay_at = shared_.now + shared_.settings.lease / 2;
  stop_relaying_through(to);
  for (const session_id client : std::exchange(other.clients, {}))
    send(client, relayed{to, client});
}

// A route through a relay behaves like a connection: it delivers in order, and when it may have
// lost a message, the sender learns of it and the channel retransmits. A route has one relay at
// most.
void group::transmit(session_id to, const message& what) {
  const auto found = peers_.find(to);
  if (found == peers_.end() || found->second.relay == 0) return shared_.out.send(to, what);
  relayed envelope{self(), to};
  encode(what, envelope.bytes);
  shared_.out.send(found->second.relay, {0, std::move(envelope)});
}

bool group::on_relayed(session_id via, const relayed& envelope) {
  if (!peers_.contains(via)) return false;
  if (envelope.to == self()) {
    if (!envelope.bytes.empty()) return true;
    const auto target = peers_.find(envelope.from);
    if (target != peers_.end() && target->second.relay == via) disconnected(envelope.from);
  } else if (envelope.from == via) {
    const auto target = peers_.find(envelope.to);
    if (target != peers_.end() && target->second.link.is_open() && target->second.relay == 0) {
      target->second.clients.insert(via);
      shared_.out.send(envelope.to, {0, envelope});
    } else {
      send(via, relayed{envelope.to, via});
    }
  }
  return false;
}

void group::stop_relaying_through(session_id relay) {
  for (const auto& [id, other] : peers_) {
    if (other.relay == relay) disconnected(id);
  }
}

bool group::can_relay(const peer& other) const {
  return other.relay == 0 && other.link.is_open() && !silent_for(other, shared_.settings.lease);
}

// For each peer that gossip reaches but we don't, tries the other members in turn as its relay.
void group::choose_relays() {
  for (auto& [id, other] : peers_) {
    if (other.relay != 0 && !can_relay(peers_.at(other.relay))) disconnected(id);
    if (other.link.is_open() || shared_.now < other.relay_at || connections_.contains(id) ||
        !discovered_.contains(other.address)) {
      continue;
    }
    const auto usable = [&](const auto& each) { return can_relay(each.second); };
    auto next = std::find_if(peers_.upper_bound(other.last_relay), peers_.end(), usable);
    if (next == peers_.end()) next = std::ranges::find_if(peers_, usable);
    if (next == peers_.end()) return;
    connected(id);
    other.relay = other.last_relay = next->first;
  }
}

void group::refused(const std::string& address, instant dialed) {
  for (auto& [id, other] : peers_) {
    if (other.address == address && other.added < dialed && !other.refused_at) {
      other.refused_at = shared_.now;
    }
  }
}

// Whether the sender belongs to a group that has served independently of ours.
bool group::is_rival(session_id from, const report& theirs) const {
  if (tombstones_.contains(from) && expels(theirs, self())) return true;
  if (view_.origin == 0 || theirs.current.origin == 0) return false;
  if (view_.origin != theirs.current.origin) return true;
  return view_.branch != theirs.current.branch &&
         !(contains(from) && lists(theirs.current, self()));
}

// Of two groups that were founded separately, one that has entries wins against an empty one. Next,
// several nodes win against a single one, and then the older group wins.
//
// Nobody yields to a group without a lease, for that may be the remains of a cluster that has been
// restarted, with old values. Such a group gets some time to regain its lease, and then it yields.
bool group::yields_to_other_origin(const report& theirs) const {
  const auto rank = [](bool written, const view& of) {
    return std::tuple(written, of.members.size() > 1, ~of.origin);
  };
  const bool lower = rank(written_, view_) < rank(theirs.written, theirs.current);
  const bool stuck = stuck_for(reconnect_time());
  return theirs.serving ? lower || stuck : lower && stuck;
}

// Of two parts of one group, the one that has kept the majority wins. A part that doesn't serve
// loses against one that has taken over from it. Otherwise the part that has seceded less often
// wins, then the larger one, then the older one.
bool group::yields_to_other_part(session_id from, const report& theirs) const {
  const view& other = theirs.current;
  if (view_.branch == other.branch && has_lease() != theirs.serving) return theirs.serving;
  const bool we_took_over =
      !theirs.serving &&
      std::ranges::any_of(other.members, [&](const auto& each) { return is_fenced(each.id); });
  // A node that has just joined, or whose group is admitting newcomers, lacks a lease for a moment.
  const bool they_took_over = stuck_for(shared_.settings.lease) &&
                              std::ranges::any_of(theirs.tombstones, [&](const auto& each) {
                                return each.fenced() && contains(each.id);
                              });
  if (we_took_over != they_took_over) return they_took_over;
  const auto order = [](const view& of, session_id sender) {
    return std::tuple(of.secessions(), ~of.members.size(), of.branch, of.members.front().id,
                      sender);
  };
  return order(other, from) < order(view_, self());
}

void group::meet_rival(session_id from, const report& theirs) {
  if (rivals_.insert(from).second) reports_due_.insert(from);
  const view& other = theirs.current;
  // Who yields depends on who can get a lease, so both sides must have tried.
  need_lease();
  const bool can_decide = !has_rested() && !theirs.rested;
  if (view_.origin != other.origin) {
    // We may have admitted it, or an earlier session at its address, while that had no group. Such
    // a session has never been in a settled view of ours, so it holds none of our shards, and its
    // vote must not be missed.
    const std::string address = lists(other, from) ? position_in(other.members, from)->address : "";
    session_list strays;
    for (const auto& [id, each] : peers_) {
      if (id == from || (each.address == address && each.reported.origin != view_.origin))
        strays.push_back(id);
    }
    for (const session_id id : strays)
      expel({id, view_.round, fate::fenced});
    if (!strays.empty()) view_changed();
    ousted_ = can_decide && yields_to_other_origin(theirs);
  } else {
    ousted_ = can_decide && yields_to_other_part(from, theirs);
    lost_secession_ =
        ousted_ && view_.branch != other.branch && view_.secessions() >= other.secessions();
  }
}

bool group::merge(session_id from, const report& theirs) {
  // We listen only to members, and to nodes that have answered at an address that gossip announced.
  // This also keeps out a newcomer behind a firewall, which would only cost us our majority.
  if (!contains(from) && !connections_.contains(from)) return false;
  if (theirs.wants_reply) reports_due_.insert(from);
  if (is_rival(from, theirs)) {
    meet_rival(from, theirs);
    return false;
  }
  if (tombstones_.contains(from)) return false;
  ousted_ = expels(theirs, self());
  if (ousted_) return false;

  rivals_.erase(from);
  written_ = written_ || theirs.written;
  const view before = view_;
  const std::size_t unfenced_before = unfenced_;
  if (view_.origin == 0) {
    view_.origin = theirs.current.origin;
    view_.branch = theirs.current.branch;
  } else if (theirs.current.origin != 0) {
    view_.branch = std::max(view_.branch, theirs.current.branch);
  }
  for (const tombstone& each : theirs.tombstones)
    expel(each);
  for (const participant& each : theirs.current.members) {
    if (each.id == self()) continue;
    // We hold the port, so an earlier session at our address has ended.
    if (each.address == self_.address) expel({each.id, theirs.current.round, fate::ended});
    admit(each);
  }
  if (view_ != before || theirs.current.round > view_.round) view_changed(theirs.current.round);

  if (const auto found = peers_.find(from); found != peers_.end()) {
    peer& sender = found->second;
    if (theirs.current.round >= sender.reported.round) {
      if (sender.reported != theirs.current) sender.reported_fully = false;
      sender.reported = theirs.current;
      sender.reported_fully = sender.reported_fully || !theirs.preliminary;
    }
    sender.agrees = sender.reported_fully && sender.reported == view_;
    sender.awaited_since.reset();
    sender.heard = shared_.now;
  }
  agreed_ = std::ranges::all_of(peers_, [](auto& each) { return each.second.agrees; });
  if (unfenced_before != 0) update_lease();
  return true;
}

void group::note_write() {
  if (!std::exchange(written_, true)) announce();
}

void group::admit(const participant& newcomer) {
  if (tombstones_.contains(newcomer.id)) return;
  const auto position = position_in(view_.members, newcomer.id);
  if (contains(newcomer.id)) {
    if (newcomer.version <= position->version) return;
    *position = newcomer;
    if (newcomer.id != self()) peers_.at(newcomer.id).address = newcomer.address;
  } else if (view_.members.size() < nodes_max) {
    view_.members.insert(position, newcomer);
    // Its connections take longer to open the more nodes there are.
    const duration connect_time = shared_.settings.lease * (2 + std::ssize(peers_) / 10);
    const channel link([this, id = newcomer.id](const message& what) { transmit(id, what); });
    peers_.emplace(newcomer.id, peer{.link = link,
                                     .address = newcomer.address,
                                     .added = shared_.now,
                                     .heard = shared_.now,
                                     .relay_at = shared_.now + connect_time});
  }
}

void group::expel(tombstone gone) {
  instant ended_at = shared_.now;
  if (const auto member = peers_.extract(gone.id)) {
    if (member.mapped().relay != 0) connections_.erase(gone.id);
    if (!connections_.contains(gone.id)) rivals_.erase(gone.id);
    stop_relaying_through(gone.id);
    view_.members.erase(position_in(view_.members, gone.id));
    ended_at = member.mapped().refused_at.value_or(ended_at);
  }
  if (gone.state == fate::ended && ended_at < unchallenged_until_) {
    ended_during_lease_.insert(gone.id);
  }
  const auto [known, is_new] = tombstones_.emplace(gone.id, gone);
  if (is_new && !gone.fenced()) {
    ++unfenced_;
    fence_at_.reset();
  } else if (gone.state > known->second.state) {
    known->second.state = gone.state;
    if (gone.fenced()) --unfenced_;
    announce();
  }
  if (tombstones_.size() > tombstones_max) {
    const auto oldest =
        std::ranges::min_element(tombstones_, {}, [](auto& each) { return each.second.round; });
    if (!oldest->second.fenced()) --unfenced_;
    tombstones_.erase(oldest);
  }
}

void group::view_changed(std::uint32_t round_min) {
  view_.round = std::max(view_.round + 1, round_min);
  if (!electorates_.empty()) electorates_.insert(member_ids());
  for (auto& [id, other] : peers_)
    other.agrees = other.reported_fully && other.reported == view_;
  agreed_ = peers_.empty();
  fence_at_.reset();
  announce();
  update_lease();
}

bool group::accept(session_id from, const message& incoming) {
  const auto found = peers_.find(from);
  if (found == peers_.end() || rivals_.contains(from)) return false;
  peer& sender = found->second;
  sender.heard = shared_.now;
  sender.refused_at.reset();
  if (const auto* asked = std::get_if<ping>(&incoming.body)) {
    // A ping doesn't end the sender's silence: it doesn't show that our messages arrive there.
    sender.last_pong = pong{asked->sent_at};
    sender.awaits_loan = asked->borrows;
    if (asked->borrows) need_lease();
    send_pong(from, sender);
    sender.link.send_ack();
    return false;
  }
  // Its messages may arrive although a firewall has closed its port. So they end its silence only
  // while we have a route to it: a connection of our own, or a relay that has brought us a pong.
  const auto* answer = std::get_if<pong>(&incoming.body);
  if (answer != nullptr && sender.link.is_open()) sender.route_has_answered = true;
  if (sender.route_has_answered || (sender.link.is_open() && sender.relay == 0))
    sender.awaited_since.reset();
  if (answer != nullptr) {
    const instant sent = std::min(instant(answer->sent_at), shared_.now);
    sender.lease_until = std::max(sender.lease_until, sent + shared_.settings.lease);
    if (answer->lent != 0 && !electorates_.empty()) {
      const duration lent = std::min<duration>(duration(answer->lent), shared_.settings.lease);
      borrowed_until_ = std::max(borrowed_until_, sent + lent);
    }
    has_new_votes_ = true;
  } else if (const auto* receipt = std::get_if<ack>(&incoming.body)) {
    sender.link.on_ack(receipt->sequence);
  } else {
    return sender.link.accept(incoming);
  }
  return false;
}

// Finds the latest time until which a majority has granted a lease.
void group::update_lease() {
  has_new_votes_ = false;
  std::vector<instant> ends{instant::max()};
  for (const auto& [id, other] : peers_)
    ends.push_back(other.lease_until);
  std::ranges::sort(ends);
  const auto beyond = std::partition_point(ends.begin(), ends.end(), [&](instant end) {
    if (shared_.now < needs_all_votes_until_ && end > ends.front()) return false;
    return has_majority([end](const peer& other) { return other.lease_until >= end; });
  });
  voted_until_ = beyond == ends.begin() ? instant{} : *std::prev(beyond);
  lease_until_ = std::max(voted_until_, borrowed_until_);
}

void group::forgive_stall(duration stall) {
  for (auto& [id, other] : peers_) {
    if (auto& since = other.awaited_since) since = std::min(*since + stall, shared_.now);
  }
  if (stuck_since_) *stuck_since_ += stall;
  if (lease_wanted_since_) *lease_wanted_since_ += stall;
  if (needs_all_votes_until_ > shared_.now - stall) needs_all_votes_until_ += stall;
  // If a majority was frozen for this long, the others may have gone on without it. It must not
  // serve its old values before it has had time to hear of that.
  if (stall >= shared_.settings.partition_timeout)
    needs_all_votes_until_ = shared_.now + reconnect_time();
}

bool group::advance() {
  if (has_new_votes_) update_lease();
  unchallenged_until_ =
      std::max(unchallenged_until_, std::min(lease_until_, shared_.now + shared_.settings.lease));
  // Whether a rival yields depends on leases, which come and go without a change of the view.
  if (!rivals_.empty() && shared_.now >= next_rival_report_) {
    next_rival_report_ = shared_.now + ping_interval();
    reports_due_.insert(rivals_.begin(), rivals_.end());
  }
  if (has_lease()) lease_wanted_since_.reset();
  choose_relays();
  expel_failed();
  secede_if_stuck();
  found();
  fence();
  if (settled() || !agreed_ || !all_fenced() || view_.origin == 0) return false;
  if (electorates_.empty()) expect_loan();
  settled_round_ = view_.round;
  electorates_ = {member_ids()};
  ended_during_lease_.clear();
  update_lease();
  return true;
}

// How long connections and gossip may need to recover after an outage.
duration group::reconnect_time() const {
  return std::min<duration>(5 * shared_.settings.lease, shared_.settings.partition_timeout);
}

bool group::stuck_for(duration time) const {
  return !has_lease() && stuck_since_ && shared_.now >= *stuck_since_ + time;
}

void group::expel_failed() {
  // After an outage the links come back one by one. Those who regain a majority first must not
  // expel the others for a silence that was everybody's.
  if (stuck_since_) {
    no_expulsion_until_ =
        std::max(no_expulsion_until_,
                 shared_.now + std::min(2 * (shared_.now - *stuck_since_), reconnect_time()));
  }
  const bool may_expel = has_lease() && shared_.now >= no_expulsion_until_;
  // A peer that gossip still reaches may be behind a broken link, for which relays are tried first.
  // A newcomer gets longer, since it has to connect to everybody.
  const duration blocked_time =
      std::min<duration>(2 * reconnect_time(), shared_.settings.partition_timeout);
  std::vector<tombstone> failed;
  for (const auto& [id, other] : peers_) {
    if (!other.refused_at && !other.awaited_since) continue;
    const bool absent = !discovered_.contains(other.address);
    const bool has_answered = other.lease_until != instant{};
    duration patience = has_answered ? blocked_time : shared_.settings.partition_timeout;
    if (absent) patience = shared_.settings.lease;
    if (absent && other.refused_at) {
      failed.push_back({id, view_.round, fate::ended});
    } else if (silent_for(other, patience) && may_expel && !cut_off()) {
      failed.push_back({id, view_.round, fate::silent});
    }
  }
  for (const tombstone& each : failed)
    expel(each);
  if (!failed.empty()) view_changed();
}

// After `partition_timeout` without a majority, goes on without those that gossip has given up.
void group::secede_if_stuck() {
  if (has_lease() || rests() || (agreed_ && view_.origin == 0)) return stuck_since_.reset();
  if (!stuck_since_) stuck_since_ = shared_.now;
  for (auto& [id, other] : peers_) {
    if (discovered_.contains(other.address)) other.announced = shared_.now;
  }
  if (!stuck_for(shared_.settings.partition_timeout)) return;

  session_list lost;
  for (const auto& [id, other] : peers_) {
    if (!silent_for(other, shared_.settings.lease)) continue;
    // A recent verdict of gossip may only mean that an outage has begun to heal.
    if (shared_.now < other.announced + reconnect_time()) return;
    lost.push_back(id);
  }
  for (const auto& [id, gone] : tombstones_) {
    if (!gone.fenced()) lost.push_back(id);
  }
  if (lost.empty()) return;
  for (const session_id id : lost)
    expel({id, view_.round, fate::fenced});
  view_.branch = (view_.secessions() + 1) << 32 | (self() & 0xffff'ffff);
  stuck_since_.reset();
  view_changed();
}

// Once all members have reported this view, none of them grants a lease to an expelled session. If
// they are a majority, the expelled ones stop serving within one lease.
void group::fence() {
  if (all_fenced() || !agreed_) return;
  if (!has_majority([](const peer&) { return true; })) return;
  const duration drift = shared_.settings.lease / 16;
  if (!fence_at_) fence_at_ = shared_.now + shared_.settings.lease + drift;
  if (shared_.now < *fence_at_ && expelled_may_serve()) return;
  for (auto& [id, gone] : tombstones_)
    gone = {id, gone.round, fate::fenced};
  unfenced_ = 0;
  announce();
}

bool group::knows_all() const {
  return knows_all_within(reconnect_time());
}

// Whether every node that gossip has listed for less than `patience` is a member.
bool group::knows_all_within(duration patience) const {
  return std::ranges::all_of(discovered_, [&](const auto& each) {
    return shared_.now >= each.second + patience ||
           std::ranges::count(view_.members, each.first, &participant::address) != 0;
  });
}

// A discovered node that isn't a member may belong to a group already, and just be slow. So we wait
// for it as long as for the other side of a partition, and go on without it only as a majority.
void group::found() {
  if (view_.origin != 0 || !may_found_ || !agreed_) return;
  const std::size_t founders = view_.members.size();
  const bool enough = 2 * founders > discovered_.size() + 1;
  if (!enough || !knows_all_within(shared_.settings.partition_timeout)) return;
  view_.origin = view_.members.front().id;
  electorates_ = {member_ids()};
  view_changed();
}

// Schedules our report for all peers. In a large group it goes to the lender first, see flush().
void group::announce() {
  announced_at_ = shared_.now;
  reports_due_.insert(lender());
}

// If every node of a large group reported each change to every other, many simultaneous joins would
// cost the cube of their number. So changes are collected and spread by the lender, and the others
// report to each other only when the view has calmed down, or when the lender doesn't react.
instant group::report_to_all_at() const {
  const duration calm = std::min<duration>(calm_per_node * std::ssize(peers_), ping_interval());
  return *announced_at_ + (peers_.at(lender()).agrees ? calm : duration(shared_.settings.lease));
}

void group::flush(const std::vector<assignment>& table) {
  rest_or_wake();
  if (announced_at_ && (is_small() || lender() == self() || shared_.now >= report_to_all_at())) {
    announced_at_.reset();
    reports_due_ = connections_;
  }
  for (const session_id to : std::exchange(reports_due_, {})) {
    if (connections_.contains(to)) send_report(to, table);
  }
  for (auto& [id, other] : peers_) {
    // Until a peer lists us, it ignores everything but reports.
    if (!other.link.is_open() && connections_.contains(id) && lists(other.reported, self())) {
      if (!other.has_table) send_report(id, table);
      other.link.open();
      if (other.last_pong) transmit(id, {0, *other.last_pong});
      send_ping(id, other);
    }
    other.link.ack_if_due();
  }
  send_pings();
}

// The node that makes an assignment is one of its holders, and sends it to all members. So a peer
// that has had the whole table once can only lack assignments that name an expelled holder.
void group::send_report(session_id to, const std::vector<assignment>& table) {
  report ours{.current = view_,
              .serving = has_lease(),
              .written = written_,
              .wants_reply = replies_wanted_.erase(to) != 0,
              .rested = has_rested()};
  for (const auto& [id, gone] : tombstones_)
    ours.tombstones.push_back(gone);
  const auto found = peers_.find(to);
  ours.preliminary = found == peers_.end() || !lists(found->second.reported, self());
  if (!ours.preliminary) {
    const bool has_table = std::exchange(found->second.has_table, true);
    for (const assignment& each : table) {
      const bool intact = std::ranges::all_of(each.holders, [&](auto id) { return contains(id); });
      if (each.term != 0 && !(has_table && intact)) ours.assignments.push_back(each);
    }
  }
  transmit(to, {0, std::move(ours)});
}

void group::announce_leave(const std::vector<assignment>& table) {
  expel({self(), view_.round, fate::fenced});
  lease_until_ = lease_presumed_until_ = unchallenged_until_ = {};
  for (auto& [id, other] : peers_) {
    other.has_table = false;
    if (connections_.contains(id)) send_report(id, table);
  }
}

duration group::ping_interval() const {
  return duration(shared_.settings.lease) / pings_per_lease;
}

// Only a node that has a lease goes to rest. So one that is cut off stays awake, and knows that it
// can't serve. A silent peer wakes us, since we may be the one who is cut off, or have to expel it.
void group::rest_or_wake() {
  const bool wanted = is_small() || shared_.now < lease_needed_until_ ||
                      std::ranges::any_of(peers_, [&](auto& each) {
                        return silent_for(each.second, shared_.settings.lease);
                      });
  if (!wanted && has_lease()) {
    lease_presumed_until_ = instant::max();
  } else if (wanted && rests()) {
    lease_presumed_until_ = shared_.now + shared_.settings.lease;
    expect_loan();
  }
}

// Asks the lender at once, and gives it a moment before we turn to all the others.
void group::expect_loan() {
  lender_trusted_until_ =
      shared_.now + std::min<duration>(ping_interval(), shared_.settings.peer_timeout / 2);
  if (lender() != self()) peers_.at(lender()).pinged.reset();
}

void group::send_pings() {
  const instant now = shared_.now;
  const bool awake = !rests() && !electorates_.empty();
  const instant loan_runs_low = std::max(borrowed_until_ - ping_interval(), lender_trusted_until_);
  const bool pings_all = is_small() || (awake && (lender() == self() || now >= loan_runs_low));
  next_ping_ = now + ping_interval();
  if (awake && !pings_all) next_ping_ = std::min(next_ping_, loan_runs_low);

  if (!pings_all && now >= next_check_) {
    next_check_ = now + shared_.settings.lease;
    auto next = peers_.upper_bound(last_checked_ != 0 ? last_checked_ : self());
    if (next == peers_.end()) next = peers_.begin();
    last_checked_ = next->first;
    next->second.pinged.reset();
  }
  for (auto& [id, other] : peers_) {
    if (other.awaits_loan && voted_until_ >= now + 2 * ping_interval()) send_pong(id, other);
    const bool in_doubt = other.awaited_since || !other.link.is_open();
    if (other.pinged && !pings_all && !in_doubt && !(awake && id == lender())) continue;
    // If a large group is slow to answer because it is overloaded, we must not add to the load.
    const duration interval =
        other.awaited_since && !is_small() ? shared_.settings.lease : ping_interval();
    if (!other.pinged || now >= *other.pinged + interval) send_ping(id, other);
    next_ping_ = std::min(next_ping_, *other.pinged + interval);
  }
}

// Answers the peer's latest ping. We lend only what a majority has granted to ourselves. If that is
// too little to last until the peer's next ping, we answer again as soon as we have more.
void group::send_pong(session_id id, peer& other) {
  if (other.awaits_loan) {
    const duration left =
        std::clamp<duration>(voted_until_ - shared_.now, {}, shared_.settings.lease);
    other.last_pong->lent = static_cast<std::uint32_t>(left.count());
    other.awaits_loan = left < 2 * ping_interval();
  }
  if (other.link.is_open()) transmit(id, {0, *other.last_pong});
}

void group::send_ping(session_id id, peer& other) {
  // Pings travel on the peer's connection. If ours carried nothing, a broken link would not end it
  // for a long time, and no relay would be tried.
  if (silent_for(other, ping_interval() / 2)) other.link.send_ack();
  other.pinged = shared_.now;
  if (!other.awaited_since) other.awaited_since = shared_.now;
  if (other.link.is_open()) {
    const bool borrows = id == lender() && !is_small() && !rests();
    transmit(id, {0, ping{static_cast<std::uint64_t>(shared_.now.count()), borrows}});
  }
}

void group::watch(session_id id) {
  const auto found = peers_.find(id);
  if (found == peers_.end()) return;
  peer& other = found->second;
  if (!other.awaited_since && shared_.now >= other.heard + tick) send_ping(id, other);
}

std::uint64_t group::send(session_id to, payload body) {
  const auto found = peers_.find(to);
  return found == peers_.end() ? UINT64_MAX : found->second.link.send(std::move(body));
}

const channel* group::channel_to(session_id id) const {
  const auto found = peers_.find(id);
  return found == peers_.end() ? nullptr : &found->second.link;
}

bool group::lease_is_overdue() {
  need_lease();
  if (has_lease()) return false;
  if (!lease_wanted_since_) lease_wanted_since_ = shared_.now;
  return shared_.now >= *lease_wanted_since_ + shared_.settings.peer_timeout || cut_off();
}

// No lease can be expected, since too many peers are silent.
bool group::cut_off() const {
  const auto answers = [&](const peer& other) {
    return !silent_for(other, shared_.settings.peer_timeout);
  };
  return !electorates_.empty() && !has_majority(answers);
}

bool group::silent(session_id id) const {
  const duration timeout = shared_.settings.peer_timeout;
  if (id == self()) return false;
  if (const auto found = peers_.find(id); found != peers_.end()) {
    return silent_for(found->second, timeout);
  }
  // An expelled session is replaced when the view settles, which is worth waiting for if it takes
  // only a round trip.
  return expelled_may_serve() || cut_off() ||
         std::ranges::any_of(peers_, [&](auto& each) { return silent_for(each.second, timeout); });
}

bool group::silent_for(const peer& other, duration time) const {
  return other.awaited_since && shared_.now >= *other.awaited_since + time;
}

bool group::congested(session_id id) const {
  const channel* link = channel_to(id);
  return link != nullptr && link->backlog() >= channel::backlog_max;
}

bool group::all_acknowledged() const {
  return std::ranges::all_of(peers_, [](auto& each) { return each.second.link.backlog() == 0; });
}

bool group::expelled_may_serve() const {
  return !all_fenced() && std::ranges::any_of(tombstones_, [](auto& each) {
    return each.second.state == fate::silent;
  });
}

bool group::is_fenced(session_id id) const {
  const auto found = tombstones_.find(id);
  return found != tombstones_.end() && found->second.fenced();
}

session_list group::member_ids() const {
  session_list ids;
  for (const participant& each : view_.members)
    ids.push_back(each.id);
  return ids;
}

std::set<std::string> group::addresses() const {
  std::set<std::string> all;
  for (const auto& [address, since] : discovered_)
    all.insert(address);
  for (const auto& [id, other] : peers_)
    all.insert(other.address);
  return all;
}

instant group::next_deadline() const {
  instant next = announced_at_ ? std::min(next_ping_, report_to_all_at()) : next_ping_;
  for (const auto& [id, other] : peers_) {  // A peer may be expelled after a lease of silence.
    if (other.awaited_since && !silent_for(other, shared_.settings.lease))
      next = std::min(next, *other.awaited_since + shared_.settings.lease);
  }
  return fence_at_ && *fence_at_ > shared_.now ? std::min(next, *fence_at_) : next;
}

}  // namespace lifering::shards::detail
