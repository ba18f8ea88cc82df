// Streams as TCP: what loss, cuts, pauses and dead hosts cost, with times pinned from both sides.
#include "sim/world/streams.hpp"

#include <lifering/error.hpp>
#include <string>
#include <utility>

#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

namespace {

constexpr swim::stream_id first_stream{1};

/// Two members whose packets take 10 ms one way, and a log of the events that their processes
/// received.
struct stream_pair final : stream_user {
  stream_pair() : net(clock, state, where, options(), base::rng(3)) {
    net.connect([](auto&&...) {}, [](auto&&...) {});
    where.start(1, false);
    where.start(2, false);
  }

  static network_options options() {
    network_options result;
    result.min_latency = result.max_latency = 10ms;
    return result;
  }

  void open(duration deadline = 60s) { tcp.open(1, first_stream, where.address(2), deadline); }
  void send(const std::string& text) {
    tcp.send(1, first_stream, {reinterpret_cast<const std::uint8_t*>(text.data()), text.size()});
  }
  void run_for(duration time) { clock.run_until(clock.now() + time); }
  /// Returns the log and clears it.
  std::string take_log() { return std::exchange(log, {}); }

  void on_opened(member_id member, swim::stream_id) override { note(member, "opened"); }
  void on_accepted(member_id member, swim::stream_id stream, const endpoint&) override {
    accepted = stream;
    note(member, "accepted");
  }
  void on_frame(member_id member, swim::stream_id, std::span<const std::uint8_t> bytes) override {
    note(member, bytes.size() > 20 ? "frame" : std::string(bytes.begin(), bytes.end()));
  }
  void on_ended(member_id member, swim::stream_id, std::error_code error) override {
    note(member, error ? "ended: " + error.message() : "closed");
  }
  void note(member_id member, const std::string& what) {
    log += std::to_string(member) + " " + what + "\n";
  }

  world clock;
  faults state{2};
  hosts where{clock, state, 2};
  network net;
  streams tcp{clock, where, net, *this, 10s};
  std::string log;
  swim::stream_id accepted{};
};

}  // namespace

TEST_CASE("a stream opens in one round trip and carries frames in order", "[sim][streams]") {
  stream_pair pair;
  pair.open();
  pair.send("a");
  pair.run_for(19'999us);
  CHECK(pair.take_log().empty());
  pair.run_for(1us);
  CHECK(pair.take_log() == "1 opened\n");
  pair.send("b");
  pair.tcp.close(1, first_stream);
  pair.run_for(10ms);
  CHECK(pair.take_log() == "2 accepted\n2 a\n2 b\n2 closed\n");
  CHECK(swim::is_accepted(pair.accepted));
  CHECK(pair.tcp.open_ends() == 0);
}

TEST_CASE("the side that closed a stream gets no further events", "[sim][streams]") {
  stream_pair pair;
  pair.open();
  pair.run_for(30ms);
  pair.take_log();
  pair.tcp.close(1, first_stream);
  const std::uint8_t byte = 'x';
  pair.tcp.send(2, pair.accepted, {&byte, 1});
  pair.run_for(1s);
  CHECK(pair.take_log() == "2 closed\n");
}

TEST_CASE("two lost SYNs delay a stream by three seconds", "[sim][streams]") {
  stream_pair pair;
  pair.state.set_loss_in(pair.clock.now(), 2, certain);
  pair.open();
  pair.run_for(1500ms);  // The first SYN and the second, a second later, are lost.
  pair.state.set_loss_in(pair.clock.now(), 2, 0);
  pair.run_for(1519ms);
  CHECK(pair.take_log().empty());
  pair.run_for(1ms);
  CHECK(pair.take_log() == "1 opened\n");
}

TEST_CASE("a lost segment delays its frame and the following frames by 200 ms", "[sim][streams]") {
  stream_pair pair;
  pair.open();
  pair.run_for(30ms);
  pair.take_log();
  pair.state.set_loss_in(pair.clock.now(), 2, certain);
  pair.send("a");
  pair.state.set_loss_in(pair.clock.now(), 2, 0);
  pair.send("b");
  pair.run_for(209ms);
  CHECK(pair.take_log().empty());
  pair.run_for(1ms);
  CHECK(pair.take_log() == "2 a\n2 b\n");
}

TEST_CASE("a cut in either direction delays a stream's frames until the cut ends",
          "[sim][streams]") {
  const bool forward = GENERATE(true, false);
  stream_pair pair;
  pair.open();
  pair.run_for(30ms);
  pair.take_log();
  const auto cut = forward ? pair.state.cut(pair.clock.now(), member_set(1), member_set(2))
                           : pair.state.cut(pair.clock.now(), member_set(2), member_set(1));
  pair.send("a");
  pair.run_for(500ms);  // Tries after 0, 200 and 600 ms.
  CHECK(pair.take_log().empty());
  pair.state.end_cut(pair.clock.now(), cut);
  pair.run_for(109ms);
  CHECK(pair.take_log().empty());
  pair.run_for(1ms);
  CHECK(pair.take_log() == "2 a\n");
}

TEST_CASE("a stream to a closed port fails after one round trip", "[sim][streams]") {
  stream_pair pair;
  pair.where.stop(2, presence::port_closed);
  pair.open();
  pair.run_for(20ms);
  CHECK(pair.take_log() == "1 ended: destination unreachable\n");
  CHECK(pair.tcp.open_ends() == 0);
}

TEST_CASE("a stream to an unreachable host times out at its deadline", "[sim][streams]") {
  stream_pair pair;
  pair.where.stop(2, presence::unreachable);
  pair.open(5s);
  pair.run_for(5s - 1us);
  CHECK(pair.take_log().empty());
  pair.run_for(1us);
  CHECK(pair.take_log() == "1 ended: " + make_error_code(errc::timed_out).message() + "\n");
}

TEST_CASE("a crash resets the process's streams, but powering off its host doesn't",
          "[sim][streams]") {
  stream_pair pair;
  pair.open();
  pair.run_for(30ms);
  pair.take_log();
  const bool crashes = GENERATE(true, false);
  const presence left = crashes ? presence::port_closed : presence::unreachable;
  pair.where.stop(2, left);
  pair.tcp.process_ended(2, left);
  pair.run_for(1s);
  CHECK(pair.take_log() == (crashes ? "1 ended: Connection reset by peer\n" : ""));
}

TEST_CASE("a stream to a paused process opens, and the process receives it when it resumes",
          "[sim][streams]") {
  stream_pair pair;
  pair.where.pause(2);
  pair.open();
  pair.send("a");
  pair.run_for(1s);
  CHECK(pair.take_log() == "1 opened\n");
  pair.where.resume(2, pair.where.process_number(2));
  pair.where.drain(2);
  CHECK(pair.take_log() == "2 accepted\n2 a\n");
}

TEST_CASE("the accepting side of a simulated stream times out 10 s after it accepted the stream",
          "[sim][streams]") {
  stream_pair pair;
  pair.open();
  pair.run_for(10s + 29'999us);
  pair.take_log();
  pair.run_for(1us);
  CHECK(pair.take_log() == "2 ended: " + make_error_code(errc::timed_out).message() + "\n");
}
