// Decides which of two updates about the same member is newer and overrides the other (SWIM 4.2,
// extended by epochs, which tell a member's restarts apart).
#pragma once

#include <compare>
#include <cstdint>
#include <lifering/cluster/member.hpp>

namespace lifering::swim {

/// The part of an update that decides which of two updates wins.
struct precedence {
  std::uint64_t epoch = 0;
  std::uint64_t incarnation = 0;
  member_state state = member_state::alive;
  bool is_forced = false;  ///< For `left`: an operator has declared it, and not the member.

  /// Whether the member itself has announced its leave, which nothing can refute.
  constexpr bool is_final() const noexcept { return state == member_state::left && !is_forced; }

  friend bool operator==(const precedence&, const precedence&) = default;
};

/// An update about a higher epoch wins over every update about a lower one. Within one epoch the
/// member's own leave wins over everything, and the rest is ordered by incarnation i: alive(i) <
/// suspect(i) < failed(i) < force-left(i) < alive(i + 1). Unlike in SWIM, a failed member can thus
/// come back by raising its incarnation.
constexpr std::strong_ordering operator<=>(const precedence& a, const precedence& b) noexcept {
  if (const auto order = a.epoch <=> b.epoch; order != 0) return order;
  if (a.is_final() || b.is_final()) return a.is_final() <=> b.is_final();
  if (const auto order = a.incarnation <=> b.incarnation; order != 0) return order;
  return a.state <=> b.state;
}

static_assert(member_state::alive < member_state::suspect &&
              member_state::suspect < member_state::failed &&
              member_state::failed < member_state::left);

}  // namespace lifering::swim
