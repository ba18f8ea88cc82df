// Deciding where keys go in a running cluster: pins, dedicated members, and named rings.
//
//     lifering::routing routing(cluster);
//     routing.pin("big-tenant", "app-7").or_throw();  // app-7 now owns this key,
//     routing.dedicate("app-7").or_throw();           // and no key that is not pinned to it.
//
//     lifering::routing history(cluster, "history");  // The members that offer this service.
//     if (const auto owner = history.owner(key)) send_to(owner->services.at("history"));
//
// <lifering/ring/claims.hpp> has the rules for pins, and cluster::ring() describes named rings.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/ring/claims.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering {

/// One pin, as routing::pins() lists it.
struct pin_status {
  std::string key;            ///< The pinned key.
  std::string member;         ///< The member to which it is pinned.
  std::uint32_t segment = 0;  ///< The key's segment, all of whose keys move with it.

  /// The member that owns the key now, or empty if none does. It differs from `member` while that
  /// is not serving or has the weight 0, and if another member's pin of the same segment wins.
  std::string owner;
};

/// A short description for logs and test reports.
LIFERING_API std::string to_string(const pin_status& pin);

/// One ring of a cluster object: the main ring, or the named ring of a service. It is only a
/// reference to that object, which must outlive it. The rules of `cluster` for threads, listeners
/// and errors apply here too.
///
/// A pin is stored in the record of the member to which the key is pinned, and nowhere else. So it
/// has no effect while that member is drained or failed. It ends with that member's process, unless
/// the member has `options::pins_file`. The latest pin of a key wins, and a member drops its own
/// pin as soon as it sees a later one in effect, also when it returns from a restart or a
/// partition.
///
/// pin(), unpin() and dedicate() may be called on any member. They ask the members concerned, and
/// wait until our own ring shows the change; cluster::agreed() then waits for all others. Their
/// errors, besides those listed: unknown_member; invalid_placement if the ring's placement is not
/// `slots`; timed_out, after which the change may still take effect.
class LIFERING_API routing {
 public:
  /// Refers to the named ring of that service, or to the main ring if `service` is empty.
  explicit routing(cluster& member, std::string service = {}) noexcept
      : cluster_(&member), service_(std::move(service)) {}

  // Reading.

  /// This ring as it is now. Unlike cluster::ring(service), this and the following functions don't
  /// count against the limit of named rings, so the name may come from a request.
  /// For a ring that is not kept, they take a lock, and some milliseconds after a change.
  ring_snapshot snapshot() const;

  /// As cluster::owner() and cluster::owners(), but on this ring, and both return copies.
  std::optional<member> owner(std::string_view key) const;
  std::vector<member> owners(std::string_view key, std::size_t n) const;

  /// Registers a function that is called for every later change of this ring. It is the only way to
  /// get the events of a named ring, since cluster::on_event() reports only the main ring. The
  /// member keeps the ring from then on, as after cluster::ring(service), so this may throw
  /// too_many_rings.
  listener on_change(std::function<void(const ring_event&)> function) const;

  /// The pins of all present members on this ring, sorted by key and member.
  std::vector<pin_status> pins() const;

  // Pins.

  /// Pins a key, and with it the key's segment, to a member. A key that is pinned elsewhere moves
  /// directly from there to the new member, as soon as that is serving and has a weight.
  ///
  /// Errors: pin_conflict if another key of the same segment is pinned to another member, or if
  /// somebody changes this key's pin at the same time and that change wins; too_many_claims if the
  /// member's record is full; unknown_member also if the member doesn't offer this ring's service;
  /// empty_key; invalid_claim if the key is too long.
  result<> pin(std::string_view key, std::string_view member,
               std::chrono::milliseconds timeout = default_timeout) const;
  pending_call pin(std::string_view key, std::string_view member, callback<result<>> done) const;
  pending_call pin(std::string_view key, std::string_view member, std::chrono::milliseconds timeout,
                   callback<result<>> done) const;

  /// Removes a key's pin, so that the key goes back to the member that the hash chooses. It is no
  /// error if the key is not pinned.
  ///
  /// Errors: unreachable if a failed member has a pin of the key, which would return with that
  /// member; the pins of all others are removed then. Members that have left are not considered.
  result<> unpin(std::string_view key, std::chrono::milliseconds timeout = default_timeout) const;
  pending_call unpin(std::string_view key, callback<result<>> done) const;
  pending_call unpin(std::string_view key, std::chrono::milliseconds timeout,
                     callback<result<>> done) const;

  /// Makes a member take only what is pinned to it, or ends that. It applies to all rings alike.
  result<> dedicate(std::string_view member, bool dedicated = true,
                    std::chrono::milliseconds timeout = default_timeout) const;
  pending_call dedicate(std::string_view member, bool dedicated, callback<result<>> done) const;
  pending_call dedicate(std::string_view member, bool dedicated, std::chrono::milliseconds timeout,
                        callback<result<>> done) const;

 private:
  cluster* cluster_;
  std::string service_;
};

}  // namespace lifering
