// A lease store for testing your service, and a test for your own lease store. Link
// lifering::ownership. <lifering/testing.hpp> has an in-memory network.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lifering::testing {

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

/// Tests a store against the rules of lease_store, and returns a message for each violated rule. It
/// makes about 3000 calls on four threads, and erases its records afterwards. `connect` must return
/// a new client of the same store. To test timeouts too, pass `freeze`: `freeze(true)` must make
/// the server unresponsive, as SIGSTOP does, and `freeze(false)` must resume it.
///
/// Run it repeatedly on the real server. Passing doesn't prove that the store is safe. Check
/// yourself that no crash, failover or restore undoes a write or repeats a version, that records
/// never expire, that reads never go to a replica, and that the client never retries a write.
[[nodiscard]] LIFERING_API std::vector<std::string> check_lease_store(
    const std::function<std::shared_ptr<lease_store>()>& connect,
    const std::function<void(bool is_frozen)>& freeze = {});

}  // namespace lifering::testing
