// Anti-entropy in large clusters: a small difference never costs an exchange of whole views.
#include <variant>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

std::vector<record_ptr> other_members(std::uint32_t count) {
  std::vector<record_ptr> all;
  for (std::uint32_t i = 0; i < count; ++i) {
    record_fields fields;
    fields.name = "shop-7d9f8b6c54-" + std::to_string(i);
    fields.epoch = make_epoch(1, i + 1);
    fields.incarnation = 1;
    fields.address = endpoint::v4({10, 9, std::uint8_t(i >> 8), std::uint8_t(i)}, 7946);
    all.push_back(make_record(fields));
  }
  return all;
}

}  // namespace

TEST_CASE("datagrams repair a single difference between two views of any size", "[swim]") {
  const auto [size, budget, differences] = GENERATE(table<std::uint32_t, std::size_t, unsigned>(
      {{1000, 1255, 5}, {8000, 800, 5}, {16000, 1255, 40}}));  // 1255 is left with encryption.
  const std::vector<record_ptr> older = other_members(size);
  for (unsigned odd = 0; odd < differences; ++odd) {
    config settings;
    settings.datagram_budget = budget;
    test_cluster cluster(2, settings, odd);
    cluster.form();
    cluster.run_for(2s);
    auto newer = older;
    newer[odd] = with_state(older[odd], 2, member_state::alive);
    cluster.machine(0).adopt_view(cluster.now(), older);
    cluster.machine(1).adopt_view(cluster.now(), newer);
    std::size_t streams = 0;
    cluster.rejects_stream = [&streams](std::size_t, std::size_t) { return ++streams > 0; };
    cluster.command(odd % 2, probe_command{cluster.name(1 - odd % 2)});
    cluster.run_for(20ms);
    CAPTURE(size, budget, odd);
    CHECK(cluster.same_view());
    CHECK(streams == 0);
  }
}

TEST_CASE(
    "a request to compare member lists gets an empty response if the lists match or the rate limit "
    "is exceeded",
    "[swim]") {
  fixture tested(5);
  tested.receive(1, tested.packet_with(1, view_compare{{tested.machine.view_digest()}}));
  REQUIRE(tested.datagrams_with<view_summary>().size() == 1);
  CHECK(std::get<view_summary>(tested.datagrams_with<view_summary>().back().content.body)
            .buckets.empty());
  for (int i = 0; i < 500; ++i)
    tested.receive(1, tested.packet_with(1, view_compare{{1}}));
  REQUIRE(tested.datagrams_with<view_summary>().size() == 501);
  CHECK(
      std::get<view_summary>(tested.datagrams_with<view_summary>()[1].content.body).names.size() ==
      6);
  CHECK(std::get<view_summary>(tested.datagrams_with<view_summary>().back().content.body)
            .buckets.empty());
}

TEST_CASE("an empty summary ends a view comparison, and a missing response causes a retry",
          "[swim]") {
  const bool has_response = GENERATE(true, false);
  fixture tested(5);
  tested.run_for(1s);
  packet differing = tested.packet_from(1);
  differing.from.view_digest += 1;
  differing.set_ping(1, "m0", tested.machine.self()->epoch);
  tested.receive(1, differing);
  REQUIRE(tested.datagrams_with<view_compare>().size() == 1);
  tested.make_all_unresponsive();  // An ack with our digest would end the comparison too.
  if (has_response) tested.receive(1, tested.packet_with(1, view_summary{1, {}, {}, {}}));
  tested.run_for(2s);
  CHECK((tested.datagrams_with<view_compare>().size() == 1) == has_response);
}

TEST_CASE("full views are exchanged over a stream if a summary does not fit in a datagram",
          "[swim]") {
  config settings = paper_settings();
  settings.datagram_budget = 80;
  fixture tested(5, settings);
  tested.receive(1, tested.packet_with(1, view_compare{{1}}));
  CHECK(tested.streams.size() == 1);
}

TEST_CASE("at most 480 view comparisons get a full summary in each probe interval", "[swim]") {
  fixture tested(5);
  for (int interval = 0; interval < 2; ++interval) {
    tested.datagrams.clear();
    for (int i = 0; i < 500; ++i)
      tested.receive(1, tested.packet_with(1, view_compare{{1}}));
    CHECK(std::ranges::count_if(
              tested.datagrams_with<view_summary>(), [](const fixture::sent& reply) {
                return !std::get<view_summary>(reply.content.body).buckets.empty();
              }) == 480);
    tested.run_for(1s);
  }
}

TEST_CASE("requested view entries are sent in up to eight datagrams, or over TCP if they need more",
          "[swim]") {
  bool has_used_eight = false;
  for (std::size_t count = 20; count <= 500; count += 20) {
    fixture tested(500);
    view_delta request;
    for (std::size_t peer = 1; peer <= count; ++peer)
      request.wanted.push_back(hash_bytes(fixture::name(peer)));
    tested.receive(1, tested.packet_with(1, request));
    const bool by_stream = !tested.streams.empty();
    CAPTURE(count);
    CHECK(tested.machine.stats().delta_entries_sent == (by_stream ? 0 : count));
    CHECK(tested.datagrams.size() <= (by_stream ? 0 : 8));
    has_used_eight = has_used_eight || tested.datagrams.size() == 8;
  }
  CHECK(has_used_eight);
}
