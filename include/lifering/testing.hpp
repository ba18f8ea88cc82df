// An in-memory network, for testing several members in one process. Link lifering::testing.
//
//     using lifering::testing::eventually;
//     lifering::testing::network network;
//     lifering::cluster a(network.options("a")), b(network.options("b")), c(network.options("c"));
//     for (auto* member : {&a, &b, &c}) member->start().or_throw();
//     assert(eventually([&] { return a.ring().size() == 3 && c.ring().size() == 3; }));
//
//     network.partition({"c"});
//     assert(eventually([&] { return a.ring().size() == 2; }));
//     network.heal();
//     assert(eventually([&] { return a.ring().size() == 3; }));
//
// To simulate a crash, stop or destroy a member. The real protocol runs on the real clock, so
// detecting a crash takes about a second, and a partition about two. Wait with eventually(), not
// for a fixed time.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/detail/config.hpp>
#include <memory>
#include <string>
#include <vector>

namespace lifering::testing {

/// Carries the members' gossip, messages and cache traffic, without delay. Your application's own
/// connections don't use it. It is thread-safe, and may be destroyed before its members.
class LIFERING_API network {
 public:
  network();
  network(const network&) = delete;
  network& operator=(const network&) = delete;

  /// Options for one cluster object on this network: options::local() with this name, the cluster
  /// "test" and no logging. attach() has already been applied to them.
  lifering::options options(std::string name);

  /// Returns the options with this network as their `transport`. A member's name keeps its address
  /// when it is attached again. The address is `bind` if that is a specific address, and otherwise
  /// 10.0.0.1:7946, 10.0.0.2:7946 and so on. Empty `seeds` are set to all addresses so far.
  /// The first member gets none unless it needs a quorum, so it owns all keys after serve().
  lifering::options attach(lifering::options given);

  /// Partitions these members from all others by dropping their traffic. Call it again for further
  /// partitions. Throws errc::unknown_member for a name that was never attached.
  void partition(const std::vector<std::string>& names);

  /// Ends all partitions, and resets the connections that have lost bytes.
  void heal();

  /// Drops this share of all datagrams at random. Connections lose nothing. Throws
  /// errc::invalid_option unless it is 0 to 1.
  void lose_packets(double share);

  struct state;  ///< Internal.

 private:
  const std::shared_ptr<state> state_;
};

/// Polls `condition` until it is true. Returns false after the timeout.
[[nodiscard]] LIFERING_API bool eventually(
    const std::function<bool()>& condition,
    std::chrono::milliseconds timeout = std::chrono::seconds(30));

}  // namespace lifering::testing
