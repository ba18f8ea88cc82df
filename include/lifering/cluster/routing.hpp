// Deciding where keys go in a running cluster: pins, dedicated members and service rings.
//
//     lifering::routing routing(cluster);
//     routing.pin("big-tenant", "app-7").or_throw();  // app-7 now owns this key,
//     routing.dedicate("app-7").or_throw();           // and only the segments of its pinned keys.
//
//     lifering::routing history(cluster, "history");  // The members that offer this service.
//     history.on_change([](const lifering::ring_event& change) { std::cout << change << '\n'; });
//
// <lifering/ring/claims.hpp> has the rules for pins, and cluster::ring() describes service rings.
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
  std::string key;     ///< The pinned key.
  std::string member;  ///< The member to which it is pinned.
  /// The slice of the ring that contains the key. It is pinned as a whole.
  std::uint32_t segment = 0;

  /// The key's current owner, if any. It differs from `member` while that member takes no keys, or
  /// if a conflicting pin in the same segment has priority.
  std::string owner;
};

/// A description for logs.
LIFERING_API std::string to_string(const pin_status& pin);

/// One ring of a cluster object, which must outlive this cheap reference. It follows the rules of
/// `cluster` for threads and errors.
///
/// pin(), unpin() and dedicate() work from any member, apply to all rings and components, and wait
/// until this member's ring shows the change. They can fail with unknown_member; invalid_placement
/// unless the placement is `slots`; or timed_out, after which the change may still take effect.
class LIFERING_API routing {
 public:
  /// Refers to that service ring, or to the cluster ring if `service` is empty.
  explicit routing(cluster& member, std::string service = {}) noexcept
      : cluster_(&member), service_(std::move(service)) {}

  // Reading.

  /// The current ring. Unlike cluster::ring(service), this doesn't count against the limit of 64
  /// service rings, so the service's name may come from an untrusted request. It may take a lock
  /// and build the ring.
  ring_snapshot snapshot() const;

  /// Registers a listener for the changes of this ring, and of its tokens; see ring_event. Like
  /// cluster::ring(service), it may throw too_many_rings.
  listener on_change(std::function<void(const ring_event&)> function) const;
  listener on_change(detail::move_only auto function) const {
    return on_change(detail::shared_function(std::move(function)));
  }

  /// The pins of all present members, sorted by key and member, with their owners on this ring.
  std::vector<pin_status> pins() const;

  // Pins.

  /// Makes a member the owner of a key, and of the other keys in its segment, while that member
  /// takes keys. This replaces an earlier pin of the key. The pin is lost when that member's
  /// process exits, unless it sets `options::pins_file`.
  ///
  /// Errors: pin_conflict if another key of the segment is pinned elsewhere, or a concurrent change
  /// wins; too_many_claims; empty_key; invalid_claim if the key is too long.
  result<> pin(std::string_view key, std::string_view member,
               std::chrono::milliseconds timeout = default_timeout) const;
  pending_call pin(std::string_view key, std::string_view member, callback<result<>> done) const;
  pending_call pin(std::string_view key, std::string_view member, std::chrono::milliseconds timeout,
                   callback<result<>> done) const;

  /// Removes a key's pin, if it has one. Only the member to which the key is pinned stores the pin,
  /// so call this while that member is running. Errors: unreachable if that member has failed.
  result<> unpin(std::string_view key, std::chrono::milliseconds timeout = default_timeout) const;
  pending_call unpin(std::string_view key, callback<result<>> done) const;
  pending_call unpin(std::string_view key, std::chrono::milliseconds timeout,
                     callback<result<>> done) const;

  /// Sets whether a member owns only the keys that are pinned to it.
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
