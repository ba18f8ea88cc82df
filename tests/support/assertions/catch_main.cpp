// The main of every test program, in a separate file because Catch2 version 2 puts its whole
// implementation here. An argument that is the exact name of a test case selects that case.
#define CATCH_CONFIG_RUNNER
#include "support/assertions/catch.hpp"

#include <algorithm>
#include <cctype>
#include <string>
#include <vector>

#include "support/assertions/skipped.hpp"

namespace {

bool has_skipped = false;

bool is_name_of_case(const std::string& text) {
  return std::ranges::any_of(Catch::getRegistryHub().getTestCaseRegistry().getAllTests(),
                             [&](const auto& each) { return each.getTestCaseInfo().name == text; });
}

/// Catch2 would split a name at its commas, and take a leading hyphen for an option.
std::string escape_punctuation(const std::string& name) {
  std::string escaped;
  for (const char each : name) {
    if (std::ispunct(static_cast<unsigned char>(each))) escaped += '\\';
    escaped += each;
  }
  return escaped;
}

}  // namespace

void lifering_test::note_skipped(const std::string& reason) {
  WARN("SKIPPED: " << reason);
  has_skipped = true;
}

int main(int argc, char* argv[]) {
  constexpr int exit_skipped = 77;
  std::vector<std::string> arguments(argv, argv + argc);
  std::vector<const char*> pointers;
  for (std::string& each : arguments) {
    if (is_name_of_case(each)) each = escape_punctuation(each);
    pointers.push_back(each.c_str());
  }
  if (Catch::Session().run(argc, pointers.data()) != 0) return 1;
  return has_skipped ? exit_skipped : 0;
}
