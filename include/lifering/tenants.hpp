// Durable state for each tenant, kept in the memory of one member. Any member accepts any request.
// Link lifering::tenants, a lease store and a state store; see <lifering/tenants/state_store.hpp>.
//
//     lifering::tenants carts(cluster, lifering::postgres_lease_store(database),
//                             lifering::postgres_state_store(database),
//                             lifering::make_tenant<cart>);
//
//     // For a client's request:
//     carts.change("acme", "add anvil", [](lifering::result<std::string> response) { ... });
//
// The member that has a tenant in memory is the tenant's *holder*. Other members forward requests
// to the holder over a dedicated TCP port.
//
// Guarantees:
//   1. A change that succeeds was applied exactly once, and was stored before its response. A
//      change that fails was applied either once or not at all. A change that the tenant rejects,
//      or that fails with errc::busy, is never applied.
//   2. The requests of one tenant are linearizable.
//   3. Neither guarantee depends on the network, which may drop, delay, duplicate, reorder or
//      corrupt packets. Without an encryption key, this relies on TCP to keep the bytes intact.
//      Guarantee 1 doesn't depend on leases or on the members' clocks either. It applies even if a
//      tenant has two holders, a machine is paused, or the lease store is wiped.
//
// Guarantee 1 has two requirements. The state store must not lose acknowledged writes. After data
// has expired, the state store's clock must not be set back to a time before that expiry.
//
// A member that is overloaded keeps serving at its full capacity. A request that is unlikely to
// finish within its timeout fails with errc::busy; see request_options::timeout.
//
// The state is stored exactly as your encode() returned it, so you can query it with SQL. See
// "Managing tenant data" in the guide.
//
// Limitations:
//   - A read is served from memory, so it can be stale while a tenant has two holders.
//     <lifering/ownership.hpp> lists the cases in which that can happen. To rule out stale reads,
//     read with a change() that modifies nothing.
//   - Each save writes the tenant's whole state, so keep the state small. Each change also stores
//     its response in a separate row, which expires later.
//   - If the state store is rolled back, for example by a failover to a lagging replica, only the
//     changes made in the rolled-back period are lost. Members report the rollback within seconds
//     and continue from the stored state. A rollback of less than two seconds may be detected only
//     at a tenant's next change.
//   - All members must use the same state store. A member that uses a different store than its
//     peers accepts no tenants and is not ready. The same applies if the store's tenants with this
//     `name` belong to another cluster.
//   - The check for a wrong state store has two gaps. First, it cannot distinguish a copy of a
//     store from the original. Second, only the lease store and the running members remember which
//     state store is correct. If the lease store is wiped and none of those members is reachable, a
//     starting member accepts any state store.
//   - If a member can't read the state store while its peers can, it hands off its tenants after
//     about 5 s, or 15 s if its calls hang. A member that can read but not write reports the error
//     and keeps its tenants.
//   - Without `options::keys`, anyone with network access to the tenants port can read and change
//     any tenant. With encryption keys, messages are encrypted and authenticated, and the keyring's
//     mode and key rotation apply to them.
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
#include <system_error>
#include <utility>
#include <vector>

namespace lifering {

namespace tenants_detail {
class tenants_driver;  ///< The implementation of `tenants`.
}

/// The state of one tenant, which you implement. Its functions run one at a time, on any thread, so
/// it needs no mutex. The functions must have no side effects outside the object, because a change
/// can run more than once: if its result was not stored, the change is applied again to a fresh
/// object. Requests, responses and states are arbitrary bytes.
///
/// An exception from these functions is an internal error. The request fails with
/// errc::internal_error, and whatever the function has changed is undone. No other request is
/// affected. The member logs at most one internal error or decoding failure every 10 s, for all
/// tenants combined.
///
/// These functions, the destructor and the factory must not make a request to any `tenants` object,
/// not even a read. Such a request fails immediately with errc::would_deadlock.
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
  /// Applies a request. Return the response for a success, or the result of reject() to reject the
  /// request. A rejection undoes whatever the function has changed: the object is destroyed, and is
  /// constructed again from the encoded state.
  virtual result<std::string> change(std::string_view request) = 0;
  /// Handles or rejects a request without changing anything. It may run inside tenants::read().
  virtual result<std::string> read(std::string_view request) const = 0;
  /// Returns the bytes from which the `tenant_factory` recreates this object. If the result is
  /// empty, the tenant is treated as new, and its record expires.
  virtual std::string encode() const = 0;

 protected:
  /// The result that rejects a request. The caller receives the code and the message, and
  /// tenants::is_rejection() is true for that code. If `code` has your own category, list that in
  /// tenants_options::error_categories.
  ///
  /// `code` must be neither zero, which means success, nor a lifering::errc. Such a code is an
  /// internal error, and has the same effect as an exception. Start your own error enum at 1.
  static result<std::string> reject(std::error_code code, std::string message) {
    return failure(code ? code : make_error_code(errc::internal_error), std::move(message));
  }
  /// Rejects a request with a standard code, such as std::errc::invalid_argument.
  static result<std::string> reject(std::errc code, std::string message) {
    return reject(std::make_error_code(code), std::move(message));
  }
};

/// Creates a tenant from the result of encode(), or from an empty string if the tenant is new or
/// was erased. The factory is called concurrently on several threads.
///
/// If the bytes contain a field that a newer version has stored, either preserve the field so that
/// encode() writes it back, or fail. If you ignored the field, the next change would delete it. See
/// "Upgrade a tenant's class" in the guide.
///
/// To fail, throw or return null. Requests then fail with errc::undecodable_state, and the stored
/// record remains unchanged. tenants::erase() still works, because it never calls the factory.
using tenant_factory =
    std::function<std::unique_ptr<tenant>(const std::string& key, std::string_view stored)>;

/// The `tenant_factory` of a class whose constructor takes the stored bytes.
template <class Tenant>
std::unique_ptr<tenant> make_tenant(const std::string& /*key*/, std::string_view stored) {
  return std::make_unique<Tenant>(stored);
}

/// The options of a `tenants` object. All members must have the same `name` and stores. A rollout
/// may change the other options. Sizes are in bytes, from 1 KiB to 256 MiB.
struct LIFERING_API tenants_options {
  /// The `IP:PORT` for TCP connections from other members, to which `options::allow` applies too.
  /// Port 0 lets the system choose.
  ///
  /// If empty, the member uses the cluster's address and adds 2000 to the port, which gives port
  /// 9946 by default. If the cluster's port is 0 or above 63535, the member uses any free port.
  /// Each `tenants` object on a member requires a different port.
  std::string bind{};

  /// The `IP:PORT` at which other members reach the port in `bind`. If empty, `bind` is used. A
  /// wildcard in `bind` is replaced with the cluster's advertised IP address.
  std::string advertise{};

  /// Called on the member that holds the tenant for each request, on any thread. It must not block.
  /// If you use the balancer, call balancer::count() in this function.
  std::function<void(const std::string& key)> on_request{};

  /// The categories of your own error codes, with which tenants reject requests. A code is
  /// transmitted as its value and its category's name, so the names must be unique. The standard
  /// categories need not be listed. A code of any other category reaches the caller with its value
  /// and message, but in the category "lifering.rejection".
  std::vector<const std::error_category*> error_categories{};

  /// Names the ownership group, and the tenants' records in the state store. 1 to 64 bytes of
  /// UTF-8. Services that share a state store need different names. Each `tenants` object adds
  /// entries to member::services, which count against its size limit: about 160 bytes plus four
  /// times the length of the name.
  std::string name = "tenants";
  std::chrono::milliseconds lease{4000};  ///< See ownership_options::lease.
  /// A tenant is unloaded after this time without requests; 2 s to 1 year, or 0 for never.
  std::chrono::milliseconds idle_timeout = std::chrono::minutes{10};
  /// If the loaded tenants use more than this many bytes, the least recently used tenants are
  /// unloaded. At least 1 KiB, with no upper limit.
  ///
  /// A tenant's memory use is estimated as 2 x its encoded state + 4 x its key + 3 KiB. A tenant
  /// that was only read and has no state counts too.
  ///
  /// Further loads wait while the tenants that are being loaded use half of this limit, or
  /// `store_threads` times `max_state_size` if that is more. Until its size is known, each load
  /// counts as `max_state_size` for that purpose, so the defaults allow 64 concurrent loads.
  std::size_t max_memory = 128 << 20;
  /// The size limit of the worker pool that runs your functions, 1 to 10,000. The pool has about
  /// one thread for each CPU that the process may use, plus one for each function that is blocked.
  /// No other threads are added under load. A function that hangs continues to occupy its worker.
  /// After 10 s, the log and status() report the affected tenant.
  unsigned max_threads = 256;

  /// How long an idempotency key is remembered, by the state store's clock; 1 s to 30 days.
  /// Idempotency keys are kept only in the store, not in memory. Every response, with or without an
  /// idempotency key, is stored until at least 30 s after its request's timeout. Expired rows are
  /// normally removed within seconds, or within minutes if there is a large backlog.
  std::chrono::milliseconds idempotency_time = std::chrono::hours{24};

  /// The largest request, or response to a change. The response to a read may be larger by
  /// `max_state_size`, so that it can contain the whole state.
  std::size_t max_request_size = 64 << 10;
  std::size_t max_state_size = 1 << 20;  ///< No change may make encode() grow beyond this.
  /// The maximum total size of the requests queued for one tenant. Each request counts as its size
  /// plus 1 KiB. The limit for all requests made through one member is 64 times this value.
  std::size_t max_queue_size = 4 << 20;

  /// The maximum number of concurrent loads and saves, each on a separate thread. 1 to 256. One
  /// more thread checks the store and removes what has expired.
  unsigned store_threads = 4;
  /// The timeout for each state store call. 10 ms to 1 min.
  std::chrono::milliseconds store_timeout{4000};

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// The options of one request.
struct request_options {
  /// A client-chosen identifier for this change, up to 255 bytes, or empty. It lets a client retry
  /// safely after an error. If a change is sent again for the same tenant with the same key,
  /// through any member, it is not applied again and returns the original response. Reads ignore
  /// the key.
  ///
  /// Only a change that was applied uses up its key. After a rejection or another error, the next
  /// call with that key is evaluated again. So is an earlier call with that key that is still in
  /// progress, for example on a member that the client has given up on.
  ///
  /// erase() deletes the tenant's stored responses. After erase(), a retry of an earlier change is
  /// still not applied again, but it fails with errc::not_found.
  std::string idempotency_key{};
  /// The request's time limit. The default is enough for a failed member's tenants to move. If it
  /// is zero or negative, the request fails with errc::timed_out and is not sent. More than 1 h,
  /// such as `milliseconds::max()`, counts as 1 h.
  ///
  /// The timeout also limits queueing. A request fails immediately with errc::busy if the queues
  /// ahead of it are expected to take more than two thirds of its remaining time. Queues whose
  /// oldest entry has waited for less than an eighth of that time count as a burst, and admit the
  /// request. A request that is still queued after seven eighths of its time fails with errc::busy
  /// too. Waiting for a handoff does not count as queueing delay.
  std::chrono::milliseconds timeout{15000};
};

/// The state of a `tenants` object, and its counters since it was constructed. The control address
/// shows the same in `lifering status` and in /metrics.
///
/// A member is reported as unhealthy while more than 5% of the requests that were made through it
/// in the last 10 s have failed with errc::busy, errc::timed_out or errc::unreachable. At least
/// three must have failed. The tenant with the most failures is not counted. A single tenant that
/// is flooded, hangs, throws or can't be decoded is reported by name, as a warning.
struct tenants_status {
  ownership_status ownership{};  ///< The state of the leases and of the loaded tenants.
  std::string error_message{};   ///< An error from the last 10 s, or empty.
  /// The requests that are queued or running for the tenants that this member holds.
  std::size_t queued_requests = 0;

  std::uint64_t saves = 0;         ///< Records saved, each with any number of changes.
  std::uint64_t conflicts = 0;     ///< Saves not applied because the stored record had changed.
  std::uint64_t store_errors = 0;  ///< Loads and saves that have failed.
  std::uint64_t undecodable = 0;   ///< Loads of a record that could not be decoded.
  std::uint64_t rollbacks = 0;     ///< How often the state store has lost acknowledged writes.
  std::uint64_t busy = 0;      ///< Requests through this member that have failed with errc::busy.
  std::uint64_t timeouts = 0;  ///< Requests through this member that have timed out.
  std::uint64_t bad_messages = 0;  ///< Connections closed because of an invalid message.
};

/// Serves this member's share of the tenants. Every function may be called from any thread.
/// <lifering/callback.hpp> describes the overloads that take a callback, and <lifering/asio.hpp>
/// provides functions that take a completion token. After fork(), the child may only destroy the
/// object.
///
/// A tenant's key has 1 to 1024 bytes. After these errors, the call has not been applied and never
/// will be:
///   - Any code for which is_rejection() is true: the tenant has rejected the request. Check for
///     this first, because may_have_taken_effect() is true for every code that is not an `errc`.
///   - errc::internal_error: your function threw, or used an invalid code in tenant::reject(). The
///     message includes the exception's what(), or your message.
///   - errc::idempotency_key_reused: that key was already used for a different request.
///   - errc::would_deadlock: the call was made from a tenant's function; see `tenant`.
///   - errc::empty_key, and errc::message_too_large for a key, a request, a response or a state.
///   - errc::busy: the request was unlikely to finish in time, or `max_queue_size` was reached.
///     lifering does not retry it. If you do, back off first, and keep the idempotency key: an
///     earlier call that timed out may have been applied.
///
/// After the following errors, the request may have been applied, so retry a change only with its
/// idempotency key:
///   - errc::timed_out, with the reason in the message.
///   - errc::unreachable: an attempt had no response, and lifering stopped retrying. Either the
///     holder or its connection is overloaded, or the request was sent to two holders in turn and
///     may have crashed them.
///   - errc::undecodable_state: the tenant's record can't be decoded.
///   - errc::not_found: the response is gone, because the tenant was erased, or the state store's
///     clock has jumped ahead.
///   - errc::canceled and errc::stopped.
///
/// A change that has failed with errc::timed_out is never applied after a change that you make
/// later, provided that the holder's monotonic clock keeps running. After the other errors in this
/// list, the failed change can still be applied after a later change, until its timeout has passed.
class LIFERING_API tenants {
 public:
  /// Opens the port, joins the group, and returns without waiting for a store. The cluster must
  /// have been started, and must outlive this object. The member accepts tenants while its phase is
  /// `serving`. In a new group, the first request waits until the seeds have responded or timed
  /// out, and also waits for about one `lease` duration.
  ///
  /// Throws the same errors as the constructor of `ownership`, and also throws if the port can't be
  /// opened.
  tenants(cluster& members, std::shared_ptr<lease_store> leases,
          std::shared_ptr<state_store> states, tenant_factory make, tenants_options options = {});

  /// Fails pending requests with errc::stopped, and waits for their callbacks and for running calls
  /// of your functions. Any data that these callbacks and functions use must therefore outlive this
  /// object.
  ///
  /// The destructor stops waiting for a tenant's function once that has run for 10 s, so that a
  /// hung tenant can't keep the process from exiting. If the function returns later, its batch is
  /// discarded and the tenant is destroyed on the worker thread.
  ///
  /// No change is lost if the process exits without leaving the cluster. However, call
  /// cluster::leave() first, so that requests do not have to wait for this member's lease to
  /// expire. A callback may destroy this object only after the member has terminated.
  ~tenants();

  tenants(const tenants&) = delete;
  tenants& operator=(const tenants&) = delete;

  /// Calls tenant::change() at the key's holder, saves the state, and returns the response. Changes
  /// that arrive during a save are batched into the next save. A batch ends after 256 requests,
  /// 50 ms of your functions' time or 8 MiB of responses. Concurrent changes have no defined order.
  result<std::string> change(std::string_view key, std::string_view request,
                             const request_options& options = {});
  pending_call change(std::string_view key, std::string_view request,
                      callback<result<std::string>> done);
  pending_call change(std::string_view key, std::string_view request,
                      const request_options& options, callback<result<std::string>> done);

  /// Calls tenant::read() on the member that holds the key. For a tenant in memory, the state store
  /// is not called. However, a read waits for any save that is in progress. If a save has failed,
  /// the read waits until the state has been reloaded.
  result<std::string> read(std::string_view key, std::string_view request,
                           const request_options& options = {});
  pending_call read(std::string_view key, std::string_view request,
                    callback<result<std::string>> done);
  pending_call read(std::string_view key, std::string_view request, const request_options& options,
                    callback<result<std::string>> done);

  /// Removes the tenant's state and the content of its stored responses, so that the tenant is like
  /// a new one. This counts as a change. It doesn't call the factory, so it works even if the state
  /// can't be decoded.
  ///
  /// The tenant's key remains in the store for a minute, and each of its idempotency keys remains,
  /// along with the tenant's key, until it expires. These records prevent a former holder, or a
  /// retry of an earlier change, from bringing the state back.
  ///
  /// If you retry erase() with the same idempotency key after the tenant has been erased a second
  /// time, the retry fails with errc::not_found. The same can happen when the library retries
  /// automatically after a lost response.
  result<> erase(std::string_view key, const request_options& options = {});
  pending_call erase(std::string_view key, callback<result<>> done);
  pending_call erase(std::string_view key, const request_options& options, callback<result<>> done);

  /// Whether `error` is a tenant's rejection of a request, rather than a success or an `errc`.
  /// Check this before you compare `error` with a std::errc, because each `errc` equals one too.
  static bool is_rejection(std::error_code error) noexcept {
    return error && error.category() != error_category();
  }

  /// The current state and the counters.
  tenants_status status() const;

 private:
  std::shared_ptr<tenants_detail::tenants_driver> driver_;  ///< The implementation.
};

}  // namespace lifering
