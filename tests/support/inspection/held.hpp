// A ring rejects calls whose results would point into a temporary. A check that uses the result
// within the same statement is safe, and says so: `CHECK(held(member.ring()).find("b"))`.
#pragma once

namespace lifering_test {

template <class Ring>
const Ring& held(const Ring& temporary) {
  return temporary;
}

}  // namespace lifering_test
