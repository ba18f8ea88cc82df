// The interface between the ring and a placement.
//
// Each placement implements `placement_rule` and `owner_table` in one file: virtual_nodes.cpp,
// slots.cpp or foreign.cpp. A new one also needs an enumerator in <lifering/ring/placement.hpp> and
// an entry in placement.cpp. Snapshots, zones, bounded loads and diffs use only this interface, so
// they work with every placement.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <lifering/ring/hash.hpp>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ring/hashing/crc32.hpp"
#include "ring/hashing/mix64.hpp"
#include "ring/point.hpp"

namespace lifering::ring_detail {

/// The lookup table that a placement builds for one list of names and weights. It maps keys to node
/// numbers, and is immutable. It holds no pointers to nodes, so snapshots that differ only in zones
/// or epochs can share one table.
class owner_table {
 public:
  virtual ~owner_table() = default;

  virtual std::uint32_t hash_of(std::string_view key) const noexcept = 0;
  virtual node_number owner_at(std::uint32_t hash) const noexcept = 0;

  /// These compute `by_number[owner_at(hash_of(key))]`, for one key or for many, with a single
  /// virtual call instead of two for each key. table_with_lookups implements them.
  virtual const ring_node* look_up(std::string_view key,
                                   const ring_node* const* by_number) const noexcept = 0;
  virtual void look_up(std::span<const std::string_view> keys, const ring_node* const* by_number,
                       const ring_node** owners) const noexcept = 0;

  /// Whether this node, whose weight is positive, can be an owner or a replica of keys at all. It
  /// is false only if we imitate another system that rounds the node's weight down to no points.
  virtual bool is_candidate(node_number /*node*/) const noexcept { return true; }

  /// Fills `list` with the start of a hash's preference list: its owner, and then the nodes that
  /// would take over, in order. Zones are ignored. The hash must have an owner, and `list` must not
  /// be longer than the number of nodes that can own keys. Allocates only if `list` is longer than
  /// `max_short_list`.
  virtual void preference_list(std::uint32_t hash, std::span<node_number> list) const = 0;
  /// The longest preference list that can be computed without allocating memory.
  static constexpr std::size_t max_short_list = 16;

  /// Puts up to `max_sorted` nodes that can own keys into the order of a hash's preference list,
  /// without looking at the others. Returns false if the placement can't do that.
  virtual bool sort_by_preference(std::uint32_t /*hash*/, std::span<node_number> /*nodes*/) const {
    return false;
  }
  static constexpr std::size_t max_sorted = 128;

  /// If the placement has its own rule for bounded loads (as HAProxy does), returns the load at
  /// which this node counts as full. See ring_table::pick() for `total` and `factor`.
  virtual std::optional<std::uint64_t> load_limit(node_number /*node*/, std::uint64_t /*total*/,
                                                  std::uint32_t /*factor*/) const noexcept {
    return std::nullopt;
  }

  /// Describes the owners of the whole circle. Each point ends a range of hashes and names the
  /// owner of that range. The hashes are strictly ascending, and the last one is 2^32 - 1.
  virtual std::vector<point> arcs() const = 0;

  virtual std::size_t size() const noexcept = 0;  ///< The number of points or segments.
  virtual std::size_t bytes() const noexcept = 0;
};

/// How the nodes of a new table correspond to those of the previous table. A node's number is its
/// position in the list sorted by name, so every join or leave renumbers the nodes that follow it.
struct node_changes {
  /// Marks, in `same_name`, a node that is no longer in the ring.
  static constexpr node_number removed = ~node_number{0};

  /// Maps each old number to the new number of the node with the same name, or to `removed`.
  /// no_node maps to itself.
  std::vector<node_number> same_name{no_node};
  /// Maps each old number to the new number if the node is still there with the same weight, and
  /// otherwise to no_node.
  std::vector<node_number> unchanged{no_node};
  /// The new numbers of the nodes that joined or changed their weight, ascending.
  std::vector<node_number> added;
};

/// The result of placement_rule::build().
struct built_table {
  std::shared_ptr<const owner_table> table;
  std::uint64_t moved = 0;  ///< How many hashes have another owner than in the previous table.
};

/// One kind of placement. Stateless: the parameters are in the options.
class placement_rule {
 public:
  /// These implement the functions of placement_options with the same names. The two that take
  /// nodes are called only with valid options.
  virtual std::optional<problem> validate(const placement_options& options) const = 0;
  virtual std::optional<problem> validate(const placement_options& options,
                                          node_span nodes) const = 0;
  virtual std::vector<std::string> warnings(const placement_options& options,
                                            node_span nodes) const = 0;

  /// Adds every parameter that decides owners to the placement's id.
  virtual void add_to_id(const placement_options& options, hash64& id) const noexcept = 0;

  /// Builds the table for `nodes`. The result holds no table if that would need more than
  /// max_points points. `previous` is the ring's current table, which has the same options; it is
  /// null for the empty table with which a hash_ring starts. An implementation may reuse parts of
  /// it to save time, but must arrive at the same owners as a build from scratch.
  virtual built_table build(const placement_options& options, node_span nodes,
                            const owner_table* previous, const node_changes& changes) const = 0;

  /// Estimates the time for a change in which `changes` nodes join, leave or change their weight,
  /// and after which the ring has `nodes` nodes. `points` is the size of the ring before the
  /// change. The estimate is for a CPU of about 3 GHz, and may be off by a small factor in
  /// either direction. A cluster uses it to decide whether to build on a separate thread.
  virtual std::uint64_t build_nanoseconds(const placement_options& options, std::uint64_t points,
                                          std::uint64_t nodes,
                                          std::uint64_t changes) const noexcept = 0;

 protected:
  ~placement_rule() = default;
};

/// The rule for the kind of these options, which must have passed validate().
const placement_rule& rule_of(const placement_options& options) noexcept;

/// The hashes of the keys that a batch lookup processes together.
using hash_batch = std::array<std::uint32_t, 64>;

/// Hashes keys with CRC-32, or with the application's own hash function. If `Mixes` is true, the
/// result is also scrambled by mix32(), which spreads similar keys more evenly.
template <bool Mixes>
class key_hasher {
 public:
  explicit key_hasher(const placement_options& options)
      : hash_one_(options.hash != nullptr ? options.hash : crc32_best().hash),
        hash_many_(options.hash != nullptr ? nullptr : crc32_best().run_many) {}

  std::uint32_t operator()(std::string_view key) const noexcept {
    return Mixes ? mix32(hash_one_(key)) : hash_one_(key);
  }

  void operator()(std::span<const std::string_view> keys, hash_batch& hashes) const noexcept {
    if (hash_many_ != nullptr) {
      hash_many_(keys.data(), keys.size(), hashes.data());
    } else {
      std::transform(keys.begin(), keys.end(), hashes.begin(), hash_one_);
    }
    if (Mixes) std::transform(hashes.begin(), hashes.end(), hashes.begin(), mix32);
  }

 private:
  hash_function hash_one_;         ///< Hashes a single key.
  crc32_many_function hash_many_;  ///< Null if the options have a custom hash function.
};

/// Adds the lookups by key to a `Table` that can only look up hashes. As a template, it lets the
/// compiler inline both `Hasher` and Table::owner_at() into one function.
template <class Table, class Hasher>
class table_with_lookups final : public Table {
 public:
  template <class... Arguments>
  explicit table_with_lookups(Hasher hasher, Arguments&&... arguments)
      : Table(std::forward<Arguments>(arguments)...), hasher_(hasher) {}

  std::uint32_t hash_of(std::string_view key) const noexcept override { return hasher_(key); }

  const ring_node* look_up(std::string_view key,
                           const ring_node* const* by_number) const noexcept override {
    return by_number[Table::owner_at(hasher_(key))];
  }

  void look_up(std::span<const std::string_view> keys, const ring_node* const* by_number,
               const ring_node** owners) const noexcept override {
    // We first hash all keys of a batch and then read the table for all of them, so that the
    // CPU can wait for several cache misses concurrently.
    hash_batch hashes{};
    for (std::size_t first = 0; first < keys.size(); first += hashes.size()) {
      const auto batch = keys.subspan(first, std::min(hashes.size(), keys.size() - first));
      hasher_(batch, hashes);
      for (std::size_t i = 0; i < batch.size(); ++i) {
        owners[first + i] = batch[i].empty() ? nullptr : by_number[Table::owner_at(hashes[i])];
      }
    }
  }

 private:
  Hasher hasher_;
};

}  // namespace lifering::ring_detail
