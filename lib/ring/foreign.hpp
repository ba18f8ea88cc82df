// The interface between the ring and lifering::compat, which implements it once for each system.
//
// A rule turns a set of nodes into points on the circle of 2^32 and hashes keys to places. A key
// belongs to the first point at or after its place. Systems that work otherwise are translated into
// this form: a table of slots becomes a point at the end of each run of slots of one owner, "the
// nearer of two points" becomes a point halfway between them, and a circle of 2^64 becomes one of
// 2^32 on which no two points meet.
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

/// What the other system needs for a lookup, besides the points. Immutable, safe from any thread.
/// May outlive the nodes that it was built for.
class foreign_table {
 public:
  virtual ~foreign_table() = default;

  /// The place of a key, the empty one too.
  virtual std::uint32_t place(std::string_view key) const noexcept = 0;

  /// The load from which a node takes no more requests, if the system has bounded loads. `total`
  /// and `factor` are those of ring_table::pick().
  virtual std::optional<std::uint64_t> load_limit(node_number /*node*/, std::uint64_t /*total*/,
                                                  std::uint32_t /*factor*/) const noexcept {
    return std::nullopt;
  }

  /// Memory of this object.
  virtual std::size_t bytes() const noexcept { return sizeof(*this); }
};

/// A system with its parameters. Immutable.
class foreign_rule {
 public:
  virtual ~foreign_rule() = default;

  /// The system's name and every parameter that decides owners, in canonical form.
  virtual std::string_view text() const noexcept = 0;

  /// The first invalid parameter, if any.
  virtual std::optional<problem> validate() const = 0;

  /// The first name or weight among the nodes that the system would not accept, if any.
  virtual std::optional<problem> refuse(node_span nodes) const = 0;

  /// Appends a message for each surprise with these nodes, such as a node that gets no key.
  virtual void warn(node_span nodes, std::vector<std::string>& found) const = 0;

  /// An upper bound of the number of points that build() makes.
  virtual std::uint64_t count_points(node_span nodes) const = 0;

  /// Appends the points, sorted by place; of equal places the first one owns. An arc without an
  /// owner ends in a point of no_node.
  virtual std::unique_ptr<const foreign_table> build(node_span nodes,
                                                     std::vector<point>& points) const = 0;
};

}  // namespace lifering::ring_detail
