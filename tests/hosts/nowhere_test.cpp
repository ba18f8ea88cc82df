// Unassigned addresses in the local subnet. A datagram to one stays in the send buffer for some
// seconds, until ARP gives up, and must not delay other datagrams.
#include <algorithm>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using std::chrono::milliseconds;
using std::chrono::seconds;

TEST_CASE("a flood of join requests that advertise unassigned addresses delays no member",
          "[hosts][nowhere]") {
  if (!can_make_hosts()) return;
  network net(4);
  auto all = populate(net);
  const auto unknown_senders = net.add_host();
  auto command = net.at(unknown_senders);
  command.insert(command.end(), {LIFERING_FLOODER, "nowhere", "2000", "600"});
  for (const auto& each : all)
    command.push_back(each->address());
  process flooder(command);
  double waiting = 0;
  const auto watch_for = [&](seconds time) {
    for (const auto end = process::clock::now() + time; process::clock::now() < end;) {
      for (const auto& each : all)
        waiting = std::max(waiting, each->stat("datagram_bytes_queued"));
      sleep_for(milliseconds(50));
    }
  };
  watch_for(seconds(8));  // More than twice the ARP timeout.
  const auto newcomer = net.add_host();
  all.push_back(start_on(net, newcomer, "newcomer", {net.address(0)}));
  await_agreement(all, all.size());
  watch_for(seconds(4));
  CHECK_FALSE(flooder.wait(milliseconds(0)));
  for (const auto& each : all) {
    INFO(each->name());
    CHECK(each->stat("local_health") <= 2);
    if (each != all.back()) CHECK(each->stat("dropped_unanswered") > 0);
  }
  check_only_joins(all);
  // Usual traffic stays far below this; a send buffer blocked by the flood would exceed it.
  CHECK(waiting < 65536);
  flooder.close_input();
  CHECK(flooder.wait(agent_patience) == 0);
  const auto flood = json::parse(flooder.lines().back());
  CHECK(flood["sent"].number() / flood["seconds"].number() > 500);
}
