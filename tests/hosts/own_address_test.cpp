// Members that are bound to all addresses of their host, as they are by default, and detect which
// address to advertise.
#include <string>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;
using std::chrono::seconds;

namespace {

using words = agent::words;

/// Gives a host a new address, and returns it.
std::string move_host(const network& net, std::size_t host) {
  const auto next = "10.77.0." + std::to_string(101 + host);
  net.set(host, "addr del " + net.ip(host) + "/24 dev eth0\naddr add " + next + "/24 dev eth0\n");
  return next;
}

std::string host_names(const std::vector<std::string>& addresses) {
  std::string lines;
  for (std::size_t host = 0; host < addresses.size(); ++host)
    lines += addresses[host] + " h" + std::to_string(host) + ".test\n";
  return lines;
}

/// A second interface on each host, in a network that drops all incoming packets, and to which the
/// default route leads.
void add_public_network(const network& net) {
  run({"ip", "-batch", "-"}, "link add public type bridge\nlink set public up\n");
  for (std::size_t host = 0; host < net.size(); ++host) {
    const auto i = std::to_string(host);
    run({"ip", "-batch", "-"}, "link add q" + i + " type veth peer name eth1 netns h" + i +
                                   "\nlink set q" + i + " master public up\n");
    net.set(host, "link set eth1 up\naddr add 192.0.2." + std::to_string(host + 1) +
                      "/24 dev eth1\nroute add default via 192.0.2.254\n");
    net.filter_input(host, "  iifname eth1 drop");
  }
}

}  // namespace

TEST_CASE("a member bound to 0.0.0.0 advertises its new address when its host's address changes",
          "[hosts][moved]") {
  if (!can_make_hosts()) return;
  // With two, no third member can relay the new address.
  const std::size_t count = GENERATE(std::size_t{2}, std::size_t{5});
  network net(count);
  const key_file key;
  const auto all = populate_unbound(net, count > 2 ? key.required() : words{});
  const auto initial_fingerprint = all[0]->fingerprint();
  const auto last = all.back()->name();
  const auto next = move_host(net, count - 1);
  await_address(all, last, network::with_port(next));
  CHECK(all[0]->run_command("send-reliably " + last + " hello").has("ok"));
  sleep_for(seconds(6));  // Late events about the old address would show by now.
  CHECK(all[0]->fingerprint() == initial_fingerprint);
  check_events(all, last, {"joined", "updated"});
  check_only_joins(all, {last});
}

TEST_CASE(
    "if all hosts change their addresses simultaneously, members reconnect through their seeds",
    "[hosts][all-moved]") {
  if (!can_make_hosts()) return;
  network net(5);
  std::vector<std::string> addresses;
  words seeds;
  for (std::size_t host = 0; host < net.size(); ++host) {
    addresses.push_back(net.ip(host));
    seeds.push_back("h" + std::to_string(host) + ".test");
  }
  net.write_hosts_file(host_names(addresses));
  agents all;
  for (std::size_t host = 0; host < net.size(); ++host)
    all.push_back(start_unbound(net, host, 'n' + std::to_string(host), seeds));
  await_agreement(all, all.size());
  for (std::size_t host = 0; host < net.size(); ++host)
    addresses[host] = move_host(net, host);
  net.write_hosts_file(host_names(addresses));
  const auto begin = process::clock::now();
  for (std::size_t host = 0; host < net.size(); ++host)
    await_address(all, all[host]->name(), network::with_port(addresses[host]));
  check_agreement_within(all, 5, heal_bound);
  CHECK(process::clock::now() - begin < seconds(30));
}

TEST_CASE("restarted members with a peers file find each other while their seeds are down",
          "[hosts][no-seeds]") {
  if (!can_make_hosts()) return;
  network net(5);
  const words seeds{net.address(0), net.address(1)};
  const auto start = [&](std::size_t host) {
    const auto name = "n" + std::to_string(host);
    return start_unbound(net, host, name, seeds, {"--peers-file", "/var/run/" + name});
  };
  agents all;
  for (std::size_t host = 0; host < net.size(); ++host)
    all.push_back(start(host));
  await_agreement(all, all.size());
  sleep_for(seconds(3));  // The peers file has been written by now.
  for (const auto& each : all)
    each->kill();
  all.clear();
  for (const std::size_t host : {2u, 3u, 4u})
    all.push_back(start(host));
  const auto begin = process::clock::now();
  for (const auto& each : all)
    CHECK(eventually([&] { return each->member_count() == 3; }));
  CHECK(process::clock::now() - begin < seconds(10));
  await_agreement(all, 3);  // They serve only after they have waited 10 s for their seeds.
}

TEST_CASE("a member that starts before its host has a network joins once the network is up",
          "[hosts][early]") {
  if (!can_make_hosts()) return;
  network net(3);
  const auto take_address = [&](std::size_t host) {
    net.set(host, "addr del " + net.ip(host) + "/24 dev eth0\nlink set eth0 down\n");
  };
  const auto give_address = [&](std::size_t host) {
    net.set(host, "link set eth0 up\naddr add " + net.ip(host) + "/24 dev eth0\n");
  };
  take_address(0);
  take_address(2);
  agents all;
  // The first member has no seed. Its peers find it once its host has an address.
  for (std::size_t host = 0; host < net.size(); ++host) {
    const auto seeds = host == 0 ? words{} : words{net.address(0)};
    all.push_back(start_unbound(net, host, 'n' + std::to_string(host), seeds));
  }
  sleep_for(seconds(3));
  give_address(0);
  give_address(2);
  check_agreement_within(all, 3, heal_bound);
  for (std::size_t host = 0; host < net.size(); ++host)
    await_address(all, all[host]->name(), net.address(host));
}

TEST_CASE("a host with two networks advertises its address on the network that reaches the seeds",
          "[hosts][two-networks]") {
  if (!can_make_hosts()) return;
  network net(3);
  add_public_network(net);
  // The first host's name resolves to loopback on all hosts, as it does on a Debian host itself.
  net.write_hosts_file("127.0.1.1 h0.test\n" + net.ip(1) + " h1.test\n" + net.ip(2) + " h2.test\n");
  agents all;
  for (std::size_t host = 0; host < net.size(); ++host) {
    const auto more = host == 0 ? words{"--advertise", "h0.test"} : words{};
    all.push_back(start_unbound(net, host, 'n' + std::to_string(host),
                                {"h0.test", "h1.test", "h2.test"}, more));
  }
  check_agreement_within(all, 3, heal_bound);
  for (std::size_t host = 0; host < net.size(); ++host)
    await_address(all, all[host]->name(), net.address(host));
  check_only_joins_and_updates(
      all);  // Each updated its own address when its first seed was resolved.
}

TEST_CASE("a member that joins through loopback advertises an address that other hosts reach",
          "[hosts][loopback-seed]") {
  if (!can_make_hosts()) return;
  network net(3);
  auto all = populate_unbound(net);
  all.push_back(std::make_unique<agent>("second", words{"127.0.0.1:7946"},
                                        words{"--profile", "lan", "--quit-on-eof"}, "0.0.0.0:7947",
                                        net.at(0)));
  check_agreement_within(all, 4, heal_bound);
  await_address(all, "second", network::with_port(net.ip(0), 7947));
  CHECK(all[2]->run_command("send-reliably second hello").has("ok"));
  sleep_for(seconds(6));  // An unreachable member would have failed by now.
  check_only_joins(all);
}

TEST_CASE(
    "a member advertised by host name advertises the new address when its host's address changes",
    "[hosts][moved-name]") {
  if (!can_make_hosts()) return;
  network net(2);
  auto all = populate_unbound(net);
  const auto host = net.add_host();
  net.write_hosts_file(net.ip(host) + " mover.test\n");
  all.push_back(start_unbound(net, host, "mover", {net.address(0)}, {"--advertise", "mover.test"}));
  await_agreement(all, 3);
  await_address(all, "mover", network::with_port(move_host(net, host)));
}

TEST_CASE("a member that fell back to its second network switches back when the first one returns",
          "[hosts][fallback]") {
  if (!can_make_hosts()) return;
  network net(3);
  add_public_network(net);
  const auto all = populate_unbound(net);
  net.set(2, "addr del " + net.ip(2) + "/24 dev eth0\n");
  REQUIRE(eventually([&] { return address_of(*all[2], "n2") == "192.0.2.3:7946"; }));
  net.set(2, "addr add " + net.ip(2) + "/24 dev eth0\n");
  await_address(all, "n2", net.address(2));
  check_agreement_within(all, 3, heal_bound);
}

TEST_CASE("the default bind works on hosts with only IPv4 or only IPv6", "[hosts][default-bind]") {
  if (!can_make_hosts()) return;
  network net(3, GENERATE("10.77.0.", "fd77::"));
  agents all;
  for (std::size_t host = 0; host < 3; ++host) {
    // The last one advertises its address as Kubernetes gives it: without brackets or a port.
    const auto more = host == 2 ? words{"--advertise", net.ip(host)} : words{};
    all.push_back(std::make_unique<agent>('n' + std::to_string(host), words{net.address(0)}, more,
                                          "[::]:7946", net.at(host)));
  }
  await_agreement(all, 3);
  for (std::size_t host = 0; host < 3; ++host)
    CHECK(address_of(*all[0], 'n' + std::to_string(host)) == net.address(host));
}

TEST_CASE("dual-stack hosts advertise their IPv4 address", "[hosts][dual-stack]") {
  if (!can_make_hosts()) return;
  network net(3);
  for (std::size_t host = 0; host < 2; ++host)
    net.set(host, "addr add fd77::" + std::to_string(host + 1) + "/64 dev eth0 nodad");
  network::write_hosts_file("fd77::1 seed\n" + net.ip(0) + " seed\n");
  agents all;
  for (std::size_t host = 0; host < 3; ++host) {
    all.push_back(std::make_unique<agent>('n' + std::to_string(host), words{"seed"}, words{},
                                          "[::]:7946", net.at(host)));
  }
  await_agreement(all, 3);
  for (std::size_t host = 0; host < 3; ++host)
    CHECK(address_of(*all[2], 'n' + std::to_string(host)) == net.address(host));
}

TEST_CASE("binding to 0.0.0.0 fails on an IPv6-only host", "[hosts][no-ipv4]") {
  if (!can_make_hosts()) return;
  network net(1, "fd77::");
  CHECK_THROWS_WITH(start_unbound(net, 0, "n0", {}),
                    Catch::Matchers::ContainsSubstring("bind to [::]"));
}
