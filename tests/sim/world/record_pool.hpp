// One shared copy of every record in a simulation, with the hashes that comparisons of views need.
//
// All members intern the records that they receive here, so that an entry of a view costs a pointer
// and not a record, and 10,000 full views fit into memory. Since the pool sees every record, it
// also checks that no incarnation has two different records.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <lifering/ring.hpp>
#include <string>
#include <string_view>
#include <unordered_map>

#include "sim/language/member_set.hpp"
#include "swim/values/record.hpp"

namespace lifering::sim {

/// The name of a simulated member: "node-7". The inverse gives 0 for any other text.
std::string name_of(member_id member);
member_id id_of_name(std::string_view name) noexcept;

/// A record and its contributions to the hashes of a view.
struct pooled_record {
  swim::record_ptr value;
  member_id member = 0;
  std::uint32_t index = 0;
  std::uint64_t content = 0;  ///< A hash of all but the incarnation.
  std::uint64_t share = 0;    ///< A hash of what decides ownership.
};

/// What a record contributes to a ring: members that don't serve own nothing.
ring_node ring_node_of(const swim::record& from);

/// A hash of what decides a member's keys, or 0 if it has none. Their sum identifies a ring.
std::uint64_t share_of(const swim::record& from);

class record_pool {
 public:
  /// Called with two different records for one (name, epoch, incarnation).
  using conflict = std::function<void(const swim::record& first, const swim::record& second)>;
  explicit record_pool(conflict on_conflict);

  /// The shared copy of a record.
  const pooled_record& intern(const swim::record_ptr& given);

  const pooled_record& at(std::uint32_t index) const { return entries_[index]; }
  std::size_t size() const noexcept { return entries_.size(); }

 private:
  struct key {
    member_id member;
    std::uint64_t epoch;
    std::uint64_t incarnation;
    friend bool operator==(const key&, const key&) = default;
  };
  struct key_hash {
    std::size_t operator()(const key& value) const noexcept;
  };

  const pooled_record& add(const swim::record_ptr& given, member_id member);

  conflict on_conflict_;
  std::deque<pooled_record> entries_;  // A deque, so that references to entries stay valid.
  std::unordered_map<key, std::uint32_t, key_hash> by_key_;
};

}  // namespace lifering::sim
