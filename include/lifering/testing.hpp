// A network in memory, for testing a service with several members in one process and without
// sockets. It can partition the members and lose packets. For <lifering/ownership.hpp> there is a
// lease store in memory, and a test for a store of your own.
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
#include <lifering/cluster/options.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <string>
#include <vector>

namespace lifering::testing {

/// Carries the gossip and the messages of members, and the traffic of the cache,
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

/// A lease store in memory, with outages. Give one object to all members, or give each its own
/// connect(), so that they can fail apart. Thread-safe.
class LIFERING_API memory_lease_store final : public lease_store {
 public:
  /// An empty store.
  memory_lease_store();
  ~memory_lease_store() override;

  /// Another way to the same records. It is down while it or this object has been stopped.
  std::shared_ptr<memory_lease_store> connect();

  /// From now on all calls fail with errc::unreachable. The records are kept.
  void stop();
  /// Ends the outage.
  void start();
  /// Erases all records, which a real store must never do.
  void wipe();

  /// As lease_store::list() describes.
  result<std::vector<lease_record>> list(const std::string& group,
                                         std::chrono::milliseconds timeout) override;
  /// As lease_store::get() describes.
  result<std::vector<lease_record>> get(const std::string& group,
                                        const std::vector<std::string>& keys,
                                        std::chrono::milliseconds timeout) override;
  /// As lease_store::write() describes.
  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           std::chrono::milliseconds timeout) override;
  /// As lease_store::erase() describes.
  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     std::chrono::milliseconds timeout) override;

 private:
  struct link;
  std::shared_ptr<link> link_;
};

/// Tests whether a store keeps the rules of <lifering/ownership/lease_store.hpp>, and returns a
/// message for each rule that it breaks, so an empty list if it passes. `connect` must return a new
/// client of the same store each time. The test makes about 3000 calls, on up to four threads, in
/// groups with random names, and erases its records afterwards.
///
///     for (const auto& fault : lifering::testing::check_lease_store([] { return my_store(); }))
///       std::cerr << fault << '\n';
///
/// Only a server that doesn't answer shows whether calls keep their timeout. So give `freeze` if
/// you can: `freeze(true)` must make the server silent, as SIGSTOP or `docker pause` does, and
/// `freeze(false)` must let it go on. That adds 2 s to a test that passes.
///
/// The test finds races by trying, so run it on the real server, and more than once. It can't find
/// these mistakes, which you must rule out by reading:
///   - a write that is acknowledged before it is durable, or that a failover can undo;
///   - a version that comes again after a restart or a restore, as a counter's does;
///   - a record that expires or is evicted later;
///   - a read from a replica that happens not to lag during the test;
///   - a write that the client repeats after a broken connection, and then reports as refused;
///   - without `freeze`, a timeout that is ignored only while the server is silent.
[[nodiscard]] LIFERING_API std::vector<std::string> check_lease_store(
    const std::function<std::shared_ptr<lease_store>()>& connect,
    const std::function<void(bool is_frozen)>& freeze = {});

/// Evaluates `condition` every few milliseconds until it is true. Returns false if it is still
/// false after the timeout. The default is generous, because only a failing test waits that long.
[[nodiscard]] LIFERING_API bool eventually(
    const std::function<bool()>& condition,
    std::chrono::milliseconds timeout = std::chrono::seconds(30));

}  // namespace lifering::testing
