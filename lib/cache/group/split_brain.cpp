#include "cache/group/split_brain.hpp"

#include <algorithm>
#include <optional>
#include <tuple>

namespace lifering::cache_detail {

bool split_brain::is_shown_by(session_id from, const report& theirs) const {
  const view& ours = view_.current();
  if (view_.was_removed(from) && theirs.removes(view_.self())) return true;
  if (ours.origin == 0 || theirs.current.origin == 0) return false;
  if (ours.origin != theirs.current.origin) return true;
  return ours.branch != theirs.current.branch &&
         !(view_.contains(from) && theirs.lists(view_.self()));
}

void split_brain::meet(session_id from) {
  if (others_.insert(from).second) routes_.schedule_report(from);
}

// We may have admitted the sender, or an earlier session at its address, while that had no group.
// Such a session has never been in a settled view of ours, so it holds none of our shards, and its
// vote must not be missed.
session_list split_brain::strays(session_id from, const view& theirs) const {
  if (theirs.origin == view_.current().origin) return {};
  const participant* sender = theirs.find(from);
  session_list found;
  for (const auto& [id, each] : peers_) {
    const bool has_its_address = sender != nullptr && each.address == sender->address;
    if (id == from || (has_its_address && !each.agreement.has_group)) found.push_back(id);
  }
  return found;
}

// Of two groups that were founded separately, one that has entries wins against an empty one. Next,
// several nodes win against a single one, and then the older group wins. Loaded entries count too:
// otherwise one newcomer that has removed a key would empty a cache that has only been read.
//
// Nobody yields to a group without a lease, for that may be the remains of a cluster that has been
// restarted, with old values. Such a group gets some time to regain its lease, and then it yields.
bool split_brain::yields_to(session_id from, const report& theirs, bool written) const {
  if (theirs.current.origin == view_.current().origin) return yields_to_other_part(from, theirs);
  // The two ages are measured by different clocks, at different moments. So both sides must find
  // a small difference to be none, and then go by the origins. So does a node of version 5, which
  // reports no age.
  const duration age = view_.group_age();
  const duration margin = std::chrono::seconds{1} + std::max(age, theirs.group_age) / 16;
  const bool ages_differ =
      theirs.group_age != duration{} && std::chrono::abs(age - theirs.group_age) > margin;
  const auto rank = [ages_differ](bool has_entries, const view& of, duration its_age) {
    return std::tuple(has_entries, of.members.size() > 1, ages_differ ? its_age : duration{},
                      ~of.origin);
  };
  const bool lower =
      rank(written, view_.current(), age) < rank(theirs.written, theirs.current, theirs.group_age);
  const bool stuck = failures_.stuck_for(shared_.reconnect_time());
  return theirs.serving() ? lower || stuck : lower && stuck;
}

// Of two parts of one group, the one that has kept the majority wins. A part that doesn't serve
// loses against one that has taken over from it. Otherwise the part that has proceeded without a
// quorum less often wins, then the larger one. Ids break ties.
bool split_brain::yields_to_other_part(session_id from, const report& theirs) const {
  const view& ours = view_.current();
  const view& other = theirs.current;
  if (ours.branch == other.branch && lease_.is_held() != theirs.serving()) return theirs.serving();
  const bool we_took_over =
      !theirs.serving() && std::ranges::any_of(other.members, [&](const participant& each) {
        return view_.is_fenced(each.id);
      });
  // A node that has just joined, or whose group is admitting newcomers, lacks a lease for a moment.
  const bool they_took_over = failures_.stuck_for(shared_.settings.lease) &&
                              std::ranges::any_of(theirs.tombstones, [&](const tombstone& each) {
                                return each.fenced() && view_.contains(each.id);
                              });
  if (we_took_over != they_took_over) return they_took_over;
  const auto order = [](const view& of, session_id sender) {
    return std::tuple(of.branchings(), ~of.members.size(), of.branch, of.members.front().id,
                      sender);
  };
  return order(other, from) < order(ours, view_.self());
}

// While the other group's members were in our view, a change reached those that held its shard. If
// none of them did, they have started that shard empty.
std::uint32_t split_brain::last_common_round(const view& theirs) const {
  if (theirs.origin != view_.current().origin) return 0;
  std::optional<std::uint32_t> earliest;
  for (const participant& each : theirs.members) {
    const tombstone* gone = find_or_null(view_.tombstones(), each.id);
    if (gone == nullptr && !view_.contains(each.id)) continue;
    const std::uint32_t round = view_.contains(each.id) ? view_.current().round : gone->round;
    earliest = std::min(earliest.value_or(round), round);
  }
  return earliest.value_or(0);  // If they are all strangers, any change may be news to them.
}

// Who yields depends on leases, which come and go without a change of the view.
void split_brain::advance() {
  std::erase_if(others_,
                [&](session_id id) { return !peers_.contains(id) && !routes_.reaches(id); });
  if (others_.empty() || shared_.now < next_report_) return;
  next_report_ = shared_.now + shared_.ping_interval();
  for (const session_id id : others_)
    routes_.schedule_report(id);
}

}  // namespace lifering::cache_detail
