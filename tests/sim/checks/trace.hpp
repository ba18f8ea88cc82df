// The trace of a run: one hash, and optionally lines of text.
//
// The number is a hash over all inputs and effects of all members, in order. Equal seeds must give
// equal numbers on every compiler and in every build type.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "sim/language/member_set.hpp"
#include "sim/world/world.hpp"

namespace lifering::sim {

class trace {
 public:
  /// Receives each line without its newline.
  using sink = std::function<void(std::string_view)>;

  explicit trace(const world& clock) : clock_(clock) {}

  void print_to(sink lines) { lines_ = std::move(lines); }
  bool prints() const noexcept { return static_cast<bool>(lines_); }

  /// One thing that happened to, or was done by, a member.
  void note(member_id member, std::uint64_t kind, std::uint64_t value);
  void note(member_id member, std::uint64_t kind, std::span<const std::uint8_t> bytes);

  /// Prints a human-readable line; call only if prints().
  void line(member_id member, std::string_view text) const;

  std::uint64_t hash() const noexcept { return hash_; }

 private:
  const world& clock_;
  sink lines_;
  std::uint64_t hash_ = 0;
};

}  // namespace lifering::sim
