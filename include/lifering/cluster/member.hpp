// Members of a cluster as plain values, and immutable lists of them.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/ring/claims.hpp>
#include <lifering/ring/weight.hpp>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering {

namespace cluster_detail {
class published_ring;
}  // namespace cluster_detail

/// A member's state in SWIM. Alive and suspect members are *present*. The others are remembered as
/// tombstones for a while.
enum class member_state : std::uint8_t {
  alive,    ///< It responds to probes, directly or through another member.
  suspect,  ///< It has missed probes, but may still prove to be alive. It keeps its keys.
  failed,  ///< It was declared failed. It rejoins automatically if it was only slow or partitioned.
  left,    ///< It has left gracefully, or was forced to leave by monitor::force_leave().
};

/// Whether a member takes keys. Each member sets its own phase.
enum class member_phase : std::uint8_t {
  serving,   ///< It owns its share of the keys.
  joining,   ///< It is starting, and owns no keys yet.
  draining,  ///< It has released its keys, for example before it leaves, but still responds.
};

/// Whether the other members count this process as one of them.
enum class connectivity : std::uint8_t {
  alone,     ///< This member has not joined yet, or all its peers are gone.
  joined,    ///< The responding peers accept this member. This is the normal state.
  rejected,  ///< Peers don't admit this member, or its name is in use, so it owns no keys.
  isolated,  ///< This member knows two or more peers, and none responds.
};

LIFERING_API std::string_view to_string(connectivity value) noexcept;
LIFERING_API std::string_view to_string(member_state state) noexcept;
LIFERING_API std::string_view to_string(member_phase phase) noexcept;

/// Named services and their addresses, such as {"http", "10.0.0.1:8080"}. A name has 1 to 255
/// bytes, and an address up to 255. All together may take 750 bytes, counting 2 extra for each
/// pair.
using service_map = std::map<std::string, std::string, std::less<>>;

/// A copy of what is known about one member.
struct member {
  /// Unique in the cluster, 1 to 255 bytes. The ring hashes the name, so a member that restarts at
  /// another address gets its keys back.
  std::string name;

  /// Identifies one run of the member's process: after a restart, the epoch is greater. An equal
  /// epoch proves that the process has not restarted. The epoch can also increase without a
  /// restart, for example after a name conflict.
  std::uint64_t epoch = 0;

  /// SWIM's incarnation number, which peers use to order updates about the member. The member
  /// increments it when it changes a field below, or refutes a suspicion that it has failed.
  std::uint64_t incarnation = 0;

  member_state state = member_state::alive;    ///< Whether it is alive, suspected or gone.
  member_phase phase = member_phase::serving;  ///< Whether it takes keys.

  /// The member's gossip address (UDP and TCP on one port).
  endpoint address;

  /// The member's relative share of the keys. With weight 0 it is an *observer*, which can route
  /// requests but owns no keys.
  lifering::weight weight{};

  /// The service address, to which peers send your application's requests. Any text of up to 255
  /// bytes, such as "10.0.0.1:8080". If the member has published "0.0.0.0:PORT" or "[::]:PORT",
  /// the IP address of `address` replaces the wildcard, here and in `services`.
  std::string service;

  /// Further addresses by name. Each entry puts the member into that name's service ring; see
  /// cluster::ring(). An entry that a component adds, such as "cache", is internal.
  service_map services{};

  /// The member's rack or availability zone, up to 64 bytes. owners() spreads replicas over zones.
  std::string zone;

  /// Up to 512 bytes that the application chooses.
  std::string metadata;

  /// The keys that are assigned to this member manually (pins) or by the balancer (claims).
  /// They apply to the cluster ring, and to the rings of all its services.
  ring_claims claims{};

  /// The member's build of lifering, such as "0.1.0+5f3a9c1e": the release, and a checksum of
  /// lifering's sources. Only for operators.
  std::string version{};

  /// Whether it drains because it has lost its `options::quorum`. Only for operators.
  bool below_quorum = false;

  /// Whether the member is alive or suspected.
  bool present() const noexcept {
    return state == member_state::alive || state == member_state::suspect;
  }

  /// Whether the member takes keys on a service ring, by default on the cluster ring: it is
  /// serving, has a weight, and offers that service.
  bool takes_keys(std::string_view ring = {}) const noexcept {
    return phase == member_phase::serving && !weight.owns_nothing() &&
           (ring.empty() || services.contains(ring));
  }

  friend bool operator==(const member&, const member&) = default;
};

/// The result of cluster::owner(). Use it like a `const std::optional<member>`. It may move to
/// another thread and outlive the cluster object. It keeps a whole ring in memory, so hold it for
/// one request, and copy the member to keep it.
class member_view {
 public:
  /// A view of no member.
  member_view() noexcept = default;
  /// Takes over from `other`, which then has no member.
  member_view(member_view&& other) noexcept
      : member_(std::exchange(other.member_, nullptr)),
        hazard_(std::exchange(other.hazard_, nullptr)) {}
  /// Takes over the member that `other` refers to.
  member_view& operator=(member_view other) noexcept {
    std::swap(member_, other.member_);
    std::swap(hazard_, other.hazard_);
    return *this;
  }
  ~member_view() {
    // Clears the hazard pointer that protects the ring, as ring_view does.
    if (hazard_ != nullptr) hazard_->store(nullptr, std::memory_order_release);
  }

  /// Whether there is a member.
  explicit operator bool() const noexcept { return member_ != nullptr; }
  bool has_value() const noexcept { return member_ != nullptr; }

  /// The member, which is valid while this view lives. All three functions throw
  /// std::bad_optional_access if there is none, as is normal during a start.
  const member& operator*() const LIFERING_LIFETIMEBOUND { return value(); }
  const member* operator->() const LIFERING_LIFETIMEBOUND { return &value(); }
  const member& value() const LIFERING_LIFETIMEBOUND {
    // Lets the standard library throw the exception, so that this header compiles with
    // -fno-exceptions too.
    if (member_ == nullptr) static_cast<void>(std::optional<int>().value());
    return *member_;
  }

  /// A copy that you can keep.
  operator std::optional<member>() const {  // NOLINT: implicit on purpose.
    return member_ != nullptr ? std::optional(*member_) : std::nullopt;
  }

 private:
  friend class cluster_detail::published_ring;
  explicit member_view(std::atomic<const void*>* hazard) noexcept : hazard_(hazard) {}

  const member* member_ = nullptr;
  std::atomic<const void*>* hazard_ = nullptr;  ///< The hazard pointer that keeps `*member_` alive.
};

/// An immutable list of members, sorted bytewise by name. It is cheap to copy, and any thread may
/// read it.
class LIFERING_API member_list {
 public:
  /// The types that a standard container has.
  using value_type = member;
  using iterator = std::vector<member>::const_iterator;

  /// An empty list.
  member_list();
  /// Aborts unless `members` is sorted by name.
  explicit member_list(std::vector<member> members);

  /// Access as in a constant std::vector. Each call takes constant time.
  iterator begin() const noexcept { return members_->begin(); }
  iterator end() const noexcept { return members_->end(); }
  std::size_t size() const noexcept { return members_->size(); }
  bool empty() const noexcept { return members_->empty(); }
  const member& operator[](std::size_t index) const noexcept { return (*members_)[index]; }

  /// The member with that name, or null. The pointer is valid while this list lives. Takes
  /// logarithmic time.
  const member* find(std::string_view name) const noexcept LIFERING_LIFETIMEBOUND;

 private:
  std::shared_ptr<const std::vector<member>> members_;  ///< Never null.
};

LIFERING_API std::string to_string(const member& subject);
LIFERING_API std::string to_string(const member_list& members);
LIFERING_API std::string to_string(const std::optional<member>& subject);  ///< "none" if empty.
LIFERING_API std::string to_string(const member_view& subject);            ///< "none" if empty.
LIFERING_API std::string to_string(const std::vector<member>& members);

}  // namespace lifering
