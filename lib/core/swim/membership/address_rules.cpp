#include "swim/membership/address_rules.hpp"

namespace lifering::swim {

std::string_view address_rules::problem_of(const endpoint& address) const {
  if (address.port == 0) return "has port 0";
  if (address.is_unspecified()) return "is a wildcard address";
  if (address.is_multicast()) return "is a multicast address";
  if (address.is_loopback() && spans_hosts_)
    return "is a loopback address, but the cluster has members on other hosts";
  if (shared_.settings.allows && !shared_.settings.allows(address))
    return "is not in the allow list";
  return {};
}

void address_rules::on_record(member_index id) {
  const record& stored = shared_.record_of(id);
  // When the first member on another host appears, the members with loopback addresses are declared
  // failed, because that host cannot reach them.
  // Evidence: the test "members on other hosts never learn of a member on loopback, regardless of
  // join order".
  const endpoint& own_address = shared_.self()->address;
  if (spans_hosts_ || own_address.is_loopback() || stored.address.is_loopback() ||
      stored.address.bytes == own_address.bytes)
    return;
  spans_hosts_ = true;
  for (member_index other = 0; other < shared_.table.index_limit(); ++other) {
    const member_entry& known = shared_.table.at(other);
    if (other != shared_.self_index() && known.present() && known.record->address.is_loopback()) {
      detector_.declare_failed(other, known.incarnation, max_accusers_needed);
    }
  }
}

}  // namespace lifering::swim
