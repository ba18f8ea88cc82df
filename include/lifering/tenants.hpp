// Durable state for each tenant, kept in the memory of one member. Any member takes any request.
// Link lifering::tenants, a lease store and a state store; see <lifering/tenants/state_store.hpp>.
//
//     lifering::tenants carts(cluster, lifering::postgres_lease_store(database),
//                             lifering::postgres_state_store(database),
//                             lifering::make_tenant<cart>);
//
//     // For a client's request:
//     carts.change("acme", "add anvil", [](lifering::result<std::string> response) { ... });
//
// The members bring each request to the tenant's holder, on a TCP port of their own.
//
// Guarantees:
//   1. A change that succeeds was applied exactly once, and was stored before its response. One
//      that fails was applied once or not at all.
//   2. The requests of one tenant are linearizable.
//   3. Neither guarantee depends on the network, which may lose, delay, repeat, swap or garble
//      messages. The first doesn't depend on leases or the members' clocks either. It holds with
//      two holders, a paused machine and a wiped lease store, as long as the state store keeps what
//      it has acknowledged, and its clock isn't set back behind something that has expired.
//
// The state is stored as your encode() has returned it, so SQL can read it; the guide's page "Your
// tenants' data" shows how.
//
// Limits:
//   - A read is answered from memory, so it can be stale in the cases in which
//     <lifering/ownership.hpp> allows two holders. To rule that out, read by a change that alters
//     nothing.
//   - Each save writes the tenant's whole state, so keep that small. Each change also adds a row
//     with its response, which expires.
//   - A state store that goes back in time, as after a failover to a replica that lagged, loses the
//     changes of that time and no others. Within seconds the members report it, and go on from
//     what is stored. A loss of less than two seconds may show only at a tenant's next change.
//   - A member takes no tenants, and is not ready, if its state store is not the one that its group
//     has used, or has tenants of this `name` for another cluster. A copy of a store passes for it.
//     The lease store and the running members both remember the group's store. If the lease store
//     is wiped and no such member is reachable, the group is new, and accepts any store.
//   - A member that alone can't read the state store hands its tenants to the others after about
//     5 s, or 15 s if its calls hang. One that only can't write reports that, but keeps them.
//   - A tenant that is not in memory is admitted on the thread of <lifering/callback.hpp>, so a
//     callback that blocks delays it.
//   - Without `options::keys`, whoever reaches that port can read and change any tenant. With them,
//     messages are encrypted and authenticated, and follow the keyring's mode and rotation.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/callback.hpp>
#include <lifering/ownership.hpp>
#include <lifering/tenants/state_store.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace lifering {

namespace tenants_detail {
class shell;  ///< The implementation of `tenants`.
}

/// Your state of one tenant. Its functions run one at a time, on any thread, so it needs no mutex.
/// They must have no effect outside the object, because a change that was not stored is applied
/// again to a fresh object. Requests, responses and states are any bytes.
///
/// These functions, the destructor and the factory must not make a request to any `tenants` object,
/// not even a read. Such a request fails immediately with errc::would_deadlock. If the function
/// then throws, for example from or_throw(), the outer request is rejected as after any exception:
/// with std::errc::invalid_argument, and the inner error's message.
///
/// To use data from two tenants, read one of them first, and pass the result in the request to the
/// other:
///
///     const std::string price = all.read("prices", "anvil").or_throw();
///     all.change("acme", "add anvil at " + price);
///
/// The two calls are not atomic. Data that must change together belongs in one tenant.
class LIFERING_API tenant {
 public:
  /// Runs when the tenant is unloaded, and before it is loaded again.
  virtual ~tenant() = default;
  /// Applies a request, and returns the response. To reject the request, throw: whatever the
  /// function has changed is undone, and no other request is affected.
  virtual std::string change(std::string_view request) = 0;
  /// Handles a request without changing anything. It may run inside tenants::read().
  virtual std::string read(std::string_view request) const = 0;
  /// Returns the bytes from which the `tenant_factory` makes this object again. A tenant that
  /// returns none is like a new one, and its record expires.
  virtual std::string encode() const = 0;
};

/// Makes a tenant from what encode() has returned, or from no bytes if it is new or was erased.
/// Throw if you can't decode them; the record is then changed only by tenants::erase(), which never
/// calls the factory. So roll out a version that reads a new format before one that writes it. It
/// is called concurrently on several threads.
using tenant_factory =
    std::function<std::unique_ptr<tenant>(const std::string& key, std::string_view stored)>;

/// The `tenant_factory` of a class whose constructor takes the stored bytes.
template <class Tenant>
std::unique_ptr<tenant> make_tenant(const std::string& /*key*/, std::string_view stored) {
  return std::make_unique<Tenant>(stored);
}

/// The options of a `tenants` object. All members must have the same `name`, `shard_bits` and
/// stores. A rollout may change the other options. Sizes are in bytes, from 1 KiB to 256 MiB.
struct LIFERING_API tenants_options {
  /// The `IP:PORT` for TCP connections from other members, to which `options::allow` applies too.
  /// Port 0 lets the system choose.
  ///
  /// Empty means the cluster's address with its port plus 2000, so 9946 by default, or any free
  /// port if the cluster's is 0 or above 63535. A member's second `tenants` object needs another
  /// port.
  std::string bind{};

  /// The `IP:PORT` at which other members reach that port. Empty: `bind`, with the cluster's
  /// advertised IP address in place of a wildcard.
  std::string advertise{};

  /// Called on the member that holds the tenant for each request, on any thread. It must not block.
  /// Call balancer::count() in it.
  std::function<void(const std::string& key)> on_request{};

  /// Names the ownership group, and the tenants' records in the state store. 1 to 64 bytes of
  /// UTF-8. Services that share a state store need different names. Each `tenants` object adds
  /// entries to member::services, which count against its size limit: about 180 bytes plus five
  /// times the length of the name.
  std::string name = "tenants";
  unsigned shard_bits = 10;               ///< See ownership_options::shard_bits.
  std::chrono::milliseconds lease{4000};  ///< See ownership_options::lease.
  bool is_default_ring = true;            ///< See ownership_options::is_default_ring.
  /// A tenant is unloaded after this time without requests; 2 s to 1 year, or 0 for never.
  std::chrono::milliseconds idle_timeout = std::chrono::minutes{10};
  /// Beyond this many bytes, the tenants that were used least recently are unloaded; at least 1
  /// KiB, with no upper limit. A tenant counts as twice its encoded state, four times its key, and
  /// 3 KiB, even if it was only read and has no state. The sum is checked four times a second.
  std::size_t memory_max = 128 << 20;
  /// The size limit of the worker pool that runs your functions, 1 to 10,000. The pool grows on
  /// demand, and nothing else grows with the load. A function that hangs keeps its worker, and
  /// after 30 s the log and status() name its tenant.
  unsigned threads_max = 256;

  /// How long an idempotency key is remembered, by the state store's clock; 1 s to 30 days. The
  /// keys are only in the store. Every response, also one without a key, stays there until 30 s
  /// after its request's timeout at least. Expired rows are removed within seconds, and a large
  /// backlog within minutes.
  std::chrono::milliseconds idempotency_time = std::chrono::hours{24};

  std::size_t request_max = 64 << 10;  ///< The largest request, or response to a change.
  std::size_t state_max = 1 << 20;     ///< No change may make encode() grow beyond this.
  /// The most bytes of requests that may wait for one tenant. Each request counts as its size plus
  /// 1 KiB. All requests that are made through one member may take 64 times as much.
  std::size_t queue_max = 4 << 20;

  /// How many loads and saves may run at once, each on a thread of its own. 1 to 256. One more
  /// thread checks the store and removes what has expired.
  unsigned store_threads = 4;
  /// How long a call of the state store may take. 10 ms to 1 min.
  std::chrono::milliseconds store_timeout{4000};

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// The options of one request.
struct request_options {
  /// The client's name for this change, up to 255 bytes, or empty. A retry with the same key, for
  /// the same tenant and through any member, changes nothing and gets the first response. That is
  /// how a client retries safely after an error. A rejection by tenant::change() is a response too,
  /// so a corrected request needs a new key. After erase(), a retry with an earlier key still
  /// changes nothing, but fails with errc::not_found, because the response was erased too. Reads
  /// ignore the key.
  std::string idempotency_key{};
  /// The request's time limit, from 1 ms to 1 h. The default is enough for a failed member's
  /// tenants to move.
  std::chrono::milliseconds timeout{15000};
};

/// The state of a `tenants` object, and its counters since it was constructed. The control address
/// shows the same in `lifering status` and in /metrics.
///
/// Overload makes the member unhealthy until 10 s after its last sign. The signs are that a
/// request has waited for 1 s while all `threads_max` workers are busy, or that at least three, and
/// more than one in 20, of the recent requests made through it have timed out. That count restarts
/// after a minute without timeouts. It excludes reads that run on the calling thread.
struct tenants_status {
  ownership_status ownership{};  ///< The state of the leases and of the loaded tenants.
  std::string trouble{};         ///< What was wrong in the last 10 s, if anything.

  std::uint64_t saves = 0;         ///< Records saved, each with any number of changes.
  std::uint64_t conflicts = 0;     ///< Saves refused, because the stored record had changed.
  std::uint64_t store_errors = 0;  ///< Loads and saves that have failed.
  std::uint64_t undecodable = 0;   ///< Loads of a record that could not be decoded.
  std::uint64_t rollbacks = 0;     ///< How often the state store has lost acknowledged writes.
  std::uint64_t timeouts = 0;      ///< Requests through this member that have timed out.
  std::uint64_t bad_messages = 0;  ///< Connections closed because of an invalid message.
};

/// Serves this member's share of the tenants. Every function may be called from any thread.
/// <lifering/callback.hpp> describes the forms with a callback, and <lifering/asio.hpp> has those
/// with a completion token. After fork(), the child may only destroy the object.
///
/// A tenant's key has 1 to 1024 bytes. After these errors a request has not been applied:
///   - std::errc::invalid_argument: your function has thrown, and the message is its what().
///   - errc::idempotency_key_reused: that key was already used for a different request.
///   - errc::would_deadlock: the call was made from a tenant's function; see `tenant`.
///   - errc::empty_key, and errc::message_too_large for a key, a request, a response or a state.
///   - errc::invalid_option: the timeout is out of range.
///   - errc::busy: the requests made through this member have reached `queue_max`.
///
/// After these errors it may have been applied, so retry a change only with its idempotency key:
///   - errc::timed_out, with the reason in the message. The change won't be applied after one that
///     you make later, provided that the holder's monotonic clock runs. After the errors below,
///     that can happen until the change's timeout has passed.
///   - errc::unreachable: the request was sent to two holders in turn, and neither has answered. It
///     may have crashed them, so no third gets it.
///   - std::errc::bad_message: the tenant's record can't be decoded.
///   - errc::not_found: the response is gone, because the tenant was erased, or the state store's
///     clock has jumped ahead.
///   - errc::canceled and errc::stopped.
class LIFERING_API tenants {
 public:
  /// Opens the port, joins the group, and returns without waiting for a store. The cluster must
  /// have been started, and must outlive this object. The member takes tenants while its phase is
  /// `serving`. The first request of a new group waits until the seeds have responded or timed out,
  /// and for about one `lease`. Throws what the constructor of `ownership` throws, and the error of
  /// a port that can't be opened.
  tenants(cluster& members, std::shared_ptr<lease_store> leases,
          std::shared_ptr<state_store> states, tenant_factory make, tenants_options options = {});

  /// Ends the open requests with errc::stopped, and waits for their callbacks and for running calls
  /// of your functions. So whatever those use must outlive this object. No change is lost if the
  /// process just exits, but calling cluster::leave() first spares requests the wait for the lease
  /// to expire. A callback may destroy this object only after the member has ended.
  ~tenants();

  tenants(const tenants&) = delete;
  tenants& operator=(const tenants&) = delete;

  /// Calls tenant::change() at the key's holder, saves the state, and returns the response. Changes
  /// that arrive during a save are stored together by the next save, up to 256, or as many as run
  /// in 50 ms. Concurrent changes have no defined order.
  result<std::string> change(std::string_view key, std::string_view request,
                             const request_options& options = {});
  pending_call change(std::string_view key, std::string_view request,
                      callback<result<std::string>> done);
  pending_call change(std::string_view key, std::string_view request,
                      const request_options& options, callback<result<std::string>> done);

  /// Calls tenant::read() on the member that holds the key. For a tenant in memory, the state store
  /// is not called. But the read waits for a save in progress and, if a save has failed, until the
  /// state has been reloaded.
  ///
  /// If another member holds the tenant, the response must fit into that member's send buffer:
  /// 64 MiB plus four times the larger of `request_max` and `state_max`, so 68 MiB by default. A
  /// larger response fails with errc::message_too_large.
  result<std::string> read(std::string_view key, std::string_view request,
                           const request_options& options = {});
  pending_call read(std::string_view key, std::string_view request,
                    callback<result<std::string>> done);
  pending_call read(std::string_view key, std::string_view request, const request_options& options,
                    callback<result<std::string>> done);

  /// A change that removes the tenant's state and the content of its stored responses, so that it
  /// is like a new one. It doesn't call the factory, so it works even if the state can't be
  /// decoded. The tenant's key stays in the store for a minute, and with each idempotency key until
  /// that expires. They prevent a former holder, or a retry of an earlier change, from bringing
  /// the state back.
  ///
  /// An erasure with an idempotency key fails with errc::not_found if it is retried after a later
  /// erasure. That includes the library's own retry after a lost response.
  result<> erase(std::string_view key, const request_options& options = {});
  pending_call erase(std::string_view key, callback<result<>> done);
  pending_call erase(std::string_view key, const request_options& options, callback<result<>> done);

  /// The current state and the counters.
  tenants_status status() const;

 private:
  std::shared_ptr<tenants_detail::shell> shell_;  ///< The implementation.
};

}  // namespace lifering
