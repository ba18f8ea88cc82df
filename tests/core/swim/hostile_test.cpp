// Unknown senders, unhealthy members and late copies of packets have no effect beyond documented
// limits.
#include <lifering/error.hpp>
#include <limits>
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

constexpr std::uint64_t max_uint64 = std::numeric_limits<std::uint64_t>::max();

}  // namespace

TEST_CASE(
    "a suspicion is dropped unless its accuser is another present member with its current epoch",
    "[swim][hostile]") {
  fixture tested(9, paper_settings());
  tested.receive(8, tested.left(8));
  struct bad_accuser {
    const char* why;
    std::string accuser;
    std::uint64_t epoch;
  };
  const bad_accuser cases[] = {
      {"empty", "", 0},
      {"empty with an epoch", "", tested.record_of(1)->epoch},
      {"unknown", "nobody", 7},
      {"the accused member itself", "m9", tested.record_of(9)->epoch},
      {"a lower epoch", "m1", tested.record_of(1)->epoch - 1},
      {"a higher epoch", "m1", tested.record_of(1)->epoch + 1},
      {"one that has left", "m8", tested.record_of(8)->epoch},
  };
  std::uint64_t dropped = 0;
  for (const bad_accuser& bad : cases) {
    update item = tested.suspect(9, 1);
    item.accuser = bad.accuser;
    item.accuser_epoch = bad.epoch;
    tested.receive(2, item);
    CAPTURE(bad.why);
    CHECK(tested.state(9) == member_state::alive);
    CHECK(tested.machine.stats().dropped_bad_accuser == ++dropped);
  }
  tested.receive(2, tested.suspect(9, 1));
  CHECK(tested.state(9) == member_state::suspect);
}

TEST_CASE("a failure with too few accusers counts only as a suspicion", "[swim][hostile]") {
  fixture tested(9, paper_settings());
  tested.unresponsive.insert(9);
  for (int reports = 0; reports < 2; ++reports) {
    tested.receive(1, tested.failed(9, 1, 2));
    CHECK(tested.state(9) == member_state::suspect);
    tested.run_for(1s);
  }
  CHECK(tested.count(event_kind::failed) == 0);
  tested.receive(1, tested.failed(9, 1, 3));
  CHECK(tested.state(9) == member_state::failed);
}

TEST_CASE("updates that exceed the maximum incarnation are dropped and counted",
          "[swim][hostile]") {
  fixture tested(9, paper_settings());
  const std::uint64_t edge = max_incarnation;
  const std::uint64_t beyond = edge + 1;
  std::uint64_t dropped = 0;
  for (const std::uint64_t incarnation : {beyond, max_uint64}) {
    tested.receive(1, tested.alive(9, incarnation));
    tested.receive(1, tested.suspect(9, 1, incarnation));
    tested.receive(1, tested.failed(9, 1, 9, incarnation));
    CHECK(tested.machine.stats().dropped_beyond_window == (dropped += 3));
  }
  view_entry entry;
  REQUIRE(tested.machine.find_member("m9", entry));
  CHECK(entry.incarnation == 1);
  CHECK(entry.state == member_state::alive);
  tested.receive(1, tested.alive(9, edge));
  REQUIRE(tested.machine.find_member("m9", entry));
  CHECK(entry.incarnation == edge);
}

TEST_CASE("an update that increases a member's epoch by more than the allowed step is dropped",
          "[swim][hostile]") {
  fixture tested(9, paper_settings());
  const auto process = [&](std::uint64_t generation) {
    record_fields content = fields_of(*tested.record_of(9));
    content.epoch = make_epoch(generation, 9);
    update result;
    result.record = make_record(content);
    result.incarnation = content.incarnation;
    return result;
  };
  tested.receive(1, process(1 + generation_window + 1));
  tested.receive(1, process(generation_of(max_uint64)));
  CHECK(tested.machine.stats().dropped_beyond_window == 2);
  CHECK(tested.count(event_kind::updated) == 0);
  tested.receive(1, process(1 + generation_window));
  CHECK(tested.count(event_kind::updated, "m9") == 1);
}

TEST_CASE("an update about the local member with an out-of-range incarnation is dropped",
          "[swim][hostile]") {
  fixture tested(9, paper_settings());
  const auto before = tested.machine.self();
  tested.receive(1, tested.suspect(0, 1, max_uint64));
  tested.receive(1, tested.failed(0, 1, 9, max_uint64));
  update forged_item = tested.alive(0, max_uint64);
  tested.receive(1, forged_item);
  CHECK(tested.machine.self() == before);
  CHECK(tested.machine.present_members() == 10);
  CHECK(tested.machine.stats().dropped_beyond_window == 3);
  tested.receive(1, tested.failed(0, 1, 9, 1));
  CHECK(tested.machine.self()->incarnation == 2);
}

TEST_CASE("a member whose leave was forged rejoins immediately with a new epoch",
          "[swim][hostile]") {
  fixture tested(9, paper_settings());
  const auto before = tested.machine.self()->epoch;
  update forged_item;
  forged_item.kind = update_kind::left;
  forged_item.name = "m0";
  forged_item.epoch = before;
  forged_item.incarnation = 1;
  tested.receive(1, forged_item);
  CHECK(tested.machine.self()->epoch > before);
  view_entry entry;
  REQUIRE(tested.machine.find_member("m0", entry));
  CHECK(entry.state == member_state::alive);
  tested.ping_machine(2, 1);
  CHECK(tested.mentions(0, update_kind::alive) == 1);
}

TEST_CASE("a member without peers stays alive after receiving forged updates about itself",
          "[swim][hostile]") {
  protocol fresh(paper_settings(), fields_of(*fixture(0).record_of(0)), base::rng(1), start_time);
  fixture others(3);
  effects out;
  packet first = others.packet_from(1);
  first.updates = {others.suspect(0, 1), others.failed(0, 1, 9), others.alive(0, 1), others.left(0),
                   others.suspect(0, 0)};
  const auto process = fresh.self()->epoch;
  fresh.handle(start_time, packet_received{others.record_of(1)->address, first}, out);
  CHECK(fresh.present_members() == 1);
  CHECK(fresh.self()->epoch >
        process);  // It has increased its epoch above that of the `left` update.
  view_entry entry;
  REQUIRE(fresh.find_member("m0", entry));
  CHECK(entry.state == member_state::alive);
  CHECK(fresh.self()->name() == "m0");
  CHECK(fresh.self()->address == others.record_of(0)->address);
}

TEST_CASE("a flood of fake members stops at the member limit, and evicts no real member",
          "[swim][hostile]") {
  config settings = paper_settings();
  settings.limits.members = 20;
  fixture tested(9, settings);
  for (std::size_t peer = 1000; peer < 3000; ++peer)
    tested.receive(1, tested.alive(peer, 1));
  CHECK(tested.machine.present_members() == 20);
  CHECK(tested.machine.queued_updates() <= 20);
  CHECK(tested.machine.stats().dropped_member_limit == 2000 - 10);
  for (std::size_t peer = 1; peer <= 9; ++peer)
    CHECK(tested.state(peer) == member_state::alive);
  tested.receive(1, tested.alive(1, 2));  // Updates about known members are still applied.
  view_entry entry;
  REQUIRE(tested.machine.find_member("m1", entry));
  CHECK(entry.incarnation == 2);
}

TEST_CASE("suspicions that falsely list the local member as the accuser are dropped",
          "[swim][hostile]") {
  fixture tested(30);
  for (std::size_t target = 1; target <= 30; ++target)
    tested.receive(2, tested.suspect(target, 0));
  CHECK(tested.count(event_kind::suspected) == 0);
  CHECK(tested.machine.stats().dropped_bad_accuser == 30);
}

TEST_CASE("a failure is dropped if its accuser is unknown, missing or the accused member itself",
          "[swim][hostile]") {
  fixture tested(9);
  for (const char* accuser : {"nobody", "", "m9"}) {
    update item = tested.failed(9, 1, 99);
    item.accuser = accuser;
    tested.receive(1, item);
    CHECK(tested.state(9) == member_state::alive);
  }
  CHECK(tested.machine.stats().dropped_bad_accuser == 3);
}

TEST_CASE("an unknown member with an out-of-range epoch is not admitted", "[swim][hostile]") {
  fixture tested(3);
  record_fields content = fields_of(*tested.alive(50, 1).record);
  for (const std::uint64_t epoch : {max_uint64, make_epoch(generation_window + 1, 0)}) {
    content.epoch = epoch;
    update item;
    item.record = make_record(content);
    item.incarnation = 1;
    tested.receive(1, item);
  }
  CHECK(tested.machine.present_members() == 4);
  CHECK(tested.machine.stats().dropped_beyond_window == 2);
}

TEST_CASE("no update makes a member publish an epoch or incarnation that its peers would reject",
          "[swim][hostile]") {
  for (const std::uint64_t beyond : {0u, 1u, 2u}) {
    fixture epochs(3);
    update newer = epochs.suspect(0, 1);
    newer.epoch = make_epoch(generation_window + beyond, 9);
    epochs.receive(1, newer);
    CHECK((generation_of(epochs.machine.self()->epoch) > 1) == (beyond == 0));
    CHECK(generation_of(epochs.machine.self()->epoch) <= 1 + generation_window);

    fixture incarnations(3);
    incarnations.receive(1, incarnations.suspect(0, 1, max_incarnation + beyond));
    CHECK((generation_of(incarnations.machine.self()->epoch) == 2) == (beyond == 0));
    CHECK(incarnations.machine.self()->incarnation == 1);
  }
}

TEST_CASE("a packet with a different placement is dropped, including its updates",
          "[swim][hostile]") {
  config settings = paper_settings();
  settings.placement = 5;
  fixture tested(9, settings);
  packet foreign = tested.packet_with(1, ping{7, "m0", tested.machine.self()->epoch});
  foreign.from.placement = 6;
  foreign.updates.push_back(tested.left(9));
  tested.receive(1, foreign);
  CHECK(tested.machine.stats().dropped_wrong_placement == 1);
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.datagrams.empty());
  foreign.from.placement = 5;
  tested.receive(1, foreign);
  CHECK(tested.state(9) == member_state::left);
  CHECK(tested.datagrams_with<ack>().size() == 1);
}

TEST_CASE("a packet that claims to come from the local member is dropped, including its updates",
          "[swim][hostile]") {
  fixture tested(9, paper_settings());
  packet mirror = tested.packet_with(1, ping{7, "m0", tested.machine.self()->epoch});
  mirror.from.name = "m0";
  mirror.from.epoch = tested.machine.self()->epoch;
  mirror.updates.push_back(tested.left(9));
  tested.receive(1, mirror);
  CHECK(tested.machine.stats().dropped_from_self == 1);
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.datagrams.empty());

  // On a stream, the sender receives the reason.
  const auto stream = stream_id{accepted_stream_bit | 1};
  tested.handle(stream_accepted{stream, tested.record_of(1)->address});
  tested.handle(stream_received{stream, mirror});
  CHECK(tested.machine.stats().dropped_from_self == 2);
  CHECK(tested.state(9) == member_state::alive);
  REQUIRE(tested.frames.size() == 1);
  const auto* content = std::get_if<swim::rejection>(&tested.frames.front().content.body);
  REQUIRE(content);
  CHECK(content->reason == rejection_reason::ourselves);
}

TEST_CASE("a packet without a sender name or epoch is dropped", "[swim][hostile]") {
  fixture tested(9, paper_settings());
  packet nameless = tested.packet_with(1, ping{7, "m0", tested.machine.self()->epoch});
  nameless.from.name.clear();
  tested.receive(1, nameless);
  packet without_epoch = tested.packet_with(1, ping{7, "m0", tested.machine.self()->epoch});
  without_epoch.from.epoch = 0;
  tested.receive(1, without_epoch);
  CHECK(tested.machine.stats().dropped_bad_sender == 2);
  CHECK(tested.datagrams.empty());
}

TEST_CASE("a ping that is addressed to another name or epoch is not acked", "[swim][hostile]") {
  fixture tested(9, paper_settings());
  tested.run_for(3s);  // The cluster is stable by now.
  tested.datagrams.clear();
  const auto process = tested.machine.self()->epoch;
  tested.receive(1, tested.packet_with(1, ping{7, "m5", tested.record_of(5)->epoch}));
  tested.receive(1, tested.packet_with(1, ping{8, "m0", process + 1}));
  tested.receive(1, tested.packet_with(1, ping{9, "m0", process - 1}));
  CHECK(tested.datagrams_with<ack>().empty());
  CHECK(tested.machine.stats().dropped_not_for_us == 3);
  CHECK(tested.mentions(0, update_kind::alive) >=
        1);  // a ping for an older process gets our current record
}

TEST_CASE(
    "a packet from a replaced process is ignored, and the sender is notified of the newer process",
    "[swim][hostile]") {
  fixture tested(9, paper_settings());
  record_fields newer = fields_of(*tested.record_of(9));
  newer.epoch = make_epoch(2, 1);
  update item;
  item.record = make_record(newer);
  item.incarnation = 1;
  tested.receive(1, item);
  tested.datagrams.clear();
  packet old = tested.packet_with(9, ping{7, "m0", tested.machine.self()->epoch});
  old.updates.push_back(tested.left(8));
  tested.receive(9, old);
  CHECK(tested.state(8) == member_state::alive);
  CHECK(tested.datagrams_with<ack>().empty());
  REQUIRE(tested.datagrams.size() == 2);  // The second one probes the newer process.
  REQUIRE(tested.datagrams.front().content.updates.size() == 1);
  CHECK(tested.datagrams.front().content.updates.front().member_epoch() == newer.epoch);
}

TEST_CASE("delayed duplicates of old updates have no effect, in any order", "[swim][hostile]") {
  fixture tested(9, paper_settings());
  tested.fail(9, 1);
  // each update increases the recorded incarnation
  tested.receive(1, tested.failed(9, 1, 9, 10));
  const std::size_t events = tested.events.size();
  const auto copies = [&](std::size_t target) {
    for (std::uint64_t incarnation = 0; incarnation <= 10; ++incarnation) {
      tested.receive(2, tested.alive(target, incarnation));
      tested.receive(2, tested.suspect(target, 1, incarnation));
      tested.receive(2, tested.failed(target, 1, 9, incarnation));
    }
  };
  copies(9);
  CHECK(tested.state(9) == member_state::failed);
  CHECK(tested.events.size() == events);
  tested.receive(2, tested.alive(9, 11));
  CHECK(tested.state(9) == member_state::alive);
  copies(9);
  CHECK(tested.state(9) == member_state::alive);

  tested.receive(1, tested.left(8));
  const std::size_t before = tested.events.size();
  copies(8);
  tested.receive(2, tested.alive(8, 1000));
  CHECK(tested.state(8) == member_state::left);
  CHECK(tested.events.size() == before);
  // The updates are old, but within the limits.
  CHECK(tested.machine.stats().dropped_beyond_window == 0);
}

TEST_CASE("only an alive update creates an entry for an unknown member", "[swim][hostile]") {
  fixture tested(9, paper_settings());
  tested.receive(1, tested.suspect(500, 1));
  tested.receive(1, tested.failed(500, 1, 9));
  tested.receive(1, tested.left(500));
  view_entry entry;
  CHECK_FALSE(tested.machine.find_member("m500", entry));
  CHECK(tested.machine.tombstones() == 0);
  CHECK(tested.machine.queued_updates() == 0);
}

TEST_CASE("a record with an invalid name, epoch, incarnation or address is dropped",
          "[swim][hostile]") {
  fixture tested(2, paper_settings());
  const record_fields good = fields_of(*tested.alive(50, 1).record);
  std::vector<record_fields> bad(7, good);
  bad[0].name = "";
  bad[1].epoch = 0;
  bad[2].incarnation = 0;
  bad[3].address.port = 0;
  bad[4].address = *endpoint::parse("0.0.0.0:1");
  bad[5].address = *endpoint::parse("[::]:1");
  bad[6].address = *endpoint::parse("224.0.0.1:1");
  for (const record_fields& content : bad) {
    update item;
    item.record = make_record(content);
    item.incarnation = content.incarnation;
    tested.receive(1, item);
  }
  update nothing;
  tested.receive(1, nothing);
  CHECK(tested.machine.present_members() == 3);
  CHECK(tested.machine.stats().dropped_bad_record == bad.size());
}

TEST_CASE("ping requests are relayed only for members, and at most 512 concurrently",
          "[swim][hostile]") {
  fixture tested(9, paper_settings());
  packet request = tested.packet_with(
      1, ping_request{5, "m9", tested.record_of(9)->epoch, tested.record_of(9)->address, 60'000});
  request.from.name = "outsider";
  tested.receive(1, request);
  CHECK(tested.datagrams_with<ping>().empty());
  tested.make_all_unresponsive();
  for (std::uint64_t i = 0; i < 2'000; ++i)
    tested.receive(1, tested.packet_with(1, ping_request{i, "m9", tested.record_of(9)->epoch,
                                                         tested.record_of(9)->address, 60'000}));
  CHECK(tested.datagrams_with<ping>().size() == 512);
}

TEST_CASE("out-of-order stream frames are dropped without effect", "[swim][hostile]") {
  fixture tested(9, paper_settings());
  const stream_id stream{accepted_stream_bit | 1};
  tested.handle(stream_accepted{stream, tested.record_of(1)->address});
  packet view_packet = tested.packet_from(1);
  view_entries view;
  view.entries.push_back({tested.record_of(9), 1, member_state::left});
  view.last = true;
  view_packet.body = view;
  tested.handle(stream_received{stream, view_packet});  // before any request
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.machine.stats().dropped_unexpected_frame == 1);
  tested.handle(stream_received{stream, tested.packet_with(1, sync_reply{max_uint64})});
  tested.handle(stream_received{stream, tested.packet_with(1, ack{1})});
  tested.handle(stream_received{stream_id{12345}, view_packet});  // no such stream
  CHECK(tested.state(9) == member_state::alive);
  CHECK(tested.machine.self()->epoch == make_epoch(1, 0));
}

TEST_CASE("incoming streams beyond the limit are dropped and counted", "[swim][hostile]") {
  config settings = paper_settings();
  settings.limits.streams = 8;
  fixture tested(9, settings);
  for (std::uint64_t i = 0; i < 100; ++i)
    tested.handle(
        stream_accepted{stream_id{accepted_stream_bit | i}, tested.record_of(1)->address});
  CHECK(tested.machine.stats().dropped_stream_limit == 94);
}

TEST_CASE("malformed view comparisons do not change the view, and the responses are rate limited",
          "[swim][hostile]") {
  fixture tested(40, paper_settings());
  tested.run_for(3s);
  tested.datagrams.clear();
  for (const std::size_t count : {0u, 1u, 3u, 100u, 128u, 129u, 1000u})
    tested.receive(1, tested.packet_with(1, view_compare{std::vector<std::uint64_t>(count, 9)}));
  view_summary summary;
  summary.bucket_count = 128;
  summary.buckets = {0, 127, 128, ~0u};
  summary.names = {1, 2, 3};
  tested.receive(1, tested.packet_with(1, summary));  // names without digests
  summary.digests = {1, 2, 3};
  tested.receive(1, tested.packet_with(1, summary));
  summary.bucket_count = 0;
  tested.receive(1, tested.packet_with(1, summary));
  view_delta delta;
  delta.entries.push_back({nullptr, 1, member_state::alive});
  delta.entries.push_back({tested.record_of(9), 0, member_state::failed});
  delta.wanted.assign(100, 77);
  tested.receive(1, tested.packet_with(1, delta));
  CHECK(tested.machine.present_members() == 41);
  CHECK(tested.count(event_kind::failed) == 0);
  for (int i = 0; i < 1000; ++i)
    tested.receive(1, tested.packet_with(1, view_compare{std::vector<std::uint64_t>(128, 9)}));
  const auto lists_members = [](const fixture::sent& each) {
    const auto* reply = std::get_if<view_summary>(&each.content.body);
    return reply == nullptr || !reply->buckets.empty();
  };
  CHECK(std::ranges::count_if(tested.datagrams, lists_members) <= 64 * 8);
}
