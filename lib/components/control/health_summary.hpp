// Puts a health report into words, for `lifering status` and the status page.
#pragma once

#include <string>
#include <vector>

#include "control/health_report.hpp"

namespace lifering::control {

/// Sets the `warnings`, the `headline` and the `summary` from the other fields. `notes` are
/// sentences for the summary.
void summarize(health_report& health, const std::vector<std::string>& notes);

}  // namespace lifering::control
