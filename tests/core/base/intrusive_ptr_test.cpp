#include "base/containers/intrusive_ptr.hpp"

#include <utility>

#include "support/assertions/catch.hpp"

namespace {

struct owned {
  mutable lifering::base::reference_count owners;
  friend void add_reference(const owned* of) noexcept { of->owners.add(); }
  friend void remove_reference(const owned* of) noexcept { of->owners.remove(); }
};

using pointer = lifering::base::intrusive_ptr<const owned>;

}  // namespace

TEST_CASE(
    "copying, moving, assigning and resetting an intrusive_ptr keep the reference count correct",
    "[base]") {
  const owned one;
  const owned other;
  pointer first(&one);
  CHECK(one.owners.value() == 1);
  {
    const pointer copy = first;
    CHECK(one.owners.value() == 2);
    CHECK(copy == first);
  }
  CHECK(one.owners.value() == 1);
  pointer moved = std::move(first);
  CHECK(one.owners.value() == 1);
  first = pointer(&other);
  CHECK(first != moved);
  moved = first;
  CHECK(one.owners.value() == 0);
  CHECK(other.owners.value() == 2);
  first = *&first;  // itself
  CHECK(other.owners.value() == 2);
  first.reset();
  CHECK_FALSE(first);
  CHECK(first == nullptr);
  CHECK(other.owners.value() == 1);
}

TEST_CASE("reference_count::remove() returns true only for the last reference", "[base]") {
  lifering::base::reference_count owners;
  owners.add();
  owners.add();
  CHECK_FALSE(owners.remove());
  CHECK(owners.remove());
}
