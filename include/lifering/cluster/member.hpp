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

/// A member's state in SWIM. Alive and suspect members are *present*. Failed and left members are
/// kept as tombstones for a while, so that a delayed update can't bring them back.
enum class member_state : std::uint8_t {
  alive,    ///< It answers probes, directly or through another member.
  suspect,  ///< It has missed probes, but may still prove to be alive. It keeps its keys.
  failed,   ///< It was declared dead. It comes back by itself if it was only slow or cut off.
  left,     ///< It has called leave(). Only a restart or a new join() brings it back.
};

/// Whether a present member takes keys. The member decides that itself, and gossip spreads it.
enum class member_phase : std::uint8_t {
  serving,   ///< It owns its share of the keys.
  joining,   ///< It is warming up, and owns no keys until it calls serve().
  draining,  ///< It has given its keys away, for example before it leaves, but still answers.
};

/// Whether the other members count this process as one of them.
enum class connectivity : std::uint8_t {
  alone,     ///< We have no peers, because we have not joined yet or all others are gone.
  joined,    ///< The peers that answer us count us as a member. This is the normal state.
  refused,   ///< Peers answer, but don't admit us. We use their ring, in which we own no keys.
  isolated,  ///< We know two or more peers, and none of them answers.
};

LIFERING_API std::string_view to_string(connectivity value) noexcept;
LIFERING_API std::string_view to_string(member_state state) noexcept;
LIFERING_API std::string_view to_string(member_phase phase) noexcept;

/// Service addresses by name, such as {"http", "10.0.0.1:8080"}. A name has 1 to 255 bytes, and an
/// address up to 255. All names and addresses, plus 2 bytes for each pair, may have 512 bytes.
using service_map = std::map<std::string, std::string, std::less<>>;

/// What is known about one member at one moment. It is a copy, which later changes don't affect.
struct member {
  /// Unique in the cluster, and the same after a restart. 1 to 255 bytes. The ring hashes the name
  /// and not the address, so a member that restarts at another address gets its keys back.
  std::string name;

  /// Orders the instances of this name; a greater epoch replaces a smaller one, and only that order
  /// has a meaning. Every start of a process begins a new instance. A running process begins one
  /// too, and so raises its epoch, in three cases:
  ///   - it meets members that remember a greater epoch of its name, usually at its first join;
  ///   - it joins again after leave();
  ///   - it returns after it was given up with monitor::forget().
  /// So an equal epoch proves that a process has not restarted, but a greater one doesn't prove
  /// that it has. Don't keep your own epoch from before the join.
  std::uint64_t epoch = 0;

  /// SWIM's incarnation number, which tells newer gossip about this member from older. Only the
  /// member itself raises it, when it refutes a suspicion or changes one of the fields below.
  std::uint64_t incarnation = 0;

  member_state state = member_state::alive;    ///< Whether it is alive, suspected or gone.
  member_phase phase = member_phase::serving;  ///< Whether it takes keys.

  /// The member's gossip address (UDP and TCP on one port).
  endpoint address;

  /// The member's share of the keys, relative to the weights of the others. A member of weight 0
  /// is an observer: it knows the ring and can route requests, but owns no keys.
  lifering::weight weight{};

  /// Where other members send your service's requests, such as "10.0.0.1:8080". lifering only
  /// passes this text on, so it may have any form. Up to 255 bytes, or empty.
  std::string service;

  /// Further addresses by name, for the member's roles and for libraries beside the application.
  /// An entry also puts the member into the named ring of that service; see cluster::ring().
  service_map services{};

  /// The rack or availability zone of the member. owners() prefers members of different zones for
  /// the replicas of a key. Up to 64 bytes, or empty.
  std::string zone;

  /// Up to 512 bytes that the application chooses. To share more, put a version number here and let
  /// other members ask for the rest with a query.
  std::string metadata;

  /// The member's pins and claims; see <lifering/ring/claims.hpp>. Only the entry of the main ring
  /// says whether the member is `dedicated`, and that applies to all rings.
  claim_map claims{};

  /// The version of lifering that the member runs, such as "0.1.0"; up to 32 bytes. It is there for
  /// operators, and the library decides nothing by it. Your own version belongs into `metadata`.
  std::string version{};

  /// The claims with which the member takes part in a named ring, or in the main ring.
  LIFERING_API ring_claims claims_on(std::string_view ring = {}) const;

  /// Whether the member is alive or suspected, and not failed or left.
  bool present() const noexcept {
    return state == member_state::alive || state == member_state::suspect;
  }

  /// Whether the member takes keys on a named ring, or on the main ring, while it is present: it is
  /// serving, has a weight, and offers that service.
  bool takes_keys(std::string_view ring = {}) const noexcept {
    return phase == member_phase::serving && !weight.owns_nothing() &&
           (ring.empty() || services.contains(ring));
  }

  friend bool operator==(const member&, const member&) = default;
};

/// A member that is borrowed from a cluster object, or none: what cluster::owner() returns. Use it
/// like a `const std::optional<member>`. The member doesn't change while you hold the view.
///
/// A view is meant to be held while one request is handled. It can be moved, also to another
/// thread, and may outlive the cluster object. It keeps the whole ring from which it came in
/// memory, so store a copy of the member instead of storing views.
class member_view {
 public:
  /// A view of no member.
  member_view() noexcept = default;
  /// Takes over from `other`, which then has no member.
  member_view(member_view&& other) noexcept
      : member_(std::exchange(other.member_, nullptr)),
        hazard_(std::exchange(other.hazard_, nullptr)) {}
  /// Releases our member, and takes over from `other`.
  member_view& operator=(member_view other) noexcept {
    std::swap(member_, other.member_);
    std::swap(hazard_, other.hazard_);
    return *this;
  }
  ~member_view() {
    if (hazard_ != nullptr) hazard_->store(nullptr, std::memory_order_release);  // As a ring_view.
  }

  /// Whether there is a member.
  explicit operator bool() const noexcept { return member_ != nullptr; }
  bool has_value() const noexcept { return member_ != nullptr; }

  /// The member, of which there must be one. It is valid while this view lives.
  const member& operator*() const noexcept LIFERING_LIFETIMEBOUND { return *member_; }
  const member* operator->() const noexcept LIFERING_LIFETIMEBOUND { return member_; }

  /// The member. Throws std::bad_optional_access if there is none.
  const member& value() const LIFERING_LIFETIMEBOUND {
    // The standard library throws for us, so that this header compiles with -fno-exceptions too.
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
  std::atomic<const void*>* hazard_ = nullptr;
};

/// All present members at one moment, sorted by the unsigned bytes of their names. The list never
/// changes. Copies share it, so copying is cheap, and any number of threads may read it.
class LIFERING_API member_list {
 public:
  /// The types that a standard container has.
  using value_type = member;
  using iterator = std::vector<member>::const_iterator;

  /// An empty list.
  member_list();
  /// `members` must be sorted by name. Otherwise an assertion ends the process.
  explicit member_list(std::vector<member> members);

  /// Access as in a constant std::vector. Each call takes constant time.
  iterator begin() const noexcept { return members_->begin(); }
  iterator end() const noexcept { return members_->end(); }
  std::size_t size() const noexcept { return members_->size(); }
  bool empty() const noexcept { return members_->empty(); }
  const member& operator[](std::size_t index) const noexcept { return (*members_)[index]; }

  /// The member with that name, or null. The pointer is valid for as long as this list lives, so
  /// keep the list in a variable. Takes logarithmic time.
  const member* find(std::string_view name) const noexcept LIFERING_LIFETIMEBOUND;

 private:
  std::shared_ptr<const std::vector<member>> members_;  ///< Never null.
};

LIFERING_API std::string to_string(const member& subject);
LIFERING_API std::string to_string(const member_list& members);
LIFERING_API std::string to_string(const std::optional<member>& subject);  ///< Or "none".
LIFERING_API std::string to_string(const member_view& subject);            ///< As owner() returns.
LIFERING_API std::string to_string(const std::vector<member>& members);    ///< As owners() returns.

}  // namespace lifering
