// Counters that carry their own metric name and description, so that each is written in one place.
//
//     struct counters {
//       base::counter probes{"probes", "Probes of members."};
//       base::counter dropped_malformed = base::dropped("malformed");
//     };
//     ++count.probes;
//     for (const base::counter& each : base::counters_in(count)) ...
#pragma once

#include <array>
#include <bit>
#include <cstdint>

namespace lifering::base {

/// A number that only grows. `name`, `help` and `reason` are copied into the lifering::metric that
/// reports it.
struct counter {
  const char* name;
  const char* help;
  const char* reason = "";  ///< The value of the metric's label `reason`, or empty for no label.
  std::uint64_t value = 0;

  void operator++() noexcept { ++value; }
  void operator+=(std::uint64_t amount) noexcept { value += amount; }
  operator std::uint64_t() const noexcept { return value; }
};

/// A counter of the metric `dropped`, with this value of the label `reason`.
constexpr counter dropped(const char* reason) {
  return {"dropped",
          "Total number of incoming packets, connections and updates dropped, by reason.", reason};
}

/// The fields of a struct as an array. The struct must have no other fields than counters.
template <class Counters>
auto counters_in(const Counters& all) {
  return std::bit_cast<std::array<counter, sizeof all / sizeof(counter)>>(all);
}

}  // namespace lifering::base
