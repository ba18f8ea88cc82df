// Finds the first option that is out of range.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/error.hpp>
#include <optional>
#include <string>

namespace lifering::shards::detail {

struct range_check {
  using milliseconds = std::chrono::milliseconds;

  void operator()(const char* name, std::uint64_t value, std::uint64_t min, std::uint64_t max) {
    compare(name, value, min, max, "");
  }
  void operator()(const char* name, milliseconds value, milliseconds min, milliseconds max) {
    compare(name, value.count(), min.count(), max.count(), " ms");
  }

  template <class Number>
  void compare(std::string name, Number value, Number min, Number max, const char* unit) {
    if (first || (min <= value && value <= max)) return;
    first = problem{errc::invalid_option, name + " is " + std::to_string(value) + unit + "; give " +
                                              std::to_string(min) + " to " + std::to_string(max) +
                                              unit};
  }

  std::optional<problem> first;
};

}  // namespace lifering::shards::detail
