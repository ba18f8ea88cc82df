// A network in memory, for testing a service with several members in one process and without
// sockets. It can partition the members and lose packets.
//
//     using lifering::testing::eventually;
//     lifering::testing::network network;
//     lifering::cluster a(network.options("a")), b(network.options("b")), c(network.options("c"));
//     for (auto* member : {&a, &b, &c}) member->start();
//     assert(eventually([&] { return a.ring().size() == 3 && c.ring().size() == 3; }));
//
//     network.partition({"c"});
//     assert(eventually([&] { return a.ring().size() == 2; }));
//     network.heal();
//     assert(eventually([&] { return a.ring().size() == 3; }));
//
// To simulate a crash, call stop() on a member or destroy it. The members run the real protocol on
// their usual threads and by the real clock, so a failure takes about a second to be detected. Wait
// for a condition with eventually(), and not for a fixed time.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/config.hpp>
#include <lifering/options.hpp>
#include <memory>
#include <string>
#include <vector>

namespace lifering::testing {

/// Carries the gossip and the messages of members, and the traffic of <lifering/shards.hpp>,
/// without delay. Your service's own connections do not pass through it. Thread-safe. It may be
/// destroyed before or after its members.
class LIFERING_API network {
 public:
  network();
  network(const network&) = delete;
  network& operator=(const network&) = delete;

  /// Options for a member on this network: options::local() with this name, the cluster id "test"
  /// and logging turned off, passed through attach(). Call it once for each cluster object.
  lifering::options options(std::string name);

  /// Returns your own options with `transport` set to this network. Each name gets an address, and
  /// keeps it when you attach it again, as for a restart. The address is `bind` if that has a
  /// specific IP address and port, and otherwise 10.0.0.1:7946, 10.0.0.2:7946 and so on. If `seeds`
  /// is empty, it is set to the addresses of all names so far, so start() joins these members.
  lifering::options attach(lifering::options given);

  /// Cuts the named members off from all others. They can still reach each other. Packets across
  /// the cut vanish without an error, also on open connections. Call it again to make more parts.
  /// Throws std::system_error with errc::unknown_member for a name that was never attached.
  void partition(const std::vector<std::string>& names);

  /// Ends all partitions, and resets the connections that have lost bytes in them. It does not
  /// change the packet loss.
  void heal();

  /// Drops this share of all datagrams at random, from 0 (none, the default) to 1 (all). As with
  /// TCP, connections lose nothing. Throws std::system_error with errc::invalid_option otherwise.
  void lose_packets(double share);

  struct state;  ///< Internal.

 private:
  const std::shared_ptr<state> state_;
};

/// Evaluates `condition` every few milliseconds until it is true. Returns false if it is still
/// false after the timeout. The default is generous, because only a failing test waits that long.
[[nodiscard]] LIFERING_API bool eventually(
    const std::function<bool()>& condition,
    std::chrono::milliseconds timeout = std::chrono::seconds(30));

}  // namespace lifering::testing
