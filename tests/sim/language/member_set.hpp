// Sets of simulated members, as scenarios write them: `7`, `3-5`, `1-10,14`, `*`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::sim {

/// The number of a simulated member, from 1.
using member_id = std::uint32_t;

inline constexpr member_id max_member_id = 65'535;  // Two bytes of a simulated address.

class member_set {
 public:
  member_set() = default;
  explicit member_set(member_id only) : ranges_{{only, only}} {}
  member_set(member_id first, member_id last) : ranges_{{first, last}} {}

  static member_set all() { return {1, max_member_id}; }

  /// The inverse of to_string(). Nothing for other texts, empty ranges and numbers out of bounds.
  static std::optional<member_set> parse(std::string_view text);

  bool contains(member_id member) const noexcept {
    for (const auto& [first, last] : ranges_)
      if (member >= first && member <= last) return true;
    return false;
  }

  /// The members up to `count`, ascending, each once.
  std::vector<member_id> members(member_id count) const;

  /// The greatest number named; 0 for none and for `*`, which names no number.
  member_id greatest() const noexcept;
  bool is_all() const noexcept;

  void add(member_id member) {
    if (!ranges_.empty() && ranges_.back().last + 1 == member) {
      ranges_.back().last = member;
    } else {
      ranges_.push_back({member, member});
    }
  }

  std::string to_string() const;

  friend bool operator==(const member_set&, const member_set&) = default;

 private:
  struct range {
    member_id first;
    member_id last;
    friend bool operator==(const range&, const range&) = default;
  };
  std::vector<range> ranges_;
};

}  // namespace lifering::sim
