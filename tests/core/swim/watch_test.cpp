// The watch of a member's successor, and the checks of an exit, one input at a time.
#include <lifering/error.hpp>
#include <utility>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// The tested member has five peers, and has just asked its successor to hold a watch.
class watching_member : public fixture {
 public:
  static constexpr std::uint64_t direct_path = 77;

  explicit watching_member(config settings = paper_settings())
      : fixture(5, with_watches(std::move(settings))) {
    REQUIRE(run_until([this] { return !streams.empty(); }, 5s));
    watch = streams.back().stream;
    successor = peer_at(streams.back().to);
    request = std::get<ping>(frames.back().content.body);
  }

  void ack_watch(std::uint64_t path = direct_path) {
    handle(stream_opened{watch, direct_path});
    handle(stream_received{
        watch, packet_with(successor, ack{.sequence = request.sequence, .path = path})});
    datagrams.clear();
    streams.clear();
    unresponsive.insert(successor);
  }

  void close_udp(std::size_t peer) { handle(port_closed{record_of(peer)->address}); }
  void close_tcp() { handle(stream_ended{streams.back().stream, errc::unreachable}); }

  /// Whether the tested member holds a watch for this packet's sender, who connects from that
  /// address.
  bool holds(packet from, const endpoint& source) {
    const stream_id stream{accepted_stream_bit | ++last_accepted_};
    from.body = ping{9, "m0", machine.self()->epoch, true};
    frames.clear();
    handle(stream_accepted{stream, source, direct_path});
    handle(stream_received{stream, from});
    const auto* const response = std::get_if<ack>(&frames.back().content.body);
    return response != nullptr && response->path == direct_path;
  }

  /// The one peer whose watch the tested member holds.
  std::size_t find_predecessor() {
    std::vector<std::size_t> held;
    for (std::size_t peer = 1; peer <= 5; ++peer) {
      if (holds(packet_from(peer), record_of(peer)->address)) held.push_back(peer);
    }
    REQUIRE(held.size() == 1);
    return held.front();
  }

  update exit_of(std::size_t peer, std::size_t by) const {
    update report = failed(peer, by, 3);
    report.has_exited = true;
    return report;
  }

  stream_id watch{};
  std::size_t successor = 0;
  ping request;

 private:
  static config with_watches(config settings) {
    settings.has_watches = true;
    return settings;
  }

  std::uint64_t last_accepted_ = 0;
};

}  // namespace

TEST_CASE("a watcher declares an exit once both ports are closed, and tells every peer",
          "[swim][watch]") {
  watching_member tested;
  CHECK(tested.request.is_watch);
  tested.ack_watch();
  tested.handle(stream_ended{tested.watch, {}});
  const bool is_udp_first = GENERATE(false, true);
  is_udp_first ? tested.close_udp(tested.successor) : tested.close_tcp();
  CHECK(tested.state(tested.successor) == member_state::alive);
  is_udp_first ? tested.close_tcp() : tested.close_udp(tested.successor);
  CHECK(tested.count(event_kind::suspected) == 1);
  CHECK(tested.count(event_kind::failed) == 1);
  CHECK(tested.mentions(tested.successor, update_kind::failed) == 4);
  CHECK(tested.machine.stats().exits_seen == 1);
}

TEST_CASE("a watcher soon repeats a ping that the dying process has swallowed", "[swim][watch]") {
  watching_member tested;
  tested.ack_watch();
  tested.handle(stream_ended{tested.watch, {}});
  tested.close_tcp();
  tested.datagrams.clear();
  tested.run_for(2ms);
  CHECK(!tested.datagrams_with<ping>().empty());
}

TEST_CASE("without datagrams, a closed watch and a rejected connection show an exit",
          "[swim][watch]") {
  config settings = paper_settings();
  settings.has_only_streams = true;
  watching_member tested(settings);
  tested.ack_watch();
  tested.handle(stream_ended{tested.watch, {}});
  tested.close_tcp();
  CHECK(tested.state(tested.successor) == member_state::failed);
}

TEST_CASE("any other end of a watch starts no check", "[swim][watch]") {
  watching_member tested;
  SECTION("a reset") {
    tested.ack_watch();
    tested.handle(stream_ended{tested.watch, std::make_error_code(std::errc::connection_reset)});
  }
  SECTION("a last frame") {
    tested.ack_watch();
    tested.handle(stream_received{
        tested.watch,
        tested.packet_with(tested.successor, swim::rejection{rejection_reason::busy, ""})});
    tested.handle(stream_ended{tested.watch, {}});
  }
  SECTION("a peer that sees other addresses, or holds no watches") {
    tested.ack_watch(GENERATE(0U, 78U));
    tested.handle(stream_ended{tested.watch, {}});
  }
  CHECK(tested.datagrams.empty());
  CHECK(tested.streams.empty());
}

TEST_CASE("a successor that holds no watch is asked about once a minute", "[swim][watch]") {
  watching_member tested;
  tested.run_for(10min);
  tested.frames.clear();
  tested.run_for(10min);
  const auto attempts = std::ranges::count_if(tested.frames, [](const fixture::sent& each) {
    return std::holds_alternative<ping>(each.content.body) &&
           std::get<ping>(each.content.body).is_watch;
  });
  CHECK(attempts >= 9);
  CHECK(attempts <= 10);
}

TEST_CASE("a member holds a watch only for its predecessor, from that member's host",
          "[swim][watch]") {
  watching_member tested;
  const std::size_t predecessor = tested.find_predecessor();
  CHECK(!tested.holds(tested.packet_from(predecessor), endpoint::v4({10, 9, 9, 9}, 50000)));
  packet stranger = tested.packet_from(predecessor);
  stranger.from.name = "stranger";
  CHECK(!tested.holds(stranger, tested.record_of(predecessor)->address));
}

TEST_CASE("a new watch replaces the held one, and none counts against the limit of streams",
          "[swim][watch]") {
  config settings = paper_settings();
  settings.limits.streams = 4;
  watching_member tested(settings);
  const std::size_t predecessor = tested.find_predecessor();
  for (int i = 0; i < 10; ++i) {
    REQUIRE(tested.holds(tested.packet_from(predecessor), tested.record_of(predecessor)->address));
    CHECK(std::holds_alternative<swim::rejection>(tested.frames.front().content.body));
  }
}

TEST_CASE("a leaver tells its watcher in the last frame, and holds no further watch",
          "[swim][watch]") {
  watching_member tested;
  const std::size_t predecessor = tested.find_predecessor();
  tested.frames.clear();
  tested.handle(leave_command{command_id{1}, 5s});
  REQUIRE(tested.frames.size() == 1);
  CHECK(fixture::mentions(tested.frames.front().content, "m0", update_kind::left) == 1);
  CHECK(!tested.holds(tested.packet_from(predecessor), tested.record_of(predecessor)->address));
}

TEST_CASE("a peer accepts a reported exit at the first closed port", "[swim][watch]") {
  watching_member tested;
  tested.unresponsive.insert(2);
  tested.receive(1, tested.exit_of(2, 1));
  CHECK(tested.events.empty());
  GENERATE(false, true) ? tested.close_udp(2) : tested.close_tcp();
  CHECK(tested.count(event_kind::suspected, "m2") == 1);
  CHECK(tested.count(event_kind::failed, "m2") == 1);
  CHECK(tested.machine.stats().exits_seen == 0);
}

TEST_CASE("a reported exit that a peer cannot confirm is an ordinary report of a failure",
          "[swim][watch]") {
  watching_member tested;
  const bool responds = GENERATE(false, true);
  if (!responds) tested.unresponsive.insert(2);
  tested.receive(1, tested.exit_of(2, 1));
  REQUIRE(tested.run_until([&] { return tested.state(2) != member_state::alive; },
                           responds ? 2ms : 2s));
  CHECK(tested.state(2) == member_state::suspect);
  tested.receive(2, tested.alive(2, 2));
  tested.unresponsive.clear();
  tested.run_for(1min);
  CHECK(tested.count(event_kind::failed) == 0);
}
