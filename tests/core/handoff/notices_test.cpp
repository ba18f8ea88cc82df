// arrived, departed and for_each() on real members.
#include <map>
#include <mutex>

#include "members.hpp"

namespace lifering_test::handoff::real_members {
namespace {

using lifering::handoff_departure;

/// Records a letter for each notice: A for `arrived`, and a small one for each reason of
/// `departed`.
class notice_log {
 public:
  lifering::handoff_functions<std::string> functions() {
    lifering::handoff_functions<std::string> all = as_text;
    all.arrived = [this](std::string_view key, std::string&) { add(key, 'A'); };
    all.departed = [this](std::string_view key, std::string&, handoff_departure reason) {
      add(key, "exmgs"[std::to_underlying(reason)]);
    };
    return all;
  }

  std::string of(const std::string& key) {
    const std::lock_guard guard(mutex_);
    return letters_[key];
  }

 private:
  void add(std::string_view key, char letter) {
    const std::lock_guard guard(mutex_);
    letters_[std::string(key)] += letter;
  }

  std::mutex mutex_;
  std::map<std::string, std::string> letters_;
};

TEST_CASE("a departure's reason has a name") {
  CHECK(to_string(handoff_departure::erased) == "erased");
  CHECK(to_string(handoff_departure::suspended) == "suspended");
}

TEST_CASE("the notices follow an object through its life") {
  notice_log at_a;
  notice_log at_b;
  members all;
  all.functions = at_a.functions();
  node& a = all.add("a", {.name = "texts", .backups = GENERATE(0U, 1U)});
  a.map->lock("key")->emplace("first");
  a.map->lock("key")->emplace("second");
  a.map->lock("key")->erase();
  a.map->lock("key")->emplace("third");
  *a.map->lock("key").or_throw() += " changed";
  CHECK(at_a.of("key") == "AeAeA");

  text_lock held = a.map->lock("key").or_throw();
  all.functions = at_b.functions();
  node& b = all.add("b");
  REQUIRE(eventually([&] { return a.cluster.ring().size() == 2; }));
  a.cluster.drain();
  CHECK(a.cluster.await_agreement(100ms).error() == errc::timed_out);
  CHECK(at_a.of("key") == "AeAeA");
  held.unlock();
  REQUIRE(a.cluster.await_agreement(patience));
  CHECK(at_a.of("key") == "AeAeAm");
  CHECK(at_b.of("key") == "A");
  b.cluster.stop();
  CHECK(eventually([&] { return at_b.of("key") == "As"; }));
}

TEST_CASE("an object departs while its member is isolated, and arrives again") {
  notice_log at_c;
  members all;
  all.tolerated_outage = 1500ms;
  node& a = all.add("a");
  node& b = all.add("b");
  all.functions = at_c.functions();
  node& c = all.add("c");
  all.await_ring({&a, &b, &c});
  const std::string key = c.own_key();
  members::lock({&c}, key).emplace("value");
  all.network.partition({"c"});
  REQUIRE(eventually([&] { return at_c.of(key).ends_with('s') && a.cluster.ring().size() == 2; }));
  all.network.heal();
  all.await_ring({&a, &b, &c});
  CHECK(*members::lock({&c}, key) == "value");
  const std::string letters = at_c.of(key);
  CHECK(letters.size() >= 3);
  for (std::size_t at = 0; at < letters.size(); ++at)
    CHECK((letters[at] == 'A') == (at % 2 == 0));
}

TEST_CASE("for_each() visits each object, and doesn't keep it from expiring") {
  notice_log at_a;
  members all;
  all.functions = at_a.functions();
  const bool expires = GENERATE(false, true);
  node& a = all.add("a", {.name = "texts", .idle_time = expires ? 300ms : 1h});
  members::fill({&a}, 20, "value");
  const auto visited = [&a] {
    std::size_t count = 0;
    a.map
        ->for_each([&](std::string_view, const std::string& object) {
          count += object == "value" ? 1U : 0U;
        })
        .or_throw();
    return count;
  };
  CHECK(eventually([&] { return visited() == (expires ? 0 : 20); }));
  CHECK(at_a.of(key_of(0)) == (expires ? "Ax" : "A"));
  const text_lock held = a.map->lock("locked").or_throw();
  CHECK(a.map->for_each([](auto&&...) {}, 1ms).error() == errc::timed_out);
}

}  // namespace
}  // namespace lifering_test::handoff::real_members
