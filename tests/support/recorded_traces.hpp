// Checksums of all that simulated state machines do, to notice any change of their behaviour.
//
// A file has one line "CHECKSUM SEED NAME" for each simulated run of a test case. After an intended
// change, delete the file and record it again:
//
//     LIFERING_RECORD=1 LIFERING_RUNS=2 PROGRAM "~[long]"
#pragma once

#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <string>
#include <string_view>
#include <type_traits>

#include "support/sanitized.hpp"

namespace lifering_test {

/// FNV-1a over numbers and texts. It is the same with every compiler and on every machine.
class trace_checksum {
 public:
  template <class... Values>
  void add(const Values&... values) {
    (add_one(values), ...);
  }
  std::uint64_t value() const { return value_; }

 private:
  template <class Value>
  void add_one(const Value& value) {
    if constexpr (std::is_convertible_v<Value, std::string_view>) {
      for (const char each : std::string_view(value))
        add_one(static_cast<unsigned char>(each));
      add_one(0);
    } else {
      value_ = (value_ ^ static_cast<std::uint64_t>(value)) * 0x100000001b3;
    }
  }

  std::uint64_t value_ = 0xcbf29ce484222325;
};

/// Whether the file has this checksum for the case and seed. It is also true if the file has no
/// line for them, and under a sanitizer, where the cases are smaller.
inline bool is_as_recorded(const trace_checksum& trace, std::uint64_t seed,
                           const std::string& test_case, const char* path) {
  const std::string run = ' ' + std::to_string(seed) + ' ' + test_case;
  const std::string wanted = std::to_string(trace.value() % 1'000'000'007) + run;
  if (std::getenv("LIFERING_RECORD") != nullptr)
    return static_cast<bool>(std::ofstream(path, std::ios::app) << wanted << '\n');
  std::ifstream file(path);
  bool has_run = false;
  for (std::string line; std::getline(file, line);) {
    if (line == wanted) return true;
    has_run = has_run || line.ends_with(run);
  }
  return file.is_open() && (is_sanitized || !has_run);
}

}  // namespace lifering_test
