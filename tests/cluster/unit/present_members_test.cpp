// The present members: immutable member lists, and which changes affect the ring.
#include "cluster/lifecycle/present_members.hpp"

#include <lifering/cluster/member.hpp>

#include "support/catch.hpp"

using lifering::member_phase;
using lifering::member_state;
using lifering::weight;
using lifering::cluster_detail::find_member;
using lifering::cluster_detail::present_members;
using lifering::cluster_detail::ring_nodes;
using lifering::swim::make_record;
using lifering::swim::record_fields;

namespace {

record_fields make(std::string name) {
  record_fields result;
  result.name = std::move(name);
  result.epoch = 1;
  return result;
}

auto apply(present_members& present, const record_fields& subject) {
  return present.apply(make_record(subject));
}

}  // namespace

TEST_CASE("a published list is sorted by bytes and never changes", "[present_members]") {
  present_members present;
  for (const auto* name : {"b", "\xff", "a", "ab"})
    apply(present, make(name));
  const auto first = present.publish();
  apply(present, make("c"));
  const auto second = present.publish();

  REQUIRE(first->size() == 4);
  CHECK((*first)[0]->name() == "a");
  CHECK((*first)[1]->name() == "ab");
  CHECK((*first)[2]->name() == "b");
  CHECK((*first)[3]->name() == "\xff");
  CHECK(second->size() == 5);
  CHECK_FALSE(find_member(*first, "c"));
  REQUIRE(find_member(*second, "c"));
  CHECK(find_member(*second, "c")->name() == "c");
}

TEST_CASE("an application finds a member of its list by name", "[present_members]") {
  std::vector<lifering::member> members(3);
  members[0].name = "a";
  members[1].name = "ab";
  members[2].name = "\xff";
  const lifering::member_list all(members);
  for (std::size_t i = 0; i < members.size(); ++i)
    CHECK(all.find(members[i].name) == &all[i]);
  for (const auto* other : {"", "aa", "b", "\xff\xff"})
    CHECK(all.find(other) == nullptr);
  CHECK(lifering::member_list().find("a") == nullptr);
}

TEST_CASE("a list without changes is published without a copy", "[present_members]") {
  present_members present;
  apply(present, make("a"));
  CHECK(present.publish() == present.publish());
}

TEST_CASE(
    "the ring changes with the serving members, their epochs, weights and zones, and nothing else",
    "[present_members]") {
  present_members present;
  auto subject = make("a");
  const auto changes_ring = [&] {
    apply(present, subject);
    return present.take_ring_changes() > 0;
  };
  CHECK(changes_ring());
  CHECK_FALSE(changes_ring());
  subject.metadata = "m";
  subject.incarnation = 7;
  CHECK_FALSE(changes_ring());
  subject.epoch = 9;
  CHECK(changes_ring());
  subject.state = member_state::suspect;
  CHECK_FALSE(changes_ring());
  subject.weight = *weight::parse("2");
  CHECK(changes_ring());
  subject.zone = "z";
  CHECK(changes_ring());
  subject.phase = member_phase::draining;
  CHECK(changes_ring());
  subject.weight = weight{};
  CHECK_FALSE(changes_ring());
  subject.phase = member_phase::serving;
  CHECK(changes_ring());
  subject.state = member_state::left;
  CHECK(changes_ring());
}

TEST_CASE("only members that serve are nodes", "[present_members]") {
  present_members present;
  auto joining = make("joining");
  joining.phase = member_phase::joining;
  auto draining = make("draining");
  draining.phase = member_phase::draining;
  auto observer = make("observer");
  observer.weight = *weight::parse("0");
  auto suspect = make("suspect");
  suspect.state = member_state::suspect;
  for (const auto& each : {joining, draining, observer, suspect})
    apply(present, each);

  auto placement = lifering::placement_options::slots();
  const auto nodes = ring_nodes(*present.publish(), {}, placement);
  REQUIRE(nodes.size() == 2);
  CHECK(nodes[0].name == "observer");
  CHECK(nodes[0].weight.owns_nothing());
  CHECK(nodes[1].name == "suspect");
}

TEST_CASE("the services digest follows what only service rings depend on", "[present_members]") {
  present_members present;
  auto subject = make("a");
  const auto changes_digest = [&] {
    const auto before = present.services_digest();
    apply(present, subject);
    return present.services_digest() != before;
  };
  CHECK_FALSE(changes_digest());
  subject.services = {{"db", "a:1"}};
  CHECK(changes_digest());
  subject.services = {{"db", "a:2"}};
  CHECK_FALSE(changes_digest());
  subject.services = {{"web", "a:2"}};
  CHECK(changes_digest());
  subject.claims["web"].segment_bits = 4;
  CHECK(changes_digest());
  subject.claims["web"].pins = {{"key", 1}};
  CHECK(changes_digest());
  CHECK(present.take_ring_changes() == 1);  // Only the join has changed the cluster ring.
  subject.state = member_state::left;
  apply(present, subject);
  CHECK(present.services_digest() == 0);
}

TEST_CASE("a peer's claims that the placement can't have are left out", "[present_members]") {
  present_members present;
  auto subject = make("a");
  subject.claims[""] = {.pins = {{"key", 1}}, .segments = {16}};
  apply(present, subject);
  const auto claims_with = [&](lifering::placement_options placement) {
    return ring_nodes(*present.publish(), {}, placement).at(0).claims;
  };
  CHECK((claims_with(lifering::placement_options::slots(5)) == subject.claims[""]));
  subject.claims[""].segments.clear();
  CHECK((claims_with(lifering::placement_options::slots(4)) == subject.claims[""]));
  CHECK((claims_with(lifering::placement_options::classic()) == lifering::ring_claims{}));
}
