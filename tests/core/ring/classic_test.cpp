// The public interface of hash_ring, mostly with the placement `classic`.
#include <map>

#include "ring_support.hpp"
#include "support/assertions/catch.hpp"

using namespace ring_test;
using lifering::errc;

TEST_CASE(
    "with classic, a sample key has its known owner among three nodes, and moves when that node is "
    "removed",
    "[ring][classic]") {
  hash_ring ring{lifering::placement_options::classic()};
  ring.add({"10.0.0.1:6379"});
  ring.add({"10.0.0.2:6379"});
  ring.add({"10.0.0.3:6379"});
  CHECK(ring.owner("user:12345") == "10.0.0.2:6379");
  ring.remove("10.0.0.2:6379");
  CHECK(ring.owner("user:12345") == "10.0.0.1:6379");
}

TEST_CASE("a node has 150 points by default, and also if vnodes is 0", "[ring][classic]") {
  hash_ring ring{lifering::placement_options::classic()};
  ring.add({"a"});
  CHECK(ring.points() == 150);
  ring.add({"b"});
  CHECK(ring.points() == 300);
  ring.remove("a");
  CHECK(ring.points() == 150);

  auto options = placement_options::classic();
  options.vnodes = 10;
  CHECK(ring_of(options, {{"a"}}).points() == 10);
  options.vnodes = 0;
  CHECK(ring_of(options, {{"a"}}).points() == 150);
}

TEST_CASE("an empty ring and an empty key have no owner", "[ring][classic]") {
  for (const placement_options& placement : all_placements()) {
    hash_ring ring{placement};
    CHECK(!ring.owner("key"));
    CHECK(ring.owners("key", 3).empty());
    CHECK(ring.size() == 0);
    ring.add({"a"});
    CHECK(ring.owner("key") == "a");
    CHECK(!ring.owner(""));
    CHECK(ring.owners("", 3).empty());
    ring.remove("a");
    CHECK(!ring.owner("key"));
  }
}

TEST_CASE("a node of weight 0 is in the ring but owns no keys", "[ring][classic]") {
  for (const placement_options& placement : all_placements()) {
    hash_ring ring = ring_of(placement, {{"observer", weight_of(0)}});
    CHECK(ring.size() == 1);
    CHECK(!ring.owner("key"));
    CHECK(ring.owners("key", 3).empty());
    ring.add({"worker"});
    CHECK(ring.owner("key") == "worker");
    CHECK(ring.owners("key", 3) == std::vector<std::string>{"worker"});
    const auto view = ring.view();
    const auto load = [](const ring_node&) { return 1U; };
    CHECK(view.pick("key", load, 1250)->name == "worker");
  }
}

TEST_CASE("an invalid change throws and leaves the ring unchanged", "[ring][classic]") {
  hash_ring ring{lifering::placement_options::classic()};
  ring.add({"a"});
  const auto before = ring.snapshot();
  const auto check_rejected = [](auto change, errc code, const std::string& message) {
    const auto thrown = thrown_by(change);
    CHECK(thrown.error() == code);
    CHECK_THAT(thrown.message(), Catch::Matchers::ContainsSubstring(message));
  };
  check_rejected([&] { ring.add({""}); }, errc::empty_name,
                 "name is empty: expected 1 to 255 bytes");
  check_rejected([&] { ring.add({"a"}); }, errc::duplicate_node,
                 "node \"a\" is specified more than once");
  check_rejected([&] { ring.add({std::string(256, 'x')}); }, errc::name_too_long,
                 "is too long: 256 bytes, but the limit is 255");
  check_rejected([&] { ring.remove("b"); }, errc::unknown_node, "no node named \"b\"");
  check_rejected([&] { ring.remove(""); }, errc::empty_name, "no node named \"\"");
  check_rejected([&] { ring.set_weight("b", {}); }, errc::unknown_node, "no node named \"b\"");
  check_rejected(
      [&] {
        ring.add({"b", {}, std::string(65, 'z')});
      },
      errc::zone_too_long, "the zone of node \"b\" is too long: 65 bytes, but the limit is 64");
  check_rejected([&] { ring.assign({{"b"}, {"c"}, {"b"}}); }, errc::duplicate_node, "node \"b\"");
  check_rejected([&] { ring.assign({{"b"}, {""}}); }, errc::empty_name, "name is empty");
  check_rejected([&] { before.with({""}); }, errc::empty_name, "name is empty");
  CHECK(same_ring(before, ring.view()));
  CHECK(ring.view().version() == before.version());

  CHECK(ring.add({std::string(255, 'x'), {}, std::string(64, 'z')}).changed);
}

TEST_CASE("a change that would exceed the maximum number of points is rejected",
          "[ring][classic]") {
  auto options = placement_options::classic();
  options.vnodes = 65'536;
  hash_ring ring{options};
  std::vector<ring_node> heavy;
  for (int i = 0; i < 11; ++i) {
    heavy.push_back({"n" + std::to_string(i), weight_of(100'000)});
  }
  CHECK(thrown_by([&] { ring.assign(heavy); }).error() == errc::too_many_points);
  CHECK(ring.size() == 0);
}

TEST_CASE("a ring with an invalid placement can't be constructed", "[ring][classic]") {
  CHECK(thrown_by([] {
          hash_ring{placement_options{.kind = lifering::placement_kind::classic, .label = "x"}};
        }).error() == errc::invalid_placement);
}

TEST_CASE("every value type of the ring can be printed", "[ring]") {
  hash_ring ring{placement_options::slots()};
  const auto before = ring.snapshot();
  CHECK(printed(ring.add({"a\n", 2.5, "west", 7})) ==
        "version 1 with 1 nodes, 4294967296 hashes moved");
  CHECK(printed(ring.assign(ring.nodes())) == "version 1 with 1 nodes, unchanged");
  CHECK(printed(ring.nodes()[0]) == "\"a\\x0a\" (weight 2.5, zone \"west\", epoch 7)");
  CHECK(printed(ring.view()) == "slots ring of 1 nodes, version 1");
  CHECK(printed(before) == "slots ring of 0 nodes, version 0");
  const auto difference = diff(before, ring.view());
  CHECK(printed(difference) == "4294967296 hashes moved in 1 ranges");
  CHECK(printed(difference.ranges()[0]) == "hashes 0-4294967295 from nobody to \"a\\x0a\"");
  CHECK(printed(lifering::diff_by::name) + printed(lifering::diff_by::instance) == "nameinstance");
  CHECK(printed(ring.placement()) == "slots");
  CHECK(printed(placement_kind::mixed) == "mixed");
}

TEST_CASE("a change that has no effect does not publish a new version", "[ring][classic]") {
  hash_ring ring{lifering::placement_options::classic()};
  CHECK(ring.add({"a"}).version == 1);
  const ring_change same = ring.assign({{"a"}});
  CHECK(!same.changed);
  CHECK(same.version == 1);
  CHECK(same.moved == 0);
  CHECK(same.fingerprint == ring.fingerprint());
  CHECK(!ring.set_weight("a", {}).changed);
  CHECK(ring.reset().changed);
  CHECK(!ring.reset().changed);
  CHECK(ring.view().version() == 2);
}

TEST_CASE("find() and owns() agree with the node that owner() returns", "[ring][classic]") {
  const hash_ring ring = ring_of(placement_options::classic(), address_nodes(5));
  const auto view = ring.view();
  for (const std::string& key : some_keys(10'000)) {
    const ring_node* owner = view.owner(key);
    REQUIRE(view.find(owner->name) == owner);
    REQUIRE(view.owns(owner->name, key));
  }
}

TEST_CASE("adding a third node moves about a third of the keys, and removing it restores the ring",
          "[ring][classic]") {
  hash_ring ring = ring_of(placement_options::classic(), {{"A"}, {"B"}});
  const auto two = ring.snapshot();
  const ring_change join = ring.add({"C"});
  CHECK(join.moved_share() > 0.2);
  CHECK(join.moved_share() < 0.47);
  const ring_change leave = ring.remove("C");
  CHECK(leave.moved == join.moved);
  CHECK(same_ring(two, ring.view()));
}

TEST_CASE("each of five nodes owns between 10% and 34% of 100,000 keys", "[ring][classic]") {
  const hash_ring ring = ring_of(placement_options::classic(), address_nodes(5));
  const auto view = ring.view();
  std::map<std::string, int> counts;
  for (const std::string& key : some_keys(100'000)) {
    ++counts[view.owner(key)->name];
  }
  REQUIRE(counts.size() == 5);
  for (const auto& [name, count] : counts) {
    CAPTURE(name);
    CHECK(count > 10'000);
    CHECK(count < 34'000);
  }
}

TEST_CASE("a hash equal to a point belongs to that point, and the next hash to the next point",
          "[ring][classic]") {
  // A hash that reads the number out of the text puts points where the test wants them.
  auto options = placement_options::classic();
  options.vnodes = 1;
  options.label = "{node}{i}";
  options.hash = [](std::string_view text) {
    return static_cast<std::uint32_t>(std::stoul(std::string{text}));
  };
  options.hash_id = 1;
  // The points are at 100, 2000 and 4294967290.
  const hash_ring ring = ring_of(options, {{"10"}, {"200"}, {"429496729"}});
  CHECK(ring.owner("0") == "10");
  CHECK(ring.owner("100") == "10");
  CHECK(ring.owner("101") == "200");
  CHECK(ring.owner("2000") == "200");
  CHECK(ring.owner("2001") == "429496729");
  CHECK(ring.owner("4294967290") == "429496729");
  CHECK(ring.owner("4294967291") == "10");
  CHECK(ring.owner("4294967295") == "10");
}

TEST_CASE("a view keeps returning the old owners after the ring changes", "[ring][classic]") {
  hash_ring ring = ring_of(placement_options::classic(), {{"a"}});
  const auto old = ring.view();
  const auto kept = old.keep();
  ring.assign({{"b"}});
  CHECK(old.owner("key")->name == "a");
  CHECK(kept.owner("key")->name == "a");
  CHECK(ring.owner("key") == "b");
  CHECK(old.version() + 1 == ring.view().version());
}

TEST_CASE("a snapshot stays valid after its ring is destroyed", "[ring][classic]") {
  const auto kept = ring_of(placement_options::classic(), {{"a"}, {"b"}}).snapshot();
  CHECK(kept.size() == 2);
  CHECK(kept.owner("key") != nullptr);
  CHECK(kept.placement().kind == placement_kind::classic);
}

TEST_CASE("a thread can hold many views of several rings at the same time", "[ring][classic]") {
  hash_ring first = ring_of(placement_options::classic(), {{"a"}});
  hash_ring second = ring_of(placement_options::classic(), {{"x"}});
  std::vector<lifering::ring_view> views;
  for (int i = 0; i < 50; ++i) {
    views.push_back(first.view());
    views.push_back(second.view());
    first.assign({{"a" + std::to_string(i)}});
  }
  for (std::size_t i = 0; i < views.size(); ++i) {
    const std::size_t age = i / 2;
    const std::string first_owner = age == 0 ? "a" : "a" + std::to_string(age - 1);
    CHECK(views[i].owner("key")->name == (i % 2 == 0 ? first_owner : "x"));
  }
}

TEST_CASE("moving a view transfers its ring state to the target", "[ring][classic]") {
  hash_ring ring = ring_of(placement_options::classic(), {{"a"}});
  auto first = ring.view();
  auto second = std::move(first);
  ring.assign({{"b"}});
  CHECK(second.owner("key")->name == "a");
  second = ring.view();
  CHECK(second.owner("key")->name == "b");
}
