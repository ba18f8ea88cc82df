// Checksums of all that simulated state machines do. No test expects a particular value; they let
// tests/compare_traces.sh show whether two builds behave alike.
#pragma once

#include <cstdint>
#include <string_view>
#include <type_traits>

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

/// Appends the line "CHECKSUM SEED CASE" for one run of the current test case to the file that the
/// variable LIFERING_TRACES names. Without that variable it does nothing.
void report_trace(std::uint64_t checksum, std::uint64_t seed);

}  // namespace lifering_test
