// The weight of a node or member. It is stored in thousandths, so that every machine computes the
// same shares.
#pragma once

#include <compare>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

namespace lifering {

/// A relative share of the keys: weight 2 owns twice as many as weight 1. It is 0, which owns none,
/// or 0.01 to 1000000.
///
/// Choose weights by capacity. With `slots`, large weights cost nothing, but a node whose share is
/// less than one segment may get no keys. With `classic` and `mixed`, each unit of weight costs
/// `vnodes` points.
class weight {
 public:
  /// The smallest positive weight and the largest weight, in thousandths.
  static constexpr std::uint32_t min_thousandths = 10;
  static constexpr std::uint32_t max_thousandths = 1'000'000'000;

  /// Weight 1.
  constexpr weight() noexcept = default;

  /// Rounds to the nearest thousandth. Throws errc::invalid_weight if the number is out of range.
  template <class Number>
  requires(std::is_arithmetic_v<Number> &&
           !std::is_same_v<Number, bool>) constexpr weight(Number number) {
    const auto value = static_cast<double>(number);
    if (value != 0 && !(value >= 0.0095 && value <= 1e6)) throw_invalid(value);
    thousandths_ = static_cast<std::uint32_t>(value * 1000 + 0.5);
  }

  /// From thousandths: 500 is 0.5. Returns std::nullopt if the value is out of range.
  static constexpr std::optional<weight> from_thousandths(std::uint64_t thousandths) noexcept {
    if (thousandths != 0 && (thousandths < min_thousandths || thousandths > max_thousandths)) {
      return std::nullopt;
    }
    weight result;
    result.thousandths_ = static_cast<std::uint32_t>(thousandths);
    return result;
  }

  /// Parses a plain decimal number with at most three decimals, such as "0.25". Returns
  /// std::nullopt if it is malformed or out of range.
  static constexpr std::optional<weight> parse(std::string_view text) noexcept {
    std::uint64_t value = 0;
    unsigned places = 0;
    bool has_point = false;
    if (text.empty() || text.size() > 10 || text.front() == '.' || text.back() == '.') {
      return std::nullopt;
    }
    for (const char c : text) {
      if (c == '.' && !has_point) {
        has_point = true;
      } else if (c >= '0' && c <= '9' && places < 3) {
        value = value * 10 + static_cast<std::uint64_t>(c - '0');
        places += has_point ? 1U : 0U;
      } else {
        return std::nullopt;
      }
    }
    for (; places < 3; ++places) {
      value *= 10;
    }
    return from_thousandths(value);
  }

  /// The weight times 1000.
  constexpr std::uint32_t thousandths() const noexcept { return thousandths_; }

  /// Whether the weight is 0.
  constexpr bool owns_nothing() const noexcept { return thousandths_ == 0; }

  friend constexpr auto operator<=>(const weight&, const weight&) noexcept = default;

 private:
  [[noreturn]] LIFERING_API static void throw_invalid(double value);

  std::uint32_t thousandths_ = 1000;
};

/// The shortest decimal number that parse() reads back as this weight: "1", "0.5", "12.345".
inline std::string to_string(weight value) {
  std::string text = std::to_string(value.thousandths() / 1000);
  if (const std::uint32_t rest = value.thousandths() % 1000; rest != 0) {
    std::string places = std::to_string(1000 + rest);  // Zero padding: 5 -> "1005" -> ".005".
    places.front() = '.';
    text += places;
    text.erase(text.find_last_not_of('0') + 1);
  }
  return text;
}

}  // namespace lifering
