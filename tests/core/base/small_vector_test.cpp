#include "base/containers/small_vector.hpp"

#include <vector>

#include "support/assertions/catch.hpp"

TEST_CASE("a small_vector and its copies keep their elements below and above the inline size") {
  lifering::base::small_vector<int, 2> list;
  std::vector<int> expected;
  CHECK(list.empty());
  for (int next = 1; next <= 5; ++next) {
    auto copy = list;
    list.push_back(next);
    CHECK(std::vector(copy.begin(), copy.end()) == expected);
    CHECK(copy != list);
    expected.push_back(next);
    copy.push_back(next);
    CHECK(std::vector(list.begin(), list.end()) == expected);
    CHECK(copy == list);
  }
}
