// The clock, the network, hosts and streams of the simulator, each on its own.
#include "sim/world/world.hpp"

#include <string>
#include <vector>

#include "sim/world/faults.hpp"
#include "sim/world/hosts.hpp"
#include "sim/world/network.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

TEST_CASE("actions that are due at one moment run in the order in which they were added", "[sim]") {
  world clock;
  std::string seen;
  clock.after(2s, [&] { seen += 'c'; });
  clock.after(1s, [&] { seen += 'a'; });
  clock.after(1s, [&] {
    seen += 'b';
    clock.after(1s, [&] { seen += 'd'; });
  });
  clock.run_until(world_begin + 999ms);
  CHECK(seen.empty());
  clock.run_until(world_begin + 1s);
  CHECK(seen == "ab");
  clock.run_until(world_begin + 5s);
  CHECK(seen == "abcd");
  CHECK(clock.elapsed() == 5s);
}

TEST_CASE("virtual time doesn't begin at zero", "[sim]") {
  CHECK(world_begin.time_since_epoch() > 1h);
  CHECK(world().elapsed() == 0s);
}

TEST_CASE("the simulated clock discards an action that is scheduled for base::never", "[sim]") {
  world clock;
  clock.at(base::never, [] { FAIL("the discarded action ran"); });
  CHECK(clock.pending() == 0);
}

namespace {

/// Two members on a network whose packets take 1 ms, and what they received.
struct wire_pair {
  explicit wire_pair(network_options options = {})
      : net(clock, state, where, options, base::rng(7)) {
    net.connect(
        [this](member_id to, const endpoint&, std::span<const std::uint8_t> bytes) {
          received.push_back({to, clock.elapsed(), bytes.size()});
        },
        [this](member_id sender, const endpoint&) {
          closed_ports.push_back({sender, clock.elapsed(), 0});
        });
    where.start(1, false);
    where.start(2, false);
  }

  void send(member_id from, member_id to, std::size_t size = 10) {
    net.send(from, where.address(to), std::vector<std::uint8_t>(size));
  }
  void run_for(duration time) { clock.run_until(clock.now() + time); }

  static network_options fixed_latency(duration latency) {
    network_options options;
    options.min_latency = options.max_latency = latency;
    return options;
  }

  struct arrival {
    member_id member;
    duration at;
    std::size_t size;
  };
  world clock;
  faults state{2};
  hosts where{clock, state, 2};
  network net;
  std::vector<arrival> received;
  std::vector<arrival> closed_ports;
};

}  // namespace

TEST_CASE("a datagram arrives exactly after the network's latency", "[sim][network]") {
  wire_pair pair(wire_pair::fixed_latency(3ms));
  pair.send(1, 2, 100);
  pair.run_for(2999us);
  CHECK(pair.received.empty());
  pair.run_for(1us);
  REQUIRE(pair.received.size() == 1);
  CHECK(pair.received[0].member == 2);
  CHECK(pair.received[0].size == 100);
}

TEST_CASE("simulated latencies cover the whole configured range", "[sim][network]") {
  network_options options;
  options.min_latency = 1ms;
  options.max_latency = 3ms;
  wire_pair pair(options);
  for (int i = 0; i < 1000; ++i)
    pair.send(1, 2);
  pair.run_for(1s);
  REQUIRE(pair.received.size() == 1000);
  CHECK(pair.received.front().at < 1100us);
  CHECK(pair.received.front().at >= 1ms);
  CHECK(pair.received.back().at > 2900us);
  CHECK(pair.received.back().at <= 3ms);
}

TEST_CASE("the loss rates of the network, the sender and the receiver all apply to a datagram",
          "[sim][network]") {
  network_options options;
  options.loss = 200'000;
  wire_pair pair(options);
  pair.state.set_loss_out(pair.clock.now(), 1, 500'000);
  pair.state.set_loss_in(pair.clock.now(), 2, 500'000);
  for (int i = 0; i < 10'000; ++i)
    pair.send(1, 2);
  pair.run_for(1s);
  // 0.8 x 0.5 x 0.5 = 0.2 get through; three standard deviations are 120.
  CHECK(pair.received.size() > 1880);
  CHECK(pair.received.size() < 2120);
  CHECK(pair.net.counters().lost == 10'000 - pair.received.size());
}

TEST_CASE("a duplicated datagram arrives twice, and a reordered one arrives late",
          "[sim][network]") {
  network_options options = wire_pair::fixed_latency(1ms);
  options.duplicate = certain;
  wire_pair twice(options);
  twice.send(1, 2);
  twice.run_for(1s);
  CHECK(twice.received.size() == 2);

  options.duplicate = 0;
  options.reorder = certain;
  wire_pair late(options);
  for (int i = 0; i < 100; ++i)
    late.send(1, 2);
  late.run_for(1999us);
  CHECK(late.received.empty());
  late.run_for(1s);
  CHECK(late.received.size() == 100);
  CHECK(late.received.back().at <= 11ms);
}

TEST_CASE("disabling duplication doesn't change how many datagrams are lost", "[sim][network]") {
  network_options options;
  options.loss = 300'000;
  options.duplicate = 300'000;
  wire_pair both(options);
  options.duplicate = 0;
  wire_pair only_loss(options);
  for (int i = 0; i < 200; ++i) {
    both.send(1, 2);
    only_loss.send(1, 2);
  }
  both.run_for(1s);
  only_loss.run_for(1s);
  CHECK(both.net.counters().lost == only_loss.net.counters().lost);
  CHECK(both.received.size() == only_loss.received.size() + both.net.counters().duplicated);
}

TEST_CASE("a cut drops datagrams in one direction only, until it ends", "[sim][network]") {
  wire_pair pair;
  const auto cut = pair.state.cut(pair.clock.now(), member_set(1), member_set::all());
  pair.send(1, 2);
  pair.send(2, 1);
  pair.run_for(1s);
  REQUIRE(pair.received.size() == 1);
  CHECK(pair.received[0].member == 1);
  pair.state.end_cut(pair.clock.now(), cut);
  pair.send(1, 2);
  pair.run_for(1s);
  CHECK(pair.received.size() == 2);
}

TEST_CASE("a closed port is reported after one round trip, but an unreachable host causes no error",
          "[sim][network]") {
  wire_pair pair(wire_pair::fixed_latency(1ms));
  pair.where.stop(2, presence::port_closed);
  pair.send(1, 2);
  pair.run_for(1999us);
  CHECK(pair.closed_ports.empty());
  pair.run_for(1us);
  CHECK(pair.closed_ports.size() == 1);

  pair.where.start(2, true);  // Moved: the old port stays closed, and the new one is open.
  pair.net.send(1, hosts::address_of(2, 0), std::vector<std::uint8_t>(10));
  pair.send(1, 2);
  pair.run_for(1s);
  CHECK(pair.closed_ports.size() == 2);
  CHECK(pair.received.size() == 1);

  pair.where.stop(2, presence::unreachable);
  pair.send(1, 2);
  pair.run_for(1s);
  CHECK(pair.closed_ports.size() == 2);
  CHECK(pair.received.size() == 1);
}

TEST_CASE("datagrams that exceed the path's size limit are dropped", "[sim][network]") {
  network_options options;
  options.datagram = 1000;
  wire_pair pair(options);
  pair.send(1, 2, 1000);
  pair.send(1, 2, 1001);
  pair.run_for(1s);
  CHECK(pair.received.size() == 1);
  CHECK(pair.net.counters().too_large == 1);
}

TEST_CASE("a bandwidth limit delays datagrams, and drops them when the send queue is full",
          "[sim][network]") {
  network_options options = wire_pair::fixed_latency(0ms);
  options.bandwidth = 10'000;
  wire_pair pair(options);
  for (int i = 0; i < 10; ++i)
    pair.send(1, 2, 1000);  // 100 ms each; what finds more than 250 ms waiting is dropped.
  pair.run_for(100ms);
  CHECK(pair.received.size() == 1);
  pair.run_for(10s);
  CHECK(pair.received.size() == 3);
  CHECK(pair.net.counters().congested == 7);
}

TEST_CASE("a resumed process receives the datagrams that fit into its receive buffer",
          "[sim][hosts]") {
  wire_pair pair;
  pair.where.pause(2);
  for (int i = 0; i < 1000; ++i)
    pair.send(1, 2, 100);
  pair.run_for(1s);
  CHECK(pair.received.empty());
  pair.where.resume(2, pair.where.process_number(2));
  CHECK(pair.received.empty());
  pair.where.drain(2);
  const std::size_t fits = hosts::default_receive_buffer / (100 + hosts::packet_overhead);
  CHECK(pair.received.size() == fits);
  CHECK(pair.net.counters().overrun == 1000 - fits);
}

TEST_CASE("a blocked process neither sends nor receives until it is unblocked", "[sim][hosts]") {
  wire_pair pair;
  pair.where.block(2);
  std::string output;
  pair.where.emit(2, [&] { output += "out"; });
  pair.send(1, 2);
  pair.run_for(1s);
  CHECK(output.empty());
  CHECK(pair.received.empty());
  pair.where.unblock(2, pair.where.process_number(2));
  pair.where.drain(2);
  CHECK(output == "out");
  CHECK(pair.received.size() == 1);
}

TEST_CASE("datagrams that were queued for a process are not delivered after its restart",
          "[sim][hosts]") {
  wire_pair pair;
  pair.where.pause(2);
  pair.send(1, 2);
  pair.run_for(1s);
  pair.where.stop(2, presence::port_closed);
  pair.where.start(2, false);
  pair.where.drain(2);
  CHECK(pair.received.empty());
}

TEST_CASE(
    "the simulator counts a declared failure as a false positive only if no fault in the last 30 s "
    "explains it",
    "[sim][faults]") {
  faults state(3);
  const time_point begin = world_begin;
  CHECK_FALSE(state.excuses(begin, 1, 2));

  const auto cut = state.cut(begin, member_set(1), member_set(2));
  CHECK(state.excuses(begin + 1h, 1, 2));
  CHECK(state.excuses(begin + 1h, 2, 1));  // In either direction.
  CHECK_FALSE(state.excuses(begin + 1h, 1, 3));
  state.end_cut(begin + 1h, cut);
  CHECK(state.excuses(begin + 1h + 30s, 1, 2));
  CHECK_FALSE(state.excuses(begin + 1h + 31s, 1, 2));

  const time_point later = begin + 2h;
  state.is_stalled(later, 3, true);
  CHECK(state.excuses(later, 3, 1));
  CHECK(state.excuses(later, 1, 3));
  state.is_stalled(later, 3, false);
  CHECK_FALSE(state.excuses(later + 31s, 3, 1));

  state.stopped(later + 1h, 2, true);
  CHECK(state.excuses(later + 1h, 1, 2));
  CHECK_FALSE(state.excuses(later + 1h, 2, 1));  // A stopped observer is no excuse.

  state.set_loss_in(later + 2h, 1, 1);
  CHECK(state.excuses(later + 2h, 1, 3));
  CHECK_FALSE(state.is_fault_free());
  state.heal(later + 2h);
  CHECK(state.is_fault_free());
  CHECK_FALSE(state.excuses(later + 2h + 31s, 1, 3));
}

TEST_CASE("a member set is printed as it was parsed, and an invalid one is rejected", "[sim]") {
  for (const char* text : {"7", "3-5", "1-10,14", "*"}) {
    const auto set = member_set::parse(text);
    REQUIRE(set);
    CHECK(set->to_string() == text);
  }
  for (const char* text : {"", "0", "5-3", "1-", "a", "1,,2", "70000"})
    CHECK_FALSE(member_set::parse(text));
  CHECK(member_set::parse("5,1-3,2-4")->members(4) == std::vector<member_id>{1, 2, 3, 4});
}
