// The checks from which the validate() functions of all option structs are made.
#pragma once

#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "base/text.hpp"

namespace lifering::base {

inline std::string to_text(std::chrono::milliseconds time) {
  return std::to_string(time.count()) + " ms";
}

template <class Number>
requires std::is_arithmetic_v<Number> std::string to_text(Number number) {
  char digits[32];
  return {digits, std::to_chars(digits, digits + sizeof digits, number).ptr};
}

/// Runs a sequence of checks and keeps the first problem that they find. `what` is the name of the
/// option, as the error message shows it.
class option_checks {
 public:
  using milliseconds = std::chrono::milliseconds;

  /// Unless `is_fine`, calls `make_message` for the text of the problem.
  void require(bool is_fine, errc code, auto&& make_message) {
    if (!is_fine && !found_) found_ = problem{code, make_message()};
  }

  void length(std::string_view what, std::string_view value, std::size_t max, errc too_long) {
    require(value.size() <= max, too_long, [&] {
      return "the " + std::string(what) + " " + quoted_start(value) + " has " +
             std::to_string(value.size()) + " bytes; at most " + std::to_string(max) + " would do";
    });
  }

  void range(std::string_view what, milliseconds value, milliseconds min, milliseconds max) {
    require_range(what, value, min, max);
  }

  /// For a duration that may also be 0, which turns a feature off.
  void zero_or_range(std::string_view what, milliseconds value, milliseconds min,
                     milliseconds max) {
    if (value.count() != 0) require_range(what, value, min, max, "0 (off) or ");
  }

  void range(std::string_view what, std::uint64_t value, std::uint64_t min, std::uint64_t max) {
    require_range(what, value, min, max);
  }

  /// For a floating-point option. NaN is refused.
  void real_range(std::string_view what, double value, double min, double max) {
    require_range(what, value, min, max);
  }

  /// Takes over the outcome of another validate() function.
  void merge(std::optional<problem> other) {
    if (!found_) found_ = std::move(other);
  }

  const std::optional<problem>& result() const { return found_; }

 private:
  template <class Value>
  void require_range(std::string_view what, Value value, Value min, Value max,
                     const char* alternative = "") {
    require(value >= min && value <= max, errc::invalid_option, [&] {
      return std::string(what) + " is " + to_text(value) + "; it must be " + alternative +
             to_text(min) + " to " + to_text(max);
    });
  }

  std::optional<problem> found_;
};

}  // namespace lifering::base
