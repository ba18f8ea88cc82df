// The main of every test program, in a separate file because Catch2 version 2 puts its whole
// implementation here.
#define CATCH_CONFIG_RUNNER
#include "support/assertions/catch.hpp"

#include "support/assertions/skipped.hpp"

namespace {

bool has_skipped = false;

}  // namespace

void lifering_test::note_skipped(const std::string& reason) {
  WARN("SKIPPED: " << reason);
  has_skipped = true;
}

int main(int argc, char* argv[]) {
  constexpr int exit_skipped = 77;
  if (Catch::Session().run(argc, argv) != 0) return 1;
  return has_skipped ? exit_skipped : 0;
}
