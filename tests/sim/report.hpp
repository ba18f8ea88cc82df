// Formats a run's result as text and as JSON.
#pragma once

#include <string>

#include "sim/simulation.hpp"

namespace lifering::sim {

/// The command that replays a run.
std::string replay_line(const result& of);

/// One JSON object on one line.
std::string to_json(const result& of);

/// A human-readable report: the numbers, then each expectation and violation.
std::string to_text(const result& of);

/// The first error of a failed run, on one line.
std::string first_fault(const result& of);

}  // namespace lifering::sim
