// The interface between the ring and lifering::compat, which implements it once for each of the
// other systems (nginx, HAProxy, and so on).
//
// An implementation turns a set of nodes into points on the circle of 2^32 hashes, and computes the
// hashes of keys. A key belongs to the first point at or after its hash. Systems that work
// differently are translated into this form:
//   - A table of slots gets one point at the end of each run of slots that have the same owner.
//   - Where a key goes to the nearer of two points, a point is added halfway between them.
//   - 64-bit points are mapped to distinct 32-bit points in the same order.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ring/point.hpp"

namespace lifering::ring_detail {

/// Hashes keys as the other system does, for one set of nodes. It is immutable and may be used from
/// any thread. It may outlive the nodes that it was built for, so it must not point to them.
class foreign_table {
 public:
  virtual ~foreign_table() = default;

  /// The position of a key on the circle. The key may be empty.
  virtual std::uint32_t hash_of(std::string_view key) const noexcept = 0;

  /// If the other system limits each node's load, returns the load at which this node counts as
  /// full. `total` is the load of all nodes, and `factor` is the allowed multiple of a node's fair
  /// share, in thousandths.
  virtual std::optional<std::uint64_t> load_limit(node_number /*node*/, std::uint64_t /*total*/,
                                                  std::uint32_t /*factor*/) const noexcept {
    return std::nullopt;
  }

  /// The memory that this object occupies, in bytes.
  virtual std::size_t bytes() const noexcept { return sizeof(*this); }
};

/// The placement rule of another system, with its parameters. Immutable.
class foreign_rule {
 public:
  virtual ~foreign_rule() = default;

  /// The system's name and every parameter that decides owners, in canonical form.
  virtual std::string_view text() const noexcept = 0;

  /// The first invalid parameter, if any.
  virtual std::optional<problem> validate() const = 0;

  /// The first name or weight among the nodes that the system would not accept, if any.
  virtual std::optional<problem> validate_nodes(node_span nodes) const = 0;

  /// Appends a message for everything that is valid but probably unintended with these nodes, such
  /// as a node that gets no keys.
  virtual void add_warnings(node_span nodes, std::vector<std::string>& warnings) const = 0;

  /// An upper bound of the number of points that build() makes.
  virtual std::uint64_t count_points(node_span nodes) const = 0;

  /// Fills the empty vector `points` with the points of these nodes, sorted by hash. If several
  /// points have the same hash, the first one owns it. To leave a range without an owner, end it
  /// with a point of no_node.
  virtual std::unique_ptr<const foreign_table> build(node_span nodes,
                                                     std::vector<point>& points) const = 0;
};

}  // namespace lifering::ring_detail
