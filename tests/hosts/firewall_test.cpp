// One protocol or one path is blocked while others work. All members are bound to 0.0.0.0.
#include <string>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;
using std::chrono::seconds;

namespace {

void check_cluster_without_tcp(const std::string& rejection, const agent::words& more) {
  network net(5);
  const auto rule = "tcp dport 7946 " + rejection + '\n';
  for (std::size_t host = 0; host < net.size(); ++host)
    net.filter_input(host, rule);
  const auto all = populate_unbound(net, more);
  for (std::size_t host = 0; host < net.size(); ++host)
    net.filter_input(host, rule + "udp dport 7946 numgen random mod 100 < 10 drop");
  await_probes(all, 20);
  check_only_joins_and_updates(all);
}

}  // namespace

TEST_CASE(
    "if a firewall resets TCP connections, a cluster still forms and no member fails at 10 % UDP "
    "loss",
    "[hosts][tcp-reset]") {
  if (can_make_hosts()) check_cluster_without_tcp("reject with tcp reset", {});
}

TEST_CASE("with TCP rejected by ICMP, an encrypted cluster forms and no member fails at 10 % loss",
          "[hosts][tcp-icmp]") {
  if (can_make_hosts()) check_cluster_without_tcp("reject", key_file().required());
}

TEST_CASE("a member is not declared failed if its firewall rejects traffic from some of its peers",
          "[hosts][rejects-some]") {
  if (!can_make_hosts()) return;
  network net(5);
  const auto all = populate_unbound(net);
  net.filter_input(4, "ip saddr { " + net.ip(0) + ", " + net.ip(1) + " } th dport 7946 reject");
  await_probes(all, 20);
  CHECK(all[0]->stat("refused") > 0);
  check_only_joins_and_updates(all);
}

TEST_CASE(
    "a new member that only one of eight peers can reach changes state at most once per 10 s on "
    "average",
    "[hosts][partly]") {
  if (!can_make_hosts()) return;
  network net(8);
  const auto all = populate_unbound(net);
  const auto host = net.add_host();
  const std::vector<std::size_t> others{1, 2, 3, 4, 5, 6, 7};
  net.filter(network::cut(others, {host}) + network::cut({host}, others));
  const auto begin = process::clock::now();
  const auto added = start_unbound(net, host, "added", {net.address(0)});
  await_probes(all, 40);
  const auto allowed = static_cast<std::size_t>((process::clock::now() - begin) / seconds(10)) + 1;
  for (const auto& each : all) {
    const auto events = each->changes_of("added");
    CAPTURE(each->name(), events);
    CHECK(events.size() <= allowed);
  }
  check_only_joins_and_updates(all, {"added"});
}

TEST_CASE("a member without UDP learns of joins and leaves, and both sides log the blocked port",
          "[hosts][udp-blocked]") {
  if (!can_make_hosts()) return;
  network net(3);
  auto all = populate_unbound(net);
  net.filter_input(2, "udp dport 7946 drop");
  for (const auto& each : all)
    check_logged(*each, {"UDP", "7946"});
  all.push_back(start_unbound(net, net.add_host(), "added", {net.address(0)}));
  check_agreement_within(all, 4, heal_bound);
  all.back()->child().close_input();
  CHECK(all.back()->exit_code() == 0);
  all.pop_back();
  check_agreement_within(all, 3, heal_bound);
  check_only_joins_and_updates(all, {"added"});
}

TEST_CASE("a replaced container rejoins while its router still sends UDP to the old one",
          "[hosts][stale-flow]") {
  if (!can_make_hosts()) return;
  network net(3);
  auto all = populate_unbound(net);
  const auto router = net.add_host();
  // New rules leave the router's table of flows as it is.
  const auto start_container = [&] {
    const auto inner = net.add_host_behind(router);
    net.rules(router,
              "flush ruleset\ntable ip nat {\n"
              " chain pre {\n  type nat hook prerouting priority -100\n"
              "  iifname eth0 meta l4proto { tcp, udp } th dport 7946 dnat to 10.78." +
                  std::to_string(inner) +
                  ".2\n }\n"
                  " chain post {\n  type nat hook postrouting priority 100\n"
                  "  oifname eth0 masquerade\n }\n}\n");
    all.push_back(
        start_unbound(net, inner, "box", {net.address(0)}, {"--advertise", net.address(router)}));
    return inner;
  };
  const auto first = start_container();
  await_agreement(all, 4);
  await_probes(all, 6);  // Every member has a flow through the router now.
  net.filter_input(first, "drop");
  all.pop_back();
  start_container();
  check_agreement_within(all, 4, heal_bound);
  check_logged(*all[0], {"UDP", "box"});
}
