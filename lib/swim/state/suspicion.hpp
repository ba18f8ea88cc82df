// A running suspicion: its subject, its accusers and its timeout.
//
// LHA-Suspicion (Lifeguard, section IV-B): a suspicion starts with a long timeout that shrinks as
// independent members confirm it.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.hpp"
#include "swim/state/member_table.hpp"

namespace lifering::swim {

/// The suspicion timeout after `confirmations` beyond the first accusation, of `expected`:
/// max - (max - min) * log(confirmations + 1) / log(expected + 1), never below min.
base::duration suspicion_timeout(base::duration min, base::duration max, unsigned confirmations,
                                 unsigned expected) noexcept;

/// multiplier * max(1, log10(members)) * interval, the logarithm in thousandths.
base::duration suspicion_minimum(unsigned multiplier, std::size_t members,
                                 base::duration interval) noexcept;

/// A member whose probe of the suspect failed, with its evidence as in `update`.
struct accuser {
  std::string name;
  std::uint64_t epoch = 0;
  bool refused = false;
  bool unreachable = false;
};

/// A failure never needs more independent accusers than this.
inline constexpr std::uint32_t witnesses_max = 3;

struct suspicion {
  row_id subject = no_row;
  base::time_point started{};
  base::time_point deadline = base::never;
  base::time_point final_probe = base::never;  ///< When the suspect gets a last chance to refute.
  unsigned extensions = 0;  ///< Times that the deadline was put off because the suspect was heard.
  std::vector<accuser> accusers{};  ///< Distinct; the first started the suspicion.

  /// If a `failed` update started this suspicion, that update's witnesses and failures; else 0.
  std::uint32_t reported_witnesses = 0;
  std::uint32_t reported_failures = 0;

  std::size_t witnesses() const noexcept {
    return std::max<std::size_t>(reported_witnesses, accusers.size());
  }

  /// Counts an accuser once. True if it is new and there was room.
  bool add(const accuser& by);
  bool accused_by(std::string_view name) const noexcept;
  /// Accusers that found the suspect's port closed.
  std::size_t refusals() const noexcept;
  /// Whether witnesses_max or more accusers found no host at all, and none says otherwise.
  bool host_vanished() const noexcept;

  static constexpr std::size_t accusers_max = 8;
  static constexpr unsigned extensions_max = 3;
};

}  // namespace lifering::swim
