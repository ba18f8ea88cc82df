#include "cache/driver/port_checker.hpp"

#include <algorithm>
#include <lifering/cluster/monitor.hpp>

#include "internal/member_diagnostics.hpp"
#include "net/address.hpp"

namespace lifering::cache_detail {

std::optional<instant> port_checker::check(const std::string& address, instant dialed) {
  constexpr duration pause_between_checks = std::chrono::seconds{5};
  if (const port_check* last = find_or_null(checks_, address)) {
    if (last->found.wait_for(duration::zero()) != std::future_status::ready) return {};
    const result<inspection>& found = last->found.get();
    if (found && found->udp == errc::unreachable) return checks_.extract(address).mapped().dialed;
    if (dialed < last->dialed + pause_between_checks) return {};
  }
  begin_check(address, dialed);
  return {};
}

void port_checker::begin_check(const std::string& address, instant dialed) {
  std::vector<member> known = monitor(cluster_).tombstones();
  std::ranges::copy(cluster_.members(), std::back_inserter(known));
  const auto owner = std::find_if(known.rbegin(), known.rend(), [&](const auto& each) {
    return each.services.contains(port_service_) && each.services.at(port_service_) == address;
  });
  if (owner == known.rend() || !net::is_unicast(owner->address) || owner->address.port == 0) return;
  checks_[address] = {dialed, member_diagnostics(cluster_).inspect(owner->address)};
}

void port_checker::keep_only(const std::set<std::string>& addresses) {
  std::erase_if(checks_, [&](const auto& each) { return !addresses.contains(each.first); });
}

}  // namespace lifering::cache_detail
