// Finds the owner of a key from outside the cluster. A front-end that uses a `ring_client` is no
// member: it sends no gossip, needs no cluster key, and its start or crash disturbs nobody.
//
//     lifering::ring_client client({.members = {"10.0.0.1:7947", "10.0.0.2:7947"},
//                                   .token = read_token, .cluster = "shop"});
//     client.wait_for_table(std::chrono::seconds(10)).or_throw();
//
//     // For each request:
//     const auto ring = client.ring();
//     if (const auto* owner = ring.owner(key)) send_to(owner->service);
//
// The client downloads the finished table of owners from the control address of a member, and keeps
// one HTTP request open to learn of each change. If that member fails, the client turns to the
// next. If none answers, it keeps its last table, and age() grows. In a partition it uses the table
// of the largest side that it can reach.
//
// The cluster must use the placement `slots` without a custom hash, which is the default. The table
// has owners, but no replicas. It is a little behind the member's own ring, so your service must
// tolerate a request for a key that has moved. The guide's page "The ring table" specifies the
// format, for clients in other languages.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <lifering/callback.hpp>
#include <lifering/cluster/member.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

namespace client_detail {
struct table;
class follower;
}  // namespace client_detail

/// What a client knows about a member of the ring.
struct table_member {
  std::string name;      ///< member::name.
  std::string address;   ///< member::address, the gossip address, such as "10.0.0.1:7946".
  std::string service;   ///< member::service, where requests go. May be empty.
  service_map services;  ///< member::services, further addresses by name.
};

/// The table of a ring_client, borrowed for a short time, as a ring_view borrows a member's ring.
///
/// All answers of one view come from the same table. Pointers to members are valid only while the
/// view exists, so keep it in a variable. Destroy it before its client. No function waits or
/// allocates.
class LIFERING_API table_view {
 public:
  /// A view can't be copied or moved. Its destructor releases the table.
  table_view(const table_view&) = delete;
  table_view& operator=(const table_view&) = delete;
  ~table_view() { hazard_->store(nullptr, std::memory_order_release); }

  /// Returns the owner of a key, in constant time. Returns null if the key is empty, if no member
  /// owns keys, or if the client has no table yet.
  const table_member* owner(std::string_view key) const noexcept LIFERING_LIFETIMEBOUND;

  /// Like owner(), but if several members share the key because it is hot, `request_number` selects
  /// one of them in turn. Pass a counter or a random number.
  const table_member* route(std::string_view key,
                            std::uint64_t request_number) const noexcept LIFERING_LIFETIMEBOUND;

  /// The members of the ring, sorted by name.
  std::span<const table_member> members() const noexcept LIFERING_LIFETIMEBOUND;

  /// The ring_table::fingerprint() of the member's ring, or 0 if the client has no table yet.
  std::uint64_t fingerprint() const noexcept;

 private:
  friend class ring_client;
  table_view(const client_detail::table* table, std::atomic<const void*>* hazard) noexcept
      : table_(table), hazard_(hazard) {}

  const client_detail::table* table_;
  std::atomic<const void*>* hazard_;
};

/// The settings of a ring_client. Only `members` is required.
struct LIFERING_API ring_client_options {
  /// The control addresses (`options::control`) of some members: `IP:PORT`, `HOST:PORT`,
  /// `srv:NAME`, or the path of a Unix socket, which contains a `/`. A name stands for all of its
  /// addresses. They are tried in this order, so shuffle the list to spread many clients.
  std::vector<std::string> members{};

  /// The members' `options::control_read_token`. It travels unencrypted. The table is not
  /// authenticated: whoever answers at these addresses decides where your requests go.
  std::string token{};

  /// The service whose named ring to follow. Empty: the ring by which the members place their keys.
  /// That is their `options::control_ring` if they have one, as `lifering-cache` does, and
  /// otherwise extension::default_ring(), which is the main ring unless they use `ownership`.
  std::string ring{};

  /// Only members with this `options::cluster` are believed, since an address may pass to another
  /// cluster. If it is empty, the client keeps the id of its first table for as long as it lives.
  /// Set it, so that the first table can't be that of a wrong cluster either.
  std::string cluster{};

  /// How often a member must confirm that the table is still current, 100 ms to 30 s. Changes
  /// arrive at once, whatever this value is.
  std::chrono::milliseconds heartbeat{5000};

  /// How long connecting or looking up a name may take, and how much later than `heartbeat` an
  /// answer may be complete, before the client turns to the next member. A slower lookup goes on in
  /// the background, and its result is used in a later turn. 100 ms to 10 minutes.
  std::chrono::milliseconds timeout{2000};

  /// Called on the client's thread with each new table, after ring() has begun to return it. It
  /// delays the next table while it runs. It must not throw, nor destroy the client.
  std::function<void(const table_view&)> on_change{};

  /// Returns the first invalid setting, with a message that says what would be right.
  std::optional<problem> validate() const;
};

/// Follows the ring of a cluster on a thread of its own, "lifering-client". Threads called
/// "lifering-dns" look up names, as they do for a cluster object. They block signals, except that
/// `on_change` runs with the signal mask of the thread that made the client. Every function may be
/// called from any thread. A child made by fork() may only call ring() and destroy the object.
class LIFERING_API ring_client {
 public:
  /// Starts to follow the ring, and returns at once. Throws std::system_error if
  /// `options.validate()` finds a problem.
  explicit ring_client(ring_client_options options);

  /// Ends the threads, without waiting for any member or name server, and fails the calls that wait
  /// with errc::stopped. All views must have been destroyed.
  ~ring_client();

  ring_client(const ring_client&) = delete;
  ring_client& operator=(const ring_client&) = delete;

  /// The current table. Takes a few nanoseconds and no lock. It allocates only as
  /// hash_ring::view() does, mainly for the first view of a thread.
  table_view ring() const noexcept;

  /// Waits until the client has its first table. After the timeout it returns last_error(), or
  /// timed_out if no attempt has ended yet. The client keeps trying in either case.
  result<> wait_for_table(std::chrono::milliseconds timeout) const;
  /// The same with a callback, as <lifering/callback.hpp> describes, except that it must not throw.
  /// If it has to wait, the client starts the threads "lifering-wait" and "lifering-calls".
  pending_call wait_for_table(std::chrono::milliseconds timeout, callback<result<>> done) const;

  /// The time since a member last sent or confirmed the table. While all is well it stays below
  /// about `heartbeat`. It is milliseconds::max() until the first table has come. Takes no lock.
  std::chrono::milliseconds age() const noexcept;

  /// Why the latest attempt failed, with the member's address in the message. It is no error if a
  /// member has sent or confirmed the table since. The codes are:
  ///   - unreachable, timed_out: the member could not be reached, or did not answer in time;
  ///   - busy: it has too many clients, or does not trust its own ring at the moment;
  ///   - invalid_option: it refused our token, cluster or ring, or its placement has no table;
  ///   - not_a_member: the answer was malformed or truncated.
  result<> last_error() const;

 private:
  std::unique_ptr<client_detail::follower> follower_;
};

}  // namespace lifering
