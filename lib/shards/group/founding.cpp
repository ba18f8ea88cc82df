#include "shards/group/founding.hpp"

namespace lifering::shards::detail {

// A discovered node that isn't a member may belong to a group already, and just be slow. So we wait
// for it as long as for the other side of a partition, and go on without it only as a majority.
bool founding::is_due() const {
  const view& ours = roster_.current();
  if (ours.origin != 0 || !allowed_ || !roster_.agreed()) return false;
  return 2 * ours.members.size() > gossip_.all().size() + 1 &&
         gossip_.has_only_members_since(shared_.now - shared_.settings.partition_timeout, ours);
}

}  // namespace lifering::shards::detail
