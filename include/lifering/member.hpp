// Members of a cluster as plain values, and immutable lists of them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/config.hpp>
#include <lifering/endpoint.hpp>
#include <lifering/weight.hpp>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// A member's state in SWIM. Alive and suspect members are *present*. Failed and left members are
/// kept as tombstones for a while, so that a delayed update can't bring them back.
enum class member_state : std::uint8_t {
  alive,    ///< Answers probes, directly or indirectly.
  suspect,  ///< Missed probes, and may still refute the suspicion. Keeps its keys.
  failed,   ///< Declared dead. Comes back by itself if it was only slow or cut off.
  left,     ///< Called leave(). Final for this instance.
};

/// Whether a present member wants keys. Gossiped with the member.
enum class member_phase : std::uint8_t {
  serving,   ///< Owns its share of the ring.
  joining,   ///< Present, but owns nothing until it calls ready().
  draining,  ///< Still answers, but gives its keys away.
};

/// Whether the other members count this process as one of them.
enum class connectivity : std::uint8_t {
  alone,     ///< No present member has admitted us: not yet, or all others are gone.
  joined,    ///< The members that answer count us as a member.
  refused,   ///< They answer, but do not admit us. We follow their ring, which lacks us.
  isolated,  ///< We know two or more peers and hear none of them.
};

LIFERING_API std::string_view to_string(connectivity value) noexcept;
LIFERING_API std::string_view to_string(member_state state) noexcept;
LIFERING_API std::string_view to_string(member_phase phase) noexcept;

/// Service addresses by name, such as {"http", "10.0.0.1:8080"}. A name has 1 to 255 bytes and an
/// address up to 255; all together have at most 512, counting 2 more for each pair.
using service_map = std::map<std::string, std::string, std::less<>>;

/// A member as a plain value; a copy that no later change touches.
struct member {
  /// Stable across restarts, unique in the cluster, 1 to 255 bytes. The ring hashes this and
  /// nothing else of the member, so a restart on another address moves no key.
  std::string name;

  /// Identifies the instance, that is, one run of a process under this name. A restart gets a
  /// greater epoch. Only the order of epochs has a meaning.
  std::uint64_t epoch = 0;

  /// Orders the updates about one instance. Only the member itself raises it, to refute a suspicion
  /// or to publish a change.
  std::uint64_t incarnation = 0;

  member_state state = member_state::alive;
  member_phase phase = member_phase::serving;

  /// The member's gossip address (UDP and TCP on one port).
  endpoint address;

  /// The member's share of the ring, relative to other weights. 0 owns nothing (an observer).
  lifering::weight weight{};

  /// The address of the application's own service, in any form of up to 255 bytes. May be empty.
  std::string service;

  /// Further addresses, so that libraries beside the application can each publish their own.
  service_map services{};

  /// Failure domain, up to 64 bytes; replicas spread over distinct zones first. May be empty.
  std::string zone;

  /// Up to 512 bytes that the application chooses. To share more, put a version number here and let
  /// other members ask for the rest with a query.
  std::string metadata;

  bool present() const noexcept {
    return state == member_state::alive || state == member_state::suspect;
  }

  friend bool operator==(const member&, const member&) = default;
};

/// All present members at one moment, sorted by name (unsigned bytes): an immutable snapshot that
/// no later change touches. A range of `const member&`. Cheap to copy; safe from any thread.
class LIFERING_API member_list {
 public:
  using value_type = member;
  using iterator = std::vector<member>::const_iterator;

  /// No members.
  member_list();
  /// `members` must be sorted by name (checked).
  explicit member_list(std::vector<member> members);

  iterator begin() const noexcept { return members_->begin(); }
  iterator end() const noexcept { return members_->end(); }
  std::size_t size() const noexcept { return members_->size(); }
  bool empty() const noexcept { return members_->empty(); }
  const member& operator[](std::size_t index) const noexcept { return (*members_)[index]; }

  /// The member of that name, or null. Lives as long as this list. Logarithmic.
  const member* find(std::string_view name) const noexcept LIFERING_LIFETIMEBOUND;

 private:
  std::shared_ptr<const std::vector<member>> members_;  ///< Never null.
};

}  // namespace lifering
