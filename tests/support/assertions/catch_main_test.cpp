// CMakeLists.txt passes the name of the first case to this program.
#include "support/assertions/catch.hpp"

TEST_CASE("--a name with commas, [brackets] and a leading hyphen selects its case") {
  SUCCEED();
}

TEST_CASE("the name of another case does not select this one") {
  FAIL();
}
