// Finds out whether a peer that drops our connections is dead. Behind a proxy, a dead peer and an
// unreachable one look the same: the proxy accepts our connection and then drops it. So we test the
// peer's UDP gossip port, since datagrams bypass the proxy.
#pragma once

#include <future>
#include <lifering/cluster.hpp>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "cache/store/store.hpp"
#include "internal/diagnostics.hpp"

namespace lifering::cache_detail {

/// Tests the gossip ports of other cache nodes' members. It is used only on the node's thread.
class port_checker {
 public:
  /// `port_service` is the name in member::services under which nodes publish their addresses.
  port_checker(const cluster& members, std::string port_service)
      : cluster_(members), port_service_(std::move(port_service)) {}

  /// Must be called when the node at `address` has dropped the connection that we dialed at the
  /// time `dialed`. The test is asynchronous, so only a later call has its result. If the port was
  /// closed, that call returns the `dialed` of the call that began the test.
  std::optional<instant> check(const std::string& address, instant dialed);
  /// Forgets the tests of all other addresses.
  void keep_only(const std::set<std::string>& addresses);
  void clear() { checks_.clear(); }

 private:
  /// A test whether a member's gossip port is closed, which would show that its process is gone.
  struct port_check {
    instant dialed;  ///< When we dialed the connection whose failure prompted the test.
    std::shared_future<result<inspection>> found;
  };

  void begin_check(const std::string& address, instant dialed);

  const cluster& cluster_;
  const std::string port_service_;
  std::map<std::string, port_check> checks_;  ///< By the node's address.
};

}  // namespace lifering::cache_detail
