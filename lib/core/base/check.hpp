// Assertions for programmer errors. They stay on in every build, because a member that keeps
// running with a broken invariant could spread wrong information to its peers.
#pragma once

namespace lifering::base {

/// Prints the failed condition and its place in the source to stderr, and aborts.
[[noreturn]] void check_failed(const char* condition, const char* file, int line) noexcept;

}  // namespace lifering::base

#define LIFERING_CHECK(condition)                      \
  (static_cast<bool>(condition) ? static_cast<void>(0) \
                                : ::lifering::base::check_failed(#condition, __FILE__, __LINE__))
