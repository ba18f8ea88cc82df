// Internal, and not installed. What a member tells a *component*, such as the cache, and what that
// reports. host.hpp connects the two.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/member.hpp>
#include <lifering/cluster/metrics.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "internal/diagnostics.hpp"

namespace lifering {

namespace net {
class lent_stream;
}  // namespace net

/// The result of a component's own health check, from best to worst.
enum class component_health : std::uint8_t { good, unknown, bad };

/// The condition of a component that keeps data on this member, such as a cache_node.
struct component_report {
  /// Whether the component can serve requests.
  bool available = true;

  /// The member's phase for which the component has finished moving its data. For example,
  /// `draining` means that all data has been handed off. Empty while data is still moving.
  std::optional<member_phase> settled_in{};

  /// The members for which a move of data is waiting.
  member_names waiting_for{};

  /// A few words for `lifering status`, such as "12 active keys, 3 shards moving".
  std::string summary{};

  /// Set to an error if the component has given up the handoff of some of its data.
  /// cluster::leave() returns that error, and so does await_agreement() during a drain.
  result<> handoff_result{};

  /// The component works in a reduced way, as `summary` explains. That makes the member unhealthy,
  /// but delays neither readiness nor a drain.
  bool degraded = false;

  /// `summary` describes a problem that needs attention, such as too few members for the cache's
  /// replicas. The member stays healthy, so that a rollout can deliver the fix.
  bool warning = false;

  /// Moving keys now would leave them unserved for a long time, as when the lease store is slow.
  /// This member's balancer pauses meanwhile.
  bool moves_are_slow = false;

  /// The component leaves this member's keys to other members, as after repeated crashes. The
  /// member then looks idle, but its balancer must accept no tenants.
  bool declines_keys = false;

  /// The component would be full if it had to take its share of another member's keys.
  bool lacks_room = false;

  /// The keys that should have a backup, and will get none soon.
  std::size_t unprotected_keys = 0;

  /// When the component has last lost state, or may have.
  std::optional<std::chrono::steady_clock::time_point> lost_at{};
};

/// One key that a component holds on this member, as `lifering held` shows it.
struct held_key {
  std::string key;                  ///< The key.
  std::string stage;                ///< One word, such as "acquiring", "active" or "releasing".
  std::chrono::milliseconds age{};  ///< The time since one of its handlers began or ended.
  std::size_t guards = 0;           ///< How many requests are working on the key.
  bool is_stuck = false;            ///< One of its handlers is running past its deadline.
};

/// The keys that one component holds on this member; see component::list_keys().
struct held_keys {
  std::string service;           ///< The component's name.
  std::size_t total = 0;         ///< How many keys it holds.
  std::vector<held_key> keys{};  ///< Some of them. Those that need attention come first.
};

LIFERING_API std::string to_string(const component_report& report);

/// The base class of a component; see `host`. Its functions are called under no lock,
/// on any thread, also concurrently.
class LIFERING_API component {
 public:
  virtual ~component() = default;

  /// Called whenever the member's phase changes to `serving`, before it becomes ready. Must not
  /// block or throw.
  virtual void on_serve() {}

  /// Called when the result of host::view() has become outdated, and not again until the next
  /// view(). Changes of member_diagnostics::unreplaced() and reason_to_distrust_ring() count too.
  /// It never waits for the application's listeners. Must not block or throw.
  virtual void on_view_change() {}

  /// Called once a second, even if the component's own threads hang. Must not block or throw.
  virtual void on_tick() {}

  /// Called when the member begins to leave. The member waits up to `timeout` for the component to
  /// hand off its data, and still accepts an host::report() made at that deadline. Called
  /// again only if a later leave() shortens the wait. Must not block or throw.
  virtual void on_leave(std::chrono::milliseconds /*timeout*/) {}

  /// Called when an operator uncordons the member. Must not block or throw.
  virtual void on_uncordon() {}

  /// Called once, when the member has left or stopped. Must not block or throw.
  virtual void on_end() {}

  /// Called by cluster::run() after the member has ended. Waits for the component's last response.
  virtual void finish_requests() {}

  /// Whether this query changes the state of the member that receives it. Without encryption such a
  /// query travels only over TCP, because datagrams can be forged. Called on both sides, on the
  /// protocol's thread.
  virtual bool changes_member(std::string_view /*topic*/, std::string_view /*payload*/) const {
    return false;
  }

  /// Called when a peer has been declared failed and is no longer in the rings, and with this
  /// member's own name when its peers may have taken its keys. Unlike an event, this never waits
  /// for the application's listeners. Must not block or throw.
  virtual void on_failure(std::string_view /*name*/) {}

  /// Called on the protocol's thread when a peer has dialed with this tag; see host::dial().
  /// Returns whether the component takes the stream. Must not block or throw.
  virtual bool on_stream(std::uint64_t /*tag*/,
                         const std::shared_ptr<net::lent_stream>& /*accepted*/) {
    return false;
  }

  /// Appends the component's metrics, for monitor::stats().
  virtual void add_metrics(std::vector<metric>& /*all*/) {}

  /// Lists at most `limit` of the component's keys, if it holds keys.
  virtual std::optional<held_keys> list_keys(std::size_t /*limit*/) { return std::nullopt; }
};

}  // namespace lifering
