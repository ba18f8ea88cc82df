#include "internal/operator_commands.hpp"

#include "cluster/api/request.hpp"

namespace lifering {

using cluster_detail::cluster_driver;

void operator_commands::stay_joining() const {
  cluster_driver& driver = cluster_driver::of(*cluster_);
  static_cast<void>(make_request(driver, &cluster_driver::set_phase, member_phase::joining).wait());
}

void operator_commands::uncordon() const {
  cluster_driver& driver = cluster_driver::of(*cluster_);
  static_cast<void>(make_request(driver, &cluster_driver::uncordon).wait());
  driver.components().for_each([](component& each) { each.on_uncordon(); });
}

peer_confirmations operator_commands::confirmed(std::chrono::milliseconds timeout) const {
  const auto request = cluster_detail::agreement_request<peer_confirmations>(
      cluster_driver::of(*cluster_), timeout, swim::confirmation::own_record);
  return *request.wait();
}

peer_confirmations operator_commands::await_agreement(std::chrono::milliseconds timeout) const {
  const auto request =
      cluster_detail::agreement_request<peer_confirmations>(cluster_driver::of(*cluster_), timeout);
  return *request.wait();
}

peer_confirmations operator_commands::leave(std::chrono::milliseconds timeout) const {
  const auto request =
      cluster_detail::leave_request<peer_confirmations>(cluster_driver::of(*cluster_), timeout);
  return *request.wait();
}

}  // namespace lifering
