// Internal, and not installed. What the tenants component needs from an `ownership` object.
#pragma once

#include <chrono>
#include <lifering/detail/operation.hpp>
#include <lifering/ownership.hpp>
#include <memory>
#include <string_view>

namespace lifering {

/// The steps of ownership::enter(). It may outlive the `ownership` object, and then behaves as
/// after a leave. Thread-safe. All keys must be valid.
class LIFERING_API ownership_extension {
 public:
  /// Refers to `keys`.
  explicit ownership_extension(ownership& keys) noexcept;

  /// The result of enter() if that requires no waiting, and otherwise an empty entry. Unlike
  /// enter(), it never acquires the key.
  entry try_enter(std::string_view key) const;

  /// Whether this member would acquire the key now, without waiting for a handoff.
  bool is_served_here(std::string_view key) const;

  /// Like enter(), but `done` doesn't depend on the thread of the callbacks, which the application
  /// may block.
  void enter(std::string_view key, std::chrono::milliseconds timeout,
             std::shared_ptr<async_detail::completion<result<entry>>> done) const;

 private:
  std::shared_ptr<ownership_detail::ownership_driver> driver_;
};

}  // namespace lifering
