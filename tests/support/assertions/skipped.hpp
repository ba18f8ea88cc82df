// Version 2 of Catch2 has no SKIP.
#pragma once

#include <string>

namespace lifering_test {

/// Call it, and return, if the case can try nothing on this machine. Unless another case fails, the
/// program then exits with 77, and ctest reports it as skipped.
void note_skipped(const std::string& reason);

}  // namespace lifering_test
