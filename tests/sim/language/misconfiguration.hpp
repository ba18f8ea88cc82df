// The ways in which a simulated process can be started with the wrong settings.
#pragma once

#include <cstdint>

#include "sim/language/member_set.hpp"

namespace lifering::sim {

/// Processes with equal misconfigurations can form a cluster with each other.
struct misconfiguration {
  enum class kind : std::uint8_t {
    none,
    settings,  ///< Another encryption key if the cluster has one, and otherwise another placement.
    transport,
    name,  ///< It has the name of the member `namesake`.
  };

  kind what = kind::none;
  member_id namesake = 0;

  explicit operator bool() const noexcept { return what != kind::none; }
  friend bool operator==(const misconfiguration&, const misconfiguration&) = default;
};

}  // namespace lifering::sim
