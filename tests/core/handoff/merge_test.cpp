// How two copies of a segment merge.
#include "handoff/state/copy.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::handoff::merging {
namespace {

namespace detail = lifering::handoff_detail;
using namespace std::chrono_literals;

/// A copy that changes under a term of its own.
struct side : detail::copy {
  side(detail::copy from, std::uint64_t term, std::uint32_t members) : copy(std::move(from)) {
    past.term = term;
    past.side = members;
  }

  void write(const std::string& key, std::optional<std::string> value, std::uint64_t stamp) {
    detail::change made{.key = key, .erases = !value, .at = {past.term, stamp}};
    const detail::dot born = objects.contains(key) ? objects.at(key).dots.born : made.at;
    if (value) made.object = {{born, made.at}, {}, *value};
    past.add(made, 0);
    apply(std::move(made));
  }
  void confirm() { past.clock.confirm(UINT64_MAX); }
};

struct partition {
  static side before() {
    side first({}, 1, 5);
    first.write("key", "old", 10);
    first.confirm();
    return first;
  }

  /// The key's object, which must not depend on where the copies meet.
  std::string heal(const detail::combiner& combine = [](auto&...) { return std::nullopt; }) {
    detail::copy one = larger;
    detail::copy other = smaller;
    merged = merge(one, detail::copy(smaller), 9, combine);
    CHECK(merge(other, detail::copy(larger), 9, combine).has_conflict == merged.has_conflict);
    CHECK(one.objects["key"].bytes == other.objects["key"].bytes);
    return one.objects["key"].bytes;
  }

  side larger{before(), 2, 3};
  side smaller{before(), 3, 2};
  const detail::copy empty{{.created_at = 1min}};
  detail::merge_result merged;
};

TEST_CASE_METHOD(partition, "a change that only one side has made remains, and is no loss") {
  const auto value = GENERATE(std::optional<std::string>("new"), std::optional<std::string>());
  smaller.write("key", value, 20);
  larger.write("other", "new", 30);
  larger.confirm();
  CHECK(heal() == value.value_or(""));
  CHECK_FALSE(merged.has_conflict);
}

TEST_CASE_METHOD(partition,
                 "of two changes, a confirmed one remains, and then that of the larger side") {
  larger.write("key", "larger", 20);
  smaller.write("key", "smaller", 30);
  smaller.confirm();
  CHECK(heal() == "smaller");
  CHECK(merged.has_overridden_ours);
  larger.confirm();
  CHECK(heal([](auto&...) { return "they have a common past"; }) == "larger");
  CHECK((merged.has_conflict && merged.dropped == 1 && !merged.has_overridden_ours));
}

TEST_CASE_METHOD(partition,
                 "an object that a side without a copy has created is merged with the old one") {
  larger = {empty, 2, 3};
  larger.write("key", "new", 20);
  larger.confirm();
  CHECK(heal() == "new");
  CHECK(heal([](auto&, auto& kept, auto& other) { return kept + '+' + other; }) == "new+old");
  CHECK(merged.dropped == 0);
}

TEST_CASE_METHOD(partition, "a confirmed erasure is final") {
  larger.write("key", "new", 30);
  larger.confirm();
  SECTION("on a side without a copy, and with a slow clock") {
    smaller = {empty, 3, 2};
    smaller.write("key", std::nullopt, 5);
  }
  SECTION("after more erasures than a copy lists") {
    smaller.write("key", std::nullopt, 20);
    for (std::uint64_t other = 0; other < detail::history::max_erasures; ++other)
      smaller.write(std::to_string(other), std::nullopt, 21 + other);
  }
  smaller.confirm();
  CHECK(heal().empty());
  CHECK(merged.has_conflict);
}

TEST_CASE_METHOD(partition,
                 "a confirmed erasure beats an unconfirmed object, whatever the clocks say") {
  larger.write("key", std::nullopt, 20);
  larger.confirm();
  smaller.write("key", std::nullopt, 30);
  smaller.write("key", "again", 40);
  CHECK(heal().empty());
  smaller.confirm();
  CHECK(heal() == "again");
}

TEST_CASE_METHOD(partition,
                 "an unconfirmed erasure yields to a confirmed change, which is a loss") {
  smaller.write("key", std::nullopt, 30);
  larger.write("key", "new", 20);
  larger.confirm();
  CHECK(heal() == "new");
  CHECK(merged.has_conflict);
}

TEST_CASE_METHOD(partition, "an erasure that has removed an object does so on a third side too") {
  side blind{empty, 4, 2};
  blind.write("key", std::nullopt, 5);
  blind.confirm();
  merge(smaller, std::move(blind), 8, {});
  larger.write("other", "new", 30);
  larger.confirm();
  CHECK(heal().empty());
}

TEST_CASE("a version vector stays small, and still covers its first changes") {
  detail::version_vector clock;
  for (std::uint64_t term = 1; term <= 100; ++term)
    clock.add(detail::dot{term, term * 10});
  CHECK(clock.spans.size() == clock.max_terms);
  CHECK(clock.covers(detail::dot{1, 10}));
  CHECK_FALSE(clock.covers(detail::dot{100, 1001}));
}

}  // namespace
}  // namespace lifering_test::handoff::merging
