// The interface between the ring and a placement.
//
// A placement is one file that implements the two classes below: virtual_nodes.cpp, slots.cpp,
// foreign.cpp. Beyond that file it needs its enumerator in <lifering/placement.hpp> and its row in
// placement.cpp. Snapshots, zones, bounded loads and diffs work on this interface alone.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <lifering/hash.hpp>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ring/hashing/crc32.hpp"
#include "ring/hashing/mix64.hpp"
#include "ring/point.hpp"

namespace lifering::ring_detail {

/// Maps keys to node numbers for one list of names and weights. Immutable; keeps no pointer to a
/// node, so snapshots that differ only in zones or epochs share one table.
class owner_table {
 public:
  virtual ~owner_table() = default;

  virtual std::uint32_t place(std::string_view key) const noexcept = 0;
  virtual node_number owner_at(std::uint32_t place) const noexcept = 0;

  /// `by_number[owner_at(place(key))]` in one virtual call, for one key and for many. Implemented
  /// by table_with_lookups.
  virtual const ring_node* look_up(std::string_view key,
                                   const ring_node* const* by_number) const noexcept = 0;
  virtual void look_up(std::span<const std::string_view> keys, const ring_node* const* by_number,
                       const ring_node** owners) const noexcept = 0;

  /// Whether a node of positive weight appears in preference lists.
  virtual bool is_candidate(node_number /*node*/) const noexcept { return true; }

  /// Fills `list` with the start of the preference list of a place that has an owner, ignoring
  /// zones. `list` is no longer than there are candidates. Allocates only beyond `short_list_max`.
  virtual void preference_list(std::uint32_t place, std::span<node_number> list) const = 0;
  static constexpr std::size_t short_list_max = 16;

  /// The load from which a node takes no more requests, if the placement has a bound of its own.
  virtual std::optional<std::uint64_t> load_limit(node_number /*node*/, std::uint64_t /*total*/,
                                                  std::uint32_t /*factor*/) const noexcept {
    return std::nullopt;
  }

  /// The whole circle as points of strictly ascending places, the last one at 2^32 - 1.
  virtual std::vector<point> arcs() const = 0;

  virtual std::size_t size() const noexcept = 0;  ///< Points or segments.
  virtual std::size_t bytes() const noexcept = 0;
};

/// How the nodes of a table correspond to those of the previous table.
struct node_changes {
  static constexpr node_number removed = ~node_number{0};

  /// By old number: the new number of the same name, or `removed`. no_node maps to itself.
  std::vector<node_number> same_name{no_node};
  /// By old number: the new number if name and weight are unchanged, else no_node.
  std::vector<node_number> unchanged{no_node};
  /// The new numbers of the nodes that joined or changed their weight, ascending.
  std::vector<node_number> added;
};

struct built_table {
  std::shared_ptr<const owner_table> table;
  std::uint64_t moved = 0;  ///< Places whose owner has another name than in the previous table.
};

/// One kind of placement. Stateless: the parameters are in the options.
class placement_rule {
 public:
  /// The overloads of placement_options::validate(); the second is given valid options.
  virtual std::optional<problem> validate(const placement_options& options) const = 0;
  virtual std::optional<problem> validate(const placement_options& options,
                                          node_span nodes) const = 0;
  virtual std::vector<std::string> warnings(const placement_options& options,
                                            node_span nodes) const = 0;

  /// Adds every parameter that decides owners to the placement's id.
  virtual void add_to_id(const placement_options& options, hash64& id) const noexcept = 0;

  /// The table of `nodes`, or a null table if it would exceed points_max. `previous` was built with
  /// the same options, and is null for the empty ring that a hash_ring starts with. Reusing it
  /// saves time and must not affect any owner.
  virtual built_table build(const placement_options& options, node_span nodes,
                            const owner_table* previous, const node_changes& changes) const = 0;

  /// See estimated_change() in change_time.hpp.
  virtual std::uint64_t build_nanoseconds(const placement_options& options, std::uint64_t points,
                                          std::uint64_t nodes,
                                          std::uint64_t changes) const noexcept = 0;

 protected:
  ~placement_rule() = default;
};

/// The rule of options that passed validate().
const placement_rule& rule_of(const placement_options& options) noexcept;

inline problem invalid_placement(std::string text) {
  return {errc::invalid_placement, std::move(text)};
}

/// The places of a batch of keys.
using place_batch = std::array<std::uint32_t, 64>;

/// Hashes keys to places: by CRC-32 or the custom hash, followed by mix32() if `Mixes`.
template <bool Mixes>
class key_hash {
 public:
  explicit key_hash(const placement_options& options)
      : one_(options.hash != nullptr ? options.hash : crc32_best().hash),
        many_(options.hash != nullptr ? nullptr : crc32_best().run_many) {}

  std::uint32_t operator()(std::string_view key) const noexcept {
    return Mixes ? mix32(one_(key)) : one_(key);
  }

  void operator()(std::span<const std::string_view> keys, place_batch& places) const noexcept {
    if (many_ != nullptr) {
      many_(keys.data(), keys.size(), places.data());
    } else {
      std::transform(keys.begin(), keys.end(), places.begin(), one_);
    }
    if (Mixes) std::transform(places.begin(), places.end(), places.begin(), mix32);
  }

 private:
  hash_function one_;
  crc32_many_function many_;  ///< Null with a custom hash.
};

/// Completes a `Table` with the lookups by key, in which `Hash` and Table::owner_at() are inlined.
template <class Table, class Hash>
class table_with_lookups final : public Table {
 public:
  template <class... Arguments>
  explicit table_with_lookups(Hash hash, Arguments&&... arguments)
      : Table(std::forward<Arguments>(arguments)...), hash_(hash) {}

  std::uint32_t place(std::string_view key) const noexcept override { return hash_(key); }

  const ring_node* look_up(std::string_view key,
                           const ring_node* const* by_number) const noexcept override {
    return by_number[Table::owner_at(hash_(key))];
  }

  void look_up(std::span<const std::string_view> keys, const ring_node* const* by_number,
               const ring_node** owners) const noexcept override {
    // All hashes of a batch first, then all table reads, so that the cache misses overlap.
    place_batch places{};
    for (std::size_t first = 0; first < keys.size(); first += places.size()) {
      const auto batch = keys.subspan(first, std::min(places.size(), keys.size() - first));
      hash_(batch, places);
      for (std::size_t i = 0; i < batch.size(); ++i) {
        owners[first + i] = batch[i].empty() ? nullptr : by_number[Table::owner_at(places[i])];
      }
    }
  }

 private:
  Hash hash_;
};

}  // namespace lifering::ring_detail
