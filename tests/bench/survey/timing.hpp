// Times a call beside its yardstick. The two take turns, and each figure is the least CPU time of
// the whole process in five rounds.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdlib>
#include <ctime>
#include <functional>
#include <iostream>
#include <regex>
#include <string>
#include <utility>
#include <vector>

namespace survey {

inline double cpu_nanoseconds() {
  timespec time{};
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) * 1e9 + static_cast<double>(time.tv_nsec);
}

/// Keeps the compiler from omitting the computation of a value.
void use(const auto& value) {
  asm volatile("" : : "g"(&value) : "memory");
}

struct job {
  /// One round makes that many calls, each with a new number.
  job(std::string title, std::size_t calls, auto call)
      : name(std::move(title)), round([=, next = std::size_t{0}]() mutable {
          const double began = cpu_nanoseconds();
          for (const std::size_t end = next + calls; next < end; ++next)
            call(next);
          return (cpu_nanoseconds() - began) / static_cast<double>(calls);
        }) {}

  std::string name;
  std::function<double()> round;  ///< Returns the nanoseconds of one call.
};

/// Prints a line for survey.py. The variable ONLY may have a pattern for the names.
inline void row(const job& ours, const job& yardstick) {
  const char* const only = std::getenv("ONLY");
  if (only != nullptr && !std::regex_search(ours.name, std::regex(only))) return;
  double cost = ours.round();
  double base = yardstick.round();
  for (int round = 1; round < 5; ++round) {
    cost = std::min(cost, ours.round());
    base = std::min(base, yardstick.round());
  }
  std::cout << ours.name << '\t' << cost << '\t' << yardstick.name << '\t' << base << '\n'
            << std::flush;
}

inline constexpr std::size_t key_count = 65536;

inline const std::vector<std::string> keys = [] {
  std::vector<std::string> all;
  all.reserve(key_count);
  for (std::size_t i = 0; i < key_count; ++i)
    all.push_back("user:" + std::to_string(i * 2654435761 % 100'000'007));
  return all;
}();

inline const std::string& key(std::size_t number) {
  return keys[number % key_count];
}

/// Such as ", 10 nodes".
inline std::string with(std::size_t count, const char* unit) {
  return ", " + std::to_string(count) + ' ' + unit;
}

// The parts of the survey.
void rings();
void clusters();
void state();
void caches();
void grpc_calls();

}  // namespace survey
