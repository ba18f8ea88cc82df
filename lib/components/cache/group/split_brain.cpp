#include "cache/group/split_brain.hpp"

#include <algorithm>
#include <tuple>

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

// A new node can be admitted to our group and yet end up joining another. It then holds none of our
// shards, but our view still lists it and we would wait for its vote. This finds such members: the
// sender itself, and any node at the sender's address that has never reported having a group.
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

// Two groups that were bootstrapped separately are ranked by these rules, in this order:
//   - A group that has entries beats an empty one. Entries that a loader has fetched count too.
//   - A group of several nodes beats a single node.
//   - The older group beats the younger.
//
// If the other group has a lease, we dissolve if we rank lower or have long been without a lease.
// If it has none, we dissolve only if both are true, since such a group may be a leftover of a
// restarted cluster and have old values.
bool split_brain::yields_to(node_id from, const report& peer_report, bool has_entries) const {
  if (peer_report.current.group_id == view_.current().group_id)
    return yields_to_other_side(from, peer_report);
  // The ages of the two groups are measured by different clocks at different moments. So if the
  // ages are close, both groups compare their group ids instead.
  const duration age = view_.group_age();
  const duration margin = std::chrono::seconds{1} + std::max(age, peer_report.group_age) / 16;
  const bool ages_differ = std::chrono::abs(age - peer_report.group_age) > margin;
  const auto rank = [ages_differ](bool is_filled, const view& compared, duration compared_age) {
    return std::tuple(is_filled, compared.members.size() > 1,
                      ages_differ ? compared_age : duration{}, ~compared.group_id);
  };
  const bool lower = rank(has_entries, view_.current(), age) <
                     rank(peer_report.has_entries, peer_report.current, peer_report.group_age);
  const bool stuck = failures_.lacks_lease_for(context_.reconnect_time());
  return peer_report.serving() ? lower || stuck : lower && stuck;
}

// Decides between two sides of one group that a partition has separated. The side that has kept the
// majority wins. A side without a lease loses if the other has taken over its shards. Otherwise the
// winner is the side that has less often kept serving as a minority, and then the larger side.
// Ids break ties.
bool split_brain::yields_to_other_side(node_id from, const report& peer_report) const {
  const view& own_view = view_.current();
  const view& peer_view = peer_report.current;
  if (own_view.branch == peer_view.branch && lease_.is_held() != peer_report.serving())
    return peer_report.serving();
  const bool we_took_over = !peer_report.serving() &&
                            std::ranges::any_of(peer_view.members, [&](const node_record& each) {
                              return view_.is_fenced(each.id);
                            });
  // The other side has taken over our shards if it regards one of our members as permanently
  // removed, and we have had no lease for a whole lease period. A shorter gap in our lease is
  // normal while nodes are joining.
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

// Returns the last round (version) of our view that still contained all those members of the other
// group that we have ever known. Up to that round the other group has no stale values: our writes
// reached all replicas of a shard, and a shard without a replica over there was restarted empty.
std::uint32_t split_brain::last_common_round(const view& peer_view) const {
  if (peer_view.group_id != view_.current().group_id) return 0;
  std::set<std::uint32_t> rounds;
  for (const node_record& each : peer_view.members) {
    if (view_.contains(each.id)) rounds.insert(view_.current().round);
    if (view_.was_removed(each.id)) rounds.insert(view_.tombstones().at(each.id).round);
  }
  // If we have never known any member of the other group, it may lack all our writes.
  return rounds.empty() ? 0 : *rounds.begin();
}

// Sends our report to the other group at intervals. Which group must dissolve depends on who has a
// lease, and that can change without the change of the view that normally triggers a report.
void split_brain::advance() {
  std::erase_if(other_side_,
                [&](node_id id) { return !peers_.contains(id) && !routes_.reaches(id); });
  if (other_side_.empty() || context_.now < next_report_) return;
  next_report_ = context_.now + context_.ping_interval();
  for (const node_id id : other_side_)
    routes_.schedule_report(id);
}

}  // namespace lifering::cache_detail
