// The present members: immutable member lists, and which changes affect the ring.
#include "cluster/lifecycle/present_members.hpp"

#include <lifering/cluster/member.hpp>

#include "support/assertions/catch.hpp"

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

auto apply(present_members& present, const record_fields& fields) {
  return present.apply(make_record(fields));
}

}  // namespace

TEST_CASE("a published member list is sorted bytewise by name, and later changes don't modify it",
          "[present_members]") {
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

TEST_CASE("member_list::find() returns the member with that name, or null", "[present_members]") {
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
    "the ring changes only if a member starts or stops serving, or a serving member's epoch, "
    "weight or zone changes",
    "[present_members]") {
  present_members present;
  auto fields = make("a");
  const auto changes_ring = [&] {
    apply(present, fields);
    return present.take_ring_changes() > 0;
  };
  CHECK(changes_ring());
  CHECK_FALSE(changes_ring());
  fields.metadata = "m";
  fields.incarnation = 7;
  CHECK_FALSE(changes_ring());
  fields.epoch = 9;
  CHECK(changes_ring());
  fields.state = member_state::suspect;
  CHECK_FALSE(changes_ring());
  fields.weight = *weight::parse("2");
  CHECK(changes_ring());
  fields.zone = "z";
  CHECK(changes_ring());
  fields.phase = member_phase::draining;
  CHECK(changes_ring());
  fields.weight = weight{};
  CHECK_FALSE(changes_ring());
  fields.phase = member_phase::serving;
  CHECK(changes_ring());
  fields.state = member_state::left;
  CHECK(changes_ring());
}

TEST_CASE("ring_nodes() includes only members in the serving phase", "[present_members]") {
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

TEST_CASE(
    "the checksum of the service rings changes with a member's services, but not with "
    "their addresses",
    "[present_members]") {
  present_members present;
  auto fields = make("a");
  const auto changes_digest = [&] {
    const auto before = present.services_digest();
    apply(present, fields);
    return present.services_digest() != before;
  };
  CHECK_FALSE(changes_digest());
  fields.services = {{"db", "a:1"}};
  CHECK(changes_digest());
  fields.services = {{"db", "a:2"}};
  CHECK_FALSE(changes_digest());
  fields.services = {{"web", "a:2"}};
  CHECK(changes_digest());
  CHECK(present.take_ring_changes() == 1);  // Only the join has changed the cluster ring.
  fields.state = member_state::left;
  apply(present, fields);
  CHECK(present.services_digest() == 0);
}

TEST_CASE("ring_nodes() ignores claims that are invalid for the placement", "[present_members]") {
  present_members present;
  auto fields = make("a");
  fields.claims = {.pins = {{"key", 1}}, .segments = {16}};
  apply(present, fields);
  const auto claims_with = [&](lifering::placement_options placement) {
    return ring_nodes(*present.publish(), {}, placement).at(0).claims;
  };
  CHECK((claims_with(lifering::placement_options::slots(5)) == fields.claims));
  CHECK((claims_with(lifering::placement_options::slots(4)) == lifering::ring_claims{}));
  CHECK((claims_with(lifering::placement_options::classic()) == lifering::ring_claims{}));
}
