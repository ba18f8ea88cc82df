// An in-memory network and lease store, for testing several members in one process.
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
// To simulate a crash, stop or destroy a member. The real protocol runs on the real clock, so
// detecting a crash takes about a second, and a partition about two. Wait with eventually(), not
// for a fixed time.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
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
  /// The first member gets none if it may serve alone, so it owns all keys when start() returns.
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

/// A thread-safe lease store in memory. Share one object among the members, or give each its own
/// client from connect(), to simulate outages for single members.
class LIFERING_API memory_lease_store final : public lease_store {
 public:
  /// An empty store.
  memory_lease_store();
  ~memory_lease_store() override;

  /// Another client of the same records. It is down while it or this object is stopped.
  std::shared_ptr<memory_lease_store> connect();

  /// From now on all calls fail with errc::unreachable. The records are kept.
  void stop();
  /// Ends the outage.
  void start();
  /// Erases all records, which a real store must never do.
  void wipe();

  /// Implements lease_store::list().
  result<std::vector<lease_record>> list(const std::string& group,
                                         std::chrono::milliseconds timeout) override;
  /// Implements lease_store::get().
  result<std::vector<lease_record>> get(const std::string& group,
                                        const std::vector<std::string>& keys,
                                        std::chrono::milliseconds timeout) override;
  /// Implements lease_store::write().
  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           std::chrono::milliseconds timeout) override;
  /// Implements lease_store::erase().
  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     std::chrono::milliseconds timeout) override;

 private:
  struct connection;
  std::shared_ptr<connection> connection_;
};

/// Tests a store against the rules of lease_store, and returns a message for each violated rule.
/// `connect` must return a new client of the same store. The test makes about 3000 calls on four
/// threads, and erases its records afterwards.
///
/// To test timeouts too, pass `freeze`: `freeze(true)` must make the server unresponsive, as
/// SIGSTOP does, and `freeze(false)` must resume it.
///
/// Run it repeatedly on the real server. It can't detect:
///   - writes that a crash or failover undoes;
///   - versions that repeat after a restart or restore;
///   - records that expire later;
///   - reads from a replica that happens not to lag;
///   - a write that the client retries, and then reports as rejected.
[[nodiscard]] LIFERING_API std::vector<std::string> check_lease_store(
    const std::function<std::shared_ptr<lease_store>()>& connect,
    const std::function<void(bool is_frozen)>& freeze = {});

/// Polls `condition` until it is true. Returns false after the timeout.
[[nodiscard]] LIFERING_API bool eventually(
    const std::function<bool()>& condition,
    std::chrono::milliseconds timeout = std::chrono::seconds(30));

}  // namespace lifering::testing
