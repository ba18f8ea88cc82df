// The validation and the id of placement_options.
#include <lifering/ring.hpp>
#include <lifering/ring/placement.hpp>
#include <set>

#include "base/text.hpp"
#include "ring_support.hpp"
#include "support/assertions/catch.hpp"

using namespace ring_test;

namespace {

std::uint32_t some_hash(std::string_view) {
  return 7;
}

std::string problem_text(const placement_options& options) {
  const auto found = options.validate();
  if (found) {
    CHECK(found->code == lifering::errc::invalid_placement);
  }
  return found ? found->text : "";
}

/// The text that a ring hashes for a node's point of that index.
std::string label(std::string format, std::string node, std::uint32_t index) {
  static std::string last_hashed;
  const auto remember = [](std::string_view text) {
    last_hashed = text;
    return std::uint32_t{0};
  };
  ring_of({.kind = lifering::placement_kind::classic,
           .vnodes = index + 1,
           .label = format,
           .hash = remember,
           .hash_id = 1},
          {{node}});
  return last_hashed;
}

}  // namespace

TEST_CASE("the three predefined placements are valid", "[ring][placement]") {
  CHECK(problem_text(placement_options::classic()).empty());
  CHECK(problem_text(placement_options::mixed()).empty());
  CHECK(problem_text(placement_options::slots()).empty());
}

TEST_CASE("validate() rejects nodes that require too many points, and reports the number",
          "[ring][placement]") {
  const std::vector<lifering::ring_node> nodes(1025, {"n"});  // The names don't affect the count.
  auto options = placement_options::classic();
  options.vnodes = 65'536;
  CHECK_FALSE(options.validate(std::span{nodes}.first(1024)));
  const auto found = options.validate(nodes);
  REQUIRE(found);
  CHECK(found->code == lifering::errc::too_many_points);
  CHECK(found->text ==
        "ring is too large: with vnodes=65536, the weights require 67174400 points, but the limit "
        "is 67108864; reduce vnodes or the weights");
  CHECK_FALSE(placement_options::slots().validate(nodes));
}

TEST_CASE("the error for an invalid placement option states the value and what was expected",
          "[ring][placement]") {
  auto options = placement_options::classic();
  options.vnodes = 65'537;
  CHECK(problem_text(options) ==
        "invalid vnodes value 65537: expected 1 to 65536, or 0 for the default of 150");

  options = placement_options::slots();
  options.segment_bits = 0;
  CHECK(
      problem_text(options) ==
      "invalid segment_bits value 0: expected 1 to 22 (the base-2 logarithm of the segment count)");
  options.segment_bits = 23;
  CHECK(!problem_text(options).empty());

  options = placement_options::classic();
  options.label = "{node}";
  CHECK(problem_text(options) ==
        "invalid label \"{node}\": expected exactly one {node} and one {i}");
  for (const char* bad : {"", "x", "{i}", "{node}{node}{i}", "{node}{i}{i}", "{NODE}{i}"}) {
    options.label = bad;
    CHECK(!problem_text(options).empty());
  }
  options.label = "{node}{i}" + std::string(250, 'x');
  CHECK(problem_text(options) == "label is too long: 259 bytes, but the limit is 255");

  options = placement_options::classic();
  options.hash = some_hash;
  CHECK(problem_text(options) == "hash_id must be nonzero when a custom hash function is set");
  options.hash_id = 5;
  CHECK(problem_text(options).empty());
  options.hash = nullptr;
  CHECK(problem_text(options) ==
        "invalid hash_id 5: expected 0 when no custom hash function is set");

  options = placement_options::classic();
  options.kind = static_cast<placement_kind>(9);
  CHECK(problem_text(options) == "unknown placement kind 9: expected classic, mixed or slots");
}

TEST_CASE(
    "a placement's id changes with each option that affects owners, but not with an explicit "
    "default",
    "[ring][placement]") {
  std::set<std::uint64_t> ids;
  std::size_t count = 0;
  const auto differs = [&](const placement_options& options) {
    ids.insert(options.id());
    return ids.size() == ++count;
  };
  auto options = placement_options::classic();
  CHECK(differs(options));
  CHECK(differs(placement_options::mixed()));
  CHECK(differs(placement_options::slots()));
  options.vnodes = 151;
  CHECK(differs(options));
  options = placement_options::classic();
  options.label = "{node}-{i}";
  CHECK(differs(options));
  options = placement_options::classic();
  options.hash = some_hash;
  options.hash_id = 1;
  CHECK(differs(options));
  options = placement_options::slots();
  options.segment_bits = 17;
  CHECK(differs(options));

  options = placement_options::classic();
  options.vnodes = 150;
  CHECK(options.id() == placement_options::classic().id());
}

TEST_CASE("the default placement is slots", "[ring][placement]") {
  CHECK(placement_options{} == placement_options::slots());
  CHECK(placement_options{.segment_bits = 12} == placement_options::slots(12));
  CHECK(problem_text({.segment_bits = 12}).empty());
}

TEST_CASE("an option that applies only to another kind of placement is rejected",
          "[ring][placement]") {
  for (auto options : {placement_options::classic(), placement_options::mixed()}) {
    const std::string kind{to_string(options.kind)};
    options.segment_bits = 12;
    CHECK(
        problem_text(options) ==
        "the " + kind +
            " placement does not support the segment_bits option (set to 12); use vnodes and label "
            "instead, or switch to the slots placement");
    options.segment_bits = 14;
    CHECK(problem_text(options).empty());
  }
  auto options = placement_options::slots();
  options.vnodes = 200;
  CHECK(problem_text(options) ==
        "the slots placement does not support the vnodes option (set to 200); use segment_bits "
        "instead, or switch to the classic or mixed placement");
  options.vnodes = 0;
  options.label = "{node}-{i}";
  CHECK(problem_text(options) ==
        "the slots placement does not support the label option (set to \"{node}-{i}\"); use "
        "segment_bits instead, or switch to the classic or mixed placement");
}

TEST_CASE("parse_placement() accepts the names of the built-in placements and rejects other words",
          "[ring][placement]") {
  for (const auto kind : {placement_kind::classic, placement_kind::mixed, placement_kind::slots}) {
    CHECK(lifering::parse_placement(to_string(kind)) == kind);
  }
  CHECK(!lifering::parse_placement("ketama"));
  CHECK(!lifering::parse_placement(""));
}

TEST_CASE("a point's label is the template with the node's name and the point's index substituted",
          "[ring][placement]") {
  CHECK(label("{node}#{i}", "a", 0) == "a#0");
  CHECK(label("{node}-{i}", "10.0.0.1:80", 149) == "10.0.0.1:80-149");
  CHECK(label("{i}{node}", "x", 12) == "12x");
  CHECK(label("v1/{i}/{node}!", "{i}", 65535) == "v1/65535/{i}!");
}

TEST_CASE(
    "a node of positive weight gets a proportional number of points, rounded, and at least one",
    "[ring][placement]") {
  const auto points_of = [](std::uint32_t vnodes, lifering::weight weight) {
    return ring_of({.kind = lifering::placement_kind::classic, .vnodes = vnodes}, {{"a", weight}})
        .points();
  };
  CHECK(points_of(150, weight_of(1000)) == 150);
  CHECK(points_of(150, weight_of(0)) == 0);
  CHECK(points_of(150, weight_of(500)) == 75);
  CHECK(points_of(150, weight_of(10)) == 2);
  CHECK(points_of(1, weight_of(10)) == 1);
  CHECK(points_of(150, weight_of(100'000)) == 15'000);
  // Exactly 2^32 points, which must not overflow to 0.
  CHECK_THROWS_AS(points_of(65'536, weight_of(65'536'000)), std::system_error);
}

TEST_CASE("a warning lists the nodes that get no segment", "[ring][placement]") {
  placement_options few = placement_options::slots();
  few.segment_bits = 10;
  const auto nodes = address_nodes(300);
  const hash_ring ring = ring_of(few, nodes);
  const auto view = ring.view();
  std::vector<std::string> idle;
  for (const ring_node& node : nodes) {
    if (view.share(node.name) == 0) idle.push_back(node.name);
  }
  REQUIRE(!idle.empty());
  const auto warnings = few.warnings(nodes);
  REQUIRE(warnings.size() == 1);
  std::sort(idle.begin(), idle.end());
  CHECK(warnings.front() ==
        lifering::base::name_list(idle) +
            " will receive no keys because the ring has only 1024 segments (2^10); increase the "
            "segment_bits option, or make the node weights more even");
  // A node of weight 0 wants no segment.
  CHECK(few.warnings(std::vector<ring_node>{{"a"}, {"b", weight_of(10)}, {"c", weight_of(0)}})
            .empty());
  CHECK(placement_options::slots().warnings(nodes).empty());
}

TEST_CASE("each option is valid at both ends of its range", "[ring][placement]") {
  const std::string longest_label = "{node}{i}" + std::string(246, 'x');
  CHECK(problem_text({.kind = placement_kind::classic, .vnodes = 65'536, .label = longest_label})
            .empty());
  CHECK(problem_text(placement_options::slots(1)).empty());
  CHECK(problem_text(placement_options::slots(22)).empty());
  const auto invalid = placement_options::slots(23);
  CHECK(invalid.warnings({}) == std::vector{problem_text(invalid)});
  CHECK(invalid.validate(std::span<const ring_node>{}));
}

TEST_CASE("a warning reports two nodes whose labels can collide", "[ring][placement]") {
  struct row {
    const char *label, *longer, *shorter;
    bool collide;
  };
  for (const row& each : {row{"{i}{node}", "90a", "a", true},
                          {"{node}{i}", "a09", "a", true},
                          {"{i}{node}", "a9", "a", false},
                          {"{node}{i}", "9a", "a", false},
                          {"{i}{node}", "b1a", "a", false},
                          {"{node}{i}", "a1", "b", false},
                          {"{node}-{i}", "a1", "a", false}}) {
    const placement_options options{.kind = placement_kind::classic, .label = each.label};
    std::vector<std::string> expected;
    if (each.collide) {
      expected.push_back(std::string("nodes \"") + each.longer + "\" and \"" + each.shorter +
                         "\" can have identical virtual node labels because the label template \"" +
                         options.label + "\" is ambiguous; add a separator between {node} and {i}");
    }
    CHECK(options.warnings(std::vector<ring_node>{{each.longer}, {each.shorter}}) == expected);
  }
}
