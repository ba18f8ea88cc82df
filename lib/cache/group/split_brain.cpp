#include "cache/group/split_brain.hpp"

namespace lifering::cache_detail {

bool split_brain::is_revealed_by(node_id from, const report& peer_report) const {
  const view& own_view = view_.current();
  if (view_.was_removed(from) && peer_report.removes(view_.self())) return true;
  if (own_view.group_id == 0 || peer_report.current.group_id == 0) return false;
  if (own_view.group_id != peer_report.current.group_id) return true;
  return own_view.branch != peer_report.current.branch &&
         !(view_.contains(from) && peer_report.lists(view_.self()));
}

void split_brain::meet(node_id from) {
  if (other_side_.insert(from).second) routes_.schedule_report(from);
}

// We may have admitted the sender, or an earlier node at its address, while that node had no group.
// Such a node has never been in a settled view of ours, so it holds none of our shards, and we must
// not wait for its vote.
node_list split_brain::foreign_members(node_id from, const view& peer_view) const {
  if (peer_view.group_id == view_.current().group_id) return {};
  const node_record* sender = peer_view.find(from);
  node_list found;
  for (const auto& [id, each] : peers_) {
    const bool has_its_address = sender != nullptr && each.address == sender->address;
    if (id == from || (has_its_address && !each.agreement.has_group)) found.push_back(id);
  }
  return found;
}

// Of two groups that were bootstrapped separately, one that has entries wins against an empty one.
// Next, several nodes win against a single one, and then the older group wins. Loaded entries count
// too. Otherwise one new node that has removed a key would empty a cache that has only been read.
//
// No group yields to a group without a lease, which may be a leftover of a restarted cluster and
// have old values. Such a group gets some time to regain its lease, and then it yields.
bool split_brain::yields_to(node_id from, const report& peer_report, bool has_entries) const {
  if (peer_report.current.group_id == view_.current().group_id)
    return yields_to_other_part(from, peer_report);
  // The two ages are measured by different clocks at different moments. So both sides ignore a
  // small difference, and compare the group ids instead. They do the same if one node has protocol
  // version 5, which reports no age.
  const duration age = view_.group_age();
  const duration margin = std::chrono::seconds{1} + std::max(age, peer_report.group_age) / 16;
  const bool ages_differ =
      peer_report.group_age != duration{} && std::chrono::abs(age - peer_report.group_age) > margin;
  const auto rank = [ages_differ](bool is_filled, const view& compared, duration compared_age) {
    return std::tuple(is_filled, compared.members.size() > 1,
                      ages_differ ? compared_age : duration{}, ~compared.group_id);
  };
  const bool lower = rank(has_entries, view_.current(), age) <
                     rank(peer_report.has_entries, peer_report.current, peer_report.group_age);
  const bool stuck = failures_.lacks_lease_for(context_.reconnect_time());
  return peer_report.serving() ? lower || stuck : lower && stuck;
}

// Of two parts of one group, the one that has kept the majority wins. A part that doesn't serve
// loses against one that has taken over from it. Otherwise the part that has proceeded without a
// quorum less often wins, then the larger one. Ids break ties.
bool split_brain::yields_to_other_part(node_id from, const report& peer_report) const {
  const view& own_view = view_.current();
  const view& peer_view = peer_report.current;
  if (own_view.branch == peer_view.branch && lease_.is_held() != peer_report.serving())
    return peer_report.serving();
  const bool we_took_over = !peer_report.serving() &&
                            std::ranges::any_of(peer_view.members, [&](const node_record& each) {
                              return view_.is_fenced(each.id);
                            });
  // A node that has just joined, or whose group is admitting newcomers, lacks a lease for a moment.
  const bool they_took_over =
      failures_.lacks_lease_for(context_.settings.lease) &&
      std::ranges::any_of(peer_report.tombstones, [&](const tombstone& each) {
        return each.fenced() && view_.contains(each.id);
      });
  if (we_took_over != they_took_over) return they_took_over;
  const auto order = [](const view& compared, node_id sender) {
    return std::tuple(compared.branch_count(), ~compared.members.size(), compared.branch,
                      compared.members.front().id, sender);
  };
  return order(peer_view, from) < order(own_view, view_.self());
}

// While the other group's members were in our view, each change reached those of them that were
// replicas of its shard. If none of them was a replica, they have started that shard empty.
std::uint32_t split_brain::last_common_round(const view& peer_view) const {
  if (peer_view.group_id != view_.current().group_id) return 0;
  std::set<std::uint32_t> rounds;
  for (const node_record& each : peer_view.members) {
    if (view_.contains(each.id)) rounds.insert(view_.current().round);
    if (view_.was_removed(each.id)) rounds.insert(view_.tombstones().at(each.id).round);
  }
  // If we have never known any of its members, that group may lack all our changes.
  return rounds.empty() ? 0 : *rounds.begin();
}

// Repeats our report to the other group, because which group yields depends on leases, and those
// change without a change of the view.
void split_brain::advance() {
  std::erase_if(other_side_,
                [&](node_id id) { return !peers_.contains(id) && !routes_.reaches(id); });
  if (other_side_.empty() || context_.now < next_report_) return;
  next_report_ = context_.now + context_.ping_interval();
  for (const node_id id : other_side_)
    routes_.schedule_report(id);
}

}  // namespace lifering::cache_detail
