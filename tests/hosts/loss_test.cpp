// Sixty members at 20 or 40 % packet loss, which also applies to TCP.
#include <cmath>
#include <future>
#include <string>
#include <vector>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using std::chrono::seconds;

namespace {

using words = agent::words;

constexpr std::size_t hosts = 12;
constexpr std::size_t members = 60;

/// Generous limits in seconds, because many tests run beside this one. The simulator checks the
/// timing, and tests/bench/bench_cluster.sh measures it. At 40 % loss, joins have a long tail.
constexpr double join_deadline = 60;
constexpr double crash_deadline = 10;

std::string address(const network& net, std::size_t member) {
  return network::with_port(net.ip(member % hosts), static_cast<unsigned>(7946 + member / hosts));
}

/// The time of an event, in seconds of the system's clock.
double unix_seconds() {
  const auto since = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration<double>(since).count();
}

/// Starts all agents concurrently, each from a separate thread, with the first as their seed. Their
/// events are read afterwards, so that queries don't take CPU time from the joins. Their rings
/// are small, because sixty default rings built at once can starve an agent for seconds.
agents start_all(const network& net) {
  std::vector<std::future<std::unique_ptr<agent>>> starts;
  for (std::size_t i = 0; i < members; ++i) {
    starts.push_back(std::async(std::launch::async, [&net, i] {
      return std::make_unique<agent>(
          'n' + std::to_string(i), i == 0 ? words{} : words{address(net, 0)},
          words{"--profile", "lan", "--quit-on-eof", "--segment-bits=12"}, address(net, i),
          net.at(i % hosts));
    }));
  }
  agents all;
  for (auto& each : starts)
    all.push_back(each.get());
  return all;
}

/// Checks that the measured packet loss matches `percent`.
void check_loss(const network& net, unsigned percent) {
  double received = 0;
  double lost = 0;
  for (std::size_t host = 0; host < hosts; ++host) {
    const auto [in, out] = net.lost(host);
    received += static_cast<double>(in);
    lost += static_cast<double>(out);
  }
  INFO(lost << " of " << received << " packets were lost");
  CHECK(received > 10'000);
  CHECK(std::abs(100 * lost / received - percent) < 2);
}

/// The time of the last joined event on any agent.
double last_arrival(const agents& all) {
  double last = 0;
  for (const auto& each : all) {
    std::size_t arrived = 0;
    for (const auto& line : each->child().lines()) {
      if (!line.starts_with("{\"event\":\"joined\"")) continue;
      ++arrived;
      last = std::max(last, json::parse(line)["t"].number());
    }
    CHECK(arrived == members - 1);
  }
  return last;
}

void check_cluster_with_loss(unsigned percent) {
  network net(hosts);
  for (std::size_t host = 0; host < hosts; ++host)
    net.set_packet_loss(host, percent);
  auto all = start_all(net);
  const double started = unix_seconds();
  await_agreement(all, members);
  check_only_joins(all);
  const double joined = last_arrival(all) - started;
  sleep_for(fault_time(seconds(60), seconds(600)));
  check_only_joins(all);
  const auto dead = std::move(all.back());
  all.pop_back();
  dead->kill();
  const double killed = unix_seconds();
  double known = 0;
  for (const auto& each : all) {
    known = std::max(known, each->wait_for_event("failed", dead->name())["t"].number() - killed);
  }
  std::printf(
      "%u %% loss: all saw all %.2f s after the last start, a crash was known after %.2f s\n",
      percent, joined, known);
  CHECK(joined < join_deadline);
  CHECK(known < crash_deadline);
  check_agreement_within(all, members - 1, heal_bound);
  check_events(all, dead->name(), {"joined", "failed"});
  check_only_joins(all, {dead->name()});
  check_loss(net, percent);
}

}  // namespace

TEST_CASE("at 20 % loss, sixty members join, no healthy member fails, and a crash is detected",
          "[hosts][loss-20]") {
  if (can_make_hosts()) check_cluster_with_loss(20);
}

TEST_CASE("at 40 % loss, sixty members join, no healthy member fails, and a crash is detected",
          "[hosts][loss-40]") {
  if (can_make_hosts()) check_cluster_with_loss(40);
}
