// Placements: the rules that assign keys to nodes, and their parameters.
//
// Every placement hashes a key to a 32-bit token, and divides the circle of all 2^32 tokens among
// the nodes. The result depends only on the names, weights, zones and claims of the nodes. It does
// not depend on the order in which they joined, on earlier nodes, or on the machine.
//
// Processes that are to agree on owners must use the same placement with the same parameters.
// placement_options::id() tells whether they do.
#pragma once

#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

struct ring_node;

namespace ring_detail {
class foreign_rule;
}  // namespace ring_detail

/// The available placements. If you have no other system to agree with, choose `slots`.
/// examples/guide/measurements.md says how even and how fast each is.
///
/// In `classic`, `mixed` and `slots`, nodes own shares in proportion to their weights. Adding a
/// node, removing it or changing its weight moves keys only to that node or away from it. These
/// three use no floating point.
enum class placement_kind : std::uint8_t {
  /// The usual consistent-hash ring (Karger et al. 1997). Each node has `vnodes` points on the
  /// circle, at the CRC-32 of the labels "name#0", "name#1", and so on. A key's token is its
  /// CRC-32, and the key belongs to the node of the first point at or after that token.
  ///
  /// Choose it to agree with other programs, and then give the nodes exactly the names that those
  /// programs use, often `ip:port`. Its shares are uneven, because CRC-32 maps similar texts to
  /// related values. Short, similar keys such as partition numbers also fall close together. On
  /// average, 64 such keys leave 5 of 16 nodes without any key, compared with 0.3 under `slots`.
  classic,

  /// Like `classic`, but mix32() is applied to the hash of every label and of every key. The points
  /// are then spread as if they were random, which makes the shares more even.
  mixed,

  /// Weighted rendezvous hashing over a fixed number of slots, with the winners kept in a table.
  /// This is the default of a cluster and of a hash_ring. Its shares are the most even, and a
  /// lookup is one hash and one table read. It works as follows:
  ///
  ///   1. The circle is cut into 2^`segments` equal slots, called segments. A key's token is
  ///      `mix32(crc32(key))`, and the top `segments` bits of the token are its segment's number.
  ///   2. Every node shuffles the segments into a pseudo-random order that depends only on the
  ///      node's name. A segment's position in that order, scaled to the range from 0 to 1, is the
  ///      node's draw `u` for the segment.
  ///   3. The node's score for the segment is `-log2(1 - u) / weight`. The node with the lowest
  ///      score owns the segment, and the next lowest scores give the replicas. Equal scores are
  ///      decided by the lower draw, and then by the smaller name.
  ///
  /// A node's scores don't depend on the other nodes. So a new node takes only the segments for
  /// which it has the lowest score, and each segment of a removed node goes to the runner-up.
  ///
  /// The shuffle and the logarithm use integer arithmetic, which lib/ring/score.hpp in the source
  /// defines bit for bit. If a program in another language must compute the same owners, `mixed` is
  /// much easier to reproduce.
  slots,

  /// The placement of another system, so that both name the same owners: nginx, HAProxy, ketama,
  /// Envoy, Redis Cluster or Kafka. <lifering/compat.hpp> makes these placements, and says which of
  /// the guarantees above they lack.
  foreign,
};

/// "classic", "mixed", "slots" or "foreign".
LIFERING_API std::string_view to_string(placement_kind kind) noexcept;

/// Reads "classic", "mixed" or "slots". Returns nothing for any other word.
LIFERING_API std::optional<placement_kind> parse_placement(std::string_view word) noexcept;

/// A custom hash function. It is called from every thread that looks up a key. It must always give
/// the same result for the same bytes, and must not throw.
using hash_function = std::uint32_t (*)(std::string_view bytes);

/// Another system's placement with its parameters, as made by <lifering/compat.hpp>. It is
/// immutable and cheap to copy, and copies may be used from any thread.
class LIFERING_API foreign_placement {
 public:
  foreign_placement() = default;  ///< No foreign placement.
  /// Internal. The functions of <lifering/compat.hpp> call it.
  explicit foreign_placement(std::shared_ptr<const ring_detail::foreign_rule> rule) noexcept
      : rule_(std::move(rule)) {}

  /// Whether this object holds a placement.
  explicit operator bool() const noexcept { return rule_ != nullptr; }

  /// The system's name and those parameters that differ from their defaults, such as
  /// "haproxy:hash=crc32". `compat::parse` reads this text back. It is empty if there is no foreign
  /// placement.
  std::string_view text() const noexcept;

  /// Internal.
  const ring_detail::foreign_rule* rule() const noexcept { return rule_.get(); }

  friend bool operator==(const foreign_placement& a, const foreign_placement& b) noexcept {
    return a.text() == b.text();
  }

 private:
  std::shared_ptr<const ring_detail::foreign_rule> rule_;
};

/// A placement with its parameters. Start from classic(), mixed() or slots() below, and change the
/// fields that you need. Fields that belong to another kind of placement must keep their defaults,
/// because validate() refuses a setting that would have no effect.
///
/// A default-constructed object is the same as slots(), so `{.segments = 12}` is a valid placement.
struct LIFERING_API placement_options {
  placement_kind kind = placement_kind::slots;  ///< The algorithm.

  /// For `classic` and `mixed`: the number of points (virtual nodes) of a node of weight 1, up to
  /// 65536. 0 means 150. Other nodes have points in proportion to their weights, and at least one.
  /// A point takes 4 bytes. With `mixed`, four times as many points halve the unevenness of the
  /// shares; `classic` gains little from more points.
  std::uint32_t vnodes = 0;

  /// For `classic` and `mixed`: the text that is hashed for each point of a node, at most 255
  /// bytes. {node} is replaced by the node's name, and {i} by the point's decimal number, counted
  /// from 0. Each of the two must occur exactly once.
  ///
  /// Other programs use `{node}-{i}` or, like groupcache, `{i}{node}`. The latter is ambiguous:
  /// point 1 of "12.0.0.1:80" and point 11 of "2.0.0.1:80" have the same label. Where two points
  /// coincide, the node with the smaller name gets the keys.
  std::string label = "{node}#{i}";

  /// For `slots`: the base-2 logarithm of the number of segments, 1 to 22. A segment takes 2
  /// bytes, or 4 with more than 65,535 nodes. More segments make the shares more even and changes
  /// of the ring slower. Allow about 250 segments for each node of the largest cluster that you
  /// expect; the default suits up to 1000 nodes. Choose the value once, because changing it moves
  /// almost all keys.
  std::uint32_t segments = 18;

  /// A custom hash that replaces CRC-32 for keys, and for the labels of `classic` and `mixed`. Null
  /// means CRC-32.
  hash_function hash = nullptr;

  /// Identifies the custom hash to peers, which can't compare the function itself. With a custom
  /// hash, pick any random number other than 0 and keep it. Without one, it must be 0.
  std::uint64_t hash_id = 0;

  /// For `foreign`: the other system's placement, made by <lifering/compat.hpp>.
  foreign_placement foreign{};

  static placement_options classic();  ///< With 150 points for each node.
  static placement_options mixed();    ///< With 150 points for each node.
  static placement_options slots();    ///< With 2^18 segments.

  /// With 2^`bits` segments, where `bits` is 1 to 22. Below 10 the shares are very uneven, which
  /// suits only a service with a small, fixed number of shards.
  static placement_options slots(std::uint32_t bits);

  /// Returns the first invalid parameter, with a message that names its value and the valid values.
  /// Returns nothing if all are valid.
  std::optional<problem> validate() const;

  /// Like validate(), and also checks whether these nodes suit the placement. They don't if they
  /// need more than 67,108,864 points (256 MB), or if the other system of a foreign placement would
  /// refuse one of their names or weights.
  ///
  /// A ring itself refuses only too many points. It accepts such names and weights in the way that
  /// <lifering/compat.hpp> describes, because a cluster can't choose its members.
  std::optional<problem> validate(std::span<const ring_node> nodes) const;

  /// Returns a message for everything that is valid but probably unintended with these nodes, such
  /// as two nodes with a common label, or a node that gets no keys. With `slots` this can take as
  /// long as building the ring.
  std::vector<std::string> warnings(std::span<const ring_node> nodes) const;

  /// "classic", "mixed" or "slots", or foreign_placement::text() for a foreign placement.
  std::string text() const;

  /// A 64-bit hash of the kind and of every parameter that affects owners. It is part of the ring's
  /// fingerprint, and the members of a cluster send it in every packet to detect a mismatch.
  std::uint64_t id() const noexcept;

  friend bool operator==(const placement_options&, const placement_options&) = default;
};

/// The same as text().
LIFERING_API std::string to_string(const placement_options& placement);
LIFERING_API std::string_view to_string(const foreign_placement& placement) noexcept;

}  // namespace lifering
