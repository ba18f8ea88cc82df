// Member 1 is of version 0.2, and these tests play its part. tests/upgrade has the real one.
#include "rig.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::handoff::by_hand {
namespace {

namespace pb = detail::pb;

struct mixed_rig : rig {
  explicit mixed_rig(const owners& ring) : rig(3, owners(ring.size(), 9)) {
    members[1].is_stopped = true;
    stand_in = std::bind_front(&mixed_rig::respond, this);
    show_all(ring);
    run_for(3s);
  }

  std::optional<std::string> respond(const query& sent, std::size_t to) {
    if (to != 1) return std::nullopt;
    if (sent.call.kind == topic::survey) {
      pb::Report ours;
      ours.ParseFromString(members[sent.from].machine.respond(topic::survey, "1", "").value());
      pb::Report report;
      report.set_view(ours.view());
      report.mutable_moving()->Add(moving.begin(), moving.end());
      return report.SerializeAsString();
    }
    pb::Receipt receipt;
    receipt.set_ticket(1);
    if (pb::Chunk chunk;
        sent.call.kind == topic::chunk && chunk.ParseFromString(sent.call.payload)) {
      received.ParseFromString(chunk.data());
      receipt.set_verdict(verdict);
    }
    return receipt.SerializeAsString();
  }

  /// Sends member 0 a segment with one object.
  pb::Receipt::Verdict send(std::uint32_t segment, const std::string& value, std::uint64_t number) {
    pb::Offer offer;
    offer.set_epoch(1);
    pb::Receipt receipt;
    receipt.ParseFromString(
        members[0].machine.respond(topic::offer, "1", offer.SerializeAsString()).value());
    pb::Transfer transfer;
    pb::Transfer::Segment& out = *transfer.add_segments();
    out.set_number(segment);
    out.set_was_used(true);
    out.add_objects()->set_key(std::to_string(segment));
    out.mutable_objects(0)->set_value(value);
    pb::Chunk chunk;
    chunk.set_ticket(receipt.ticket());
    chunk.set_transfer(number);
    chunk.set_data(transfer.SerializeAsString());
    chunk.set_size(chunk.data().size());
    receipt.ParseFromString(
        members[0].machine.respond(topic::chunk, "1", chunk.SerializeAsString()).value());
    return receipt.verdict();
  }

  std::vector<std::uint32_t> moving;
  pb::Receipt::Verdict verdict = pb::Receipt::ACCEPTED;
  pb::Transfer received;
};

TEST_CASE("version 0.2 keeps no backup, and its own changes supersede an earlier one") {
  mixed_rig all({0});
  const auto& outcome = all.write(0, 0, "before");
  all.run_for(100ms);
  CHECK(outcome.value());
  CHECK(all[2].machine.status().kept_objects == 1);
  all.verdict = pb::Receipt::REFUSED;
  all.show_all({1});
  all.run_for(100ms);
  all.verdict = pb::Receipt::ACCEPTED;
  all.received.Clear();
  all.run_for(100ms);
  REQUIRE(all.received.segments_size() == 1);
  CHECK(all.received.segments(0).objects(0).value() == "before");

  all.moving = {0};
  all.show_all({0});
  all.run_for(1s);
  CHECK_FALSE(all.is_open(0, 0));
  CHECK(all.send(0, "after", 1) == pb::Receipt::ACCEPTED);
  all.write(0, 0, "latest");
  CHECK(all.send(0, "after", 1) == pb::Receipt::ACCEPTED);
  all.run_for(1s);
  CHECK(all[0].store.find(0) == "latest");
  CHECK(all[0].machine.counts().lost == 0);
}

TEST_CASE("version 0.2 gets the backup of a holder that has crashed") {
  mixed_rig all({0});
  all.write(0, 0, "state");
  all.run_for(100ms);
  all.crash(0);
  all.show_all({1});
  pb::Report report;
  report.ParseFromString(all[2].machine.respond(topic::survey, "1", "").value());
  CHECK(report.moving_size() == 1);
  all.run_for(200ms);
  REQUIRE(all.received.segments_size() == 1);
  CHECK(all.received.segments(0).objects(0).value() == "state");
}

TEST_CASE("a transfer of version 0.2 is refused unless we own its segments") {
  mixed_rig all({0, 2});
  CHECK(all.send(GENERATE(1U, 2U), "state", 1) == pb::Receipt::REFUSED);
  CHECK(all[0].store.size() == 0);
}

}  // namespace
}  // namespace lifering_test::handoff::by_hand
