#include "support/inspection/trace.hpp"

#include <cstdlib>
#include <fstream>

#include "support/assertions/catch.hpp"

namespace lifering_test {

void report_trace(std::uint64_t checksum, std::uint64_t seed) {
  const char* path = std::getenv("LIFERING_TRACES");
  if (path == nullptr) return;
  std::ofstream(path, std::ios::app)
      << checksum << ' ' << seed << ' ' << Catch::getResultCapture().getCurrentTestName() << '\n';
}

}  // namespace lifering_test
