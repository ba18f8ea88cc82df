// Replay attacks: an attacker without a key records encrypted traffic and sends it again, to the
// same members or to others. Nothing may change.
#include <algorithm>
#include <array>
#include <span>

#include "cluster/network/memory_member.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::endpoint;
using lifering::event_kind;

namespace {

struct replay_target : memory_member {
  replay_target(const std::shared_ptr<memory_network>& network, std::uint8_t number,
                const std::shared_ptr<lifering::keyring>& keys)
      : memory_member([&] {
          auto options = options_of(network, number, keys);
          options.limits.streams_per_source = 96;
          // A late ack on a busy machine would cause a suspicion, which looks like a replay's
          // doing.
          options.protocol.probe_interval = 3s;
          options.protocol.probe_timeout = 2s;
          return options;
        }()) {}

  std::size_t member_events() { return events.all_of<lifering::member_event>().size(); }

  std::uint64_t dropped(std::string_view reason) const { return stat(*member, "dropped", reason); }
};

/// Replays recorded bytes on a new stream, and waits until the member closes it.
bool replay(memory_network& network, const endpoint& from, const endpoint& to,
            const std::vector<std::uint8_t>& bytes) {
  const auto stream = network.open_stream(from, to);
  if (!stream) return false;
  const auto ended = std::make_shared<std::atomic<bool>>(false);
  const auto response = std::make_shared<std::array<std::uint8_t, 4096>>();
  const auto kept = std::make_shared<std::vector<std::uint8_t>>(bytes);
  stream->async_write(*kept, [kept](std::error_code, std::size_t) {});
  const auto read = std::make_shared<std::function<void()>>();
  *read = [stream, ended, response, weak = std::weak_ptr(read)] {
    stream->async_read_some(*response,
                            [ended, keep = weak.lock()](std::error_code error, std::size_t size) {
                              if (error || size == 0) {
                                *ended = true;
                              } else {
                                (*keep)();
                              }
                            });
  };
  (*read)();
  const bool is_over = eventually([&] { return ended->load(); });
  stream->close();
  return is_over;
}

/// Splits a stream into its frames. The first ten bytes of a frame give its length.
std::vector<std::vector<std::uint8_t>> frames_of(std::span<const std::uint8_t> stream) {
  std::vector<std::vector<std::uint8_t>> frames;
  while (stream.size() >= 10) {
    std::size_t size = 10 + stream[5];
    for (std::size_t i = 6, length = 0; i < 10; ++i) {
      length = length << 8 | stream[i];
      if (i == 9) size += length;
    }
    const auto frame = stream.first(size);
    frames.emplace_back(frame.begin(), frame.end());
    stream = stream.subspan(size);
  }
  return frames;
}

}  // namespace

TEST_CASE("replayed encrypted traffic changes nothing", "[replay][long]") {
  const auto keys = one_key();
  const auto network = std::make_shared<memory_network>();
  replay_target one(network, 1, keys);
  replay_target two(network, 2, keys);
  replay_target three(network, 3, keys);
  replay_target four(network, 4, keys);
  const std::vector<replay_target*> all{&one, &two, &three, &four};
  for (auto* each : {&two, &three, &four})
    REQUIRE(monitor(*each->member).join({host_address(1).to_string()}));
  for (auto* each : all)
    REQUIRE(monitor(*each->member).wait_for(4, patience));

  // Cause traffic of every kind.
  messenger(*one.member).send_reliably("member-2", "reliable").or_throw();
  messenger(*one.member).send("member-2", "direct").or_throw();
  messenger(*one.member).broadcast("broadcast").or_throw();
  one.member->update({.metadata = std::string(400, 'm')});
  REQUIRE(eventually([&] { return two.times_received("direct") == 1; }));
  REQUIRE(eventually([&] { return three.times_received("broadcast") == 1; }));
  REQUIRE(
      eventually([&] { return find_member(*three.member, "member-1")->metadata.size() == 400; }));
  // Replaying the packets of a member that has left must not bring it back.
  REQUIRE(four.member->leave());
  for (auto* each : {&one, &two, &three})
    REQUIRE(each->events.has(event_kind::left, "member-4"));
  // leave() doesn't wait for the listeners of the member that leaves, whose events we count too.
  REQUIRE(eventually([&] { return !four.events.all_of<lifering::end_event>().empty(); }));
  const auto agrees = [&] {
    const auto digest = stat(*one.member, "view_digest");
    return std::all_of(all.begin(), all.begin() + 3, [&](replay_target* each) {
      return stat(*each->member, "view_digest") == digest &&
             stat(*each->member, "members_left") == 1;
    });
  };
  REQUIRE(eventually(agrees));

  const auto digest = stat(*one.member, "view_digest");
  const auto fingerprint = one.member->ring().fingerprint();
  std::vector<std::size_t> events;
  for (auto* each : all)
    events.push_back(each->member_events());
  REQUIRE(eventually([&] { return network->datagrams().size() > 50; }));
  const auto datagrams = network->datagrams();
  const auto streams = network->streams();
  REQUIRE(streams.size() >= 4);

  // Replay to the original receiver, to all other members, and from a forged source.
  for (const auto& each : datagrams) {
    for (std::uint8_t to = 1; to <= 3; ++to) {
      network->inject(each.from, host_address(to), each.bytes);
      network->inject(host_address(99), host_address(to), each.bytes);
    }
  }
  for (const auto& each : streams) {
    for (std::uint8_t to = 1; to <= 3; ++to) {
      CHECK(replay(*network, each.from, host_address(to), each.bytes));
      CHECK(replay(*network, host_address(98), host_address(to), each.response));
    }
  }

  // Wait for a few more probes, so that any change would have spread by now.
  const auto probes = stat(*one.member, "probes");
  REQUIRE(eventually([&] { return stat(*one.member, "probes") > probes + 2; }));
  CHECK(eventually(agrees));
  CHECK(stat(*one.member, "view_digest") == digest);
  CHECK(one.member->ring().fingerprint() == fingerprint);
  for (std::size_t i = 0; i < all.size(); ++i) {
    INFO("member-" << i + 1);
    CHECK(all[i]->member_events() == events[i]);
  }
  for (auto* each : {&one, &two, &three}) {
    CHECK(each->member->members().size() == 3);
    CHECK(each->times_received("reliable") == (each == &two ? 1 : 0));
    CHECK(each->times_received("direct") == (each == &two ? 1 : 0));
    CHECK(each->times_received("broadcast") == (each == &one ? 0 : 1));
    CHECK(each->dropped("repeated") > 0);
    CHECK(each->dropped("unverified") > 0);
  }
  // A fresh member isn't fooled either: it challenges the senders, and accepts no packet from
  // before their responses.
  replay_target five(network, 5, keys);
  for (const auto& each : datagrams)
    network->inject(each.from, host_address(5), each.bytes);
  CHECK(eventually([&] {
    return five.dropped("unverified") + five.dropped("repeated") > datagrams.size() / 2;
  }));
  CHECK(five.dropped("unverified") > 0);
  CHECK(five.member->members().size() == 1);
  CHECK(five.times_received("direct") + five.times_received("broadcast") == 0);
}

TEST_CASE("a stream's frames can't be replayed as datagrams", "[replay][long]") {
  const auto keys = one_key();
  const auto network = std::make_shared<memory_network>();
  replay_target one(network, 1, keys);
  replay_target two(network, 2, keys);
  REQUIRE(monitor(*two.member).join({host_address(1).to_string()}));
  REQUIRE(monitor(*one.member).wait_for(2, patience));
  for (int round = 0; round < 5; ++round) {
    const std::string text = "reliable " + std::to_string(round);
    messenger(*one.member).send_reliably("member-2", text).or_throw();
    REQUIRE(eventually([&] { return two.times_received(text) == 1; }));
    // Replay immediately: later the sequence number would be outside of the replay window anyway.
    const auto last_stream = network->streams().back();
    REQUIRE(last_stream.from == host_address(1));
    const auto dropped = two.dropped("repeated");
    const auto frames = frames_of(last_stream.bytes);
    REQUIRE(frames.size() >= 2);
    for (const auto& each : frames)
      network->inject(host_address(1), host_address(2), each);
    CHECK(eventually([&] { return two.dropped("repeated") >= dropped + frames.size(); }));
    CHECK(two.times_received(text) == 1);
  }
}
