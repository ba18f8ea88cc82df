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

/// Runs a sequence of checks and keeps the first problem that they find. `option` is the name of
/// the option, as the error message shows it.
class option_checks {
 public:
  using milliseconds = std::chrono::milliseconds;

  /// Records a problem if `is_valid` is false. Only then is `make_message` called for its text.
  void require(bool is_valid, errc code, auto&& make_message) {
    if (!is_valid && !first_problem_) first_problem_ = problem{code, make_message()};
  }

  /// Records the error `too_long` if the value has more than `max` bytes.
  void length(std::string_view option, std::string_view value, std::size_t max, errc too_long) {
    require(value.size() <= max, too_long, [&] {
      return "the " + std::string(option) + " " + quoted_start(value) + " has " +
             std::to_string(value.size()) + " bytes; at most " + std::to_string(max) +
             " are allowed";
    });
  }

  /// Records a problem unless the value is from `min` to `max`.
  void range(std::string_view option, milliseconds value, milliseconds min, milliseconds max) {
    require_range(option, value, min, max);
  }

  /// For a duration that may also be 0, which turns a feature off.
  void zero_or_range(std::string_view option, milliseconds value, milliseconds min,
                     milliseconds max) {
    if (value.count() != 0) require_range(option, value, min, max, "0 (off) or ");
  }

  /// Records a problem unless the value is from `min` to `max`.
  void range(std::string_view option, std::uint64_t value, std::uint64_t min, std::uint64_t max) {
    require_range(option, value, min, max);
  }

  /// For a floating-point option. NaN is rejected.
  void real_range(std::string_view option, double value, double min, double max) {
    require_range(option, value, min, max);
  }

  /// Records the problem, if any, that another validate() function has returned.
  void merge(std::optional<problem> other) {
    if (!first_problem_) first_problem_ = std::move(other);
  }

  const std::optional<problem>& result() const { return first_problem_; }

 private:
  template <class Value>
  void require_range(std::string_view option, Value value, Value min, Value max,
                     const char* alternative = "") {
    require(value >= min && value <= max, errc::invalid_option, [&] {
      return std::string(option) + " is " + to_text(value) + ", but must be " + alternative +
             "between " + to_text(min) + " and " + to_text(max);
    });
  }

  std::optional<problem> first_problem_;
};

}  // namespace lifering::base
