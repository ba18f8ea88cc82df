// Real-world addressing: an address that changes under a running member, NAT, IPv6-only hosts, and
// an MTU that is smaller than a datagram.
#include <string>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using std::chrono::seconds;

namespace {

using words = agent::words;

std::string metadata_of(agent& by, const std::string& name) {
  const json response = by.run_command("members");
  for (const auto& each : response["members"].items()) {
    if (each["name"].text() == name) return each["meta"].text();
  }
  return "nobody";
}

/// Waits until all agents have that metadata for the member.
void await_metadata(const agents& all, const std::string& name, const std::string& text) {
  const auto end = process::clock::now() + agent_patience;
  for (const auto& each : all) {
    while (metadata_of(*each, name) != text) {
      if (process::clock::now() > end) {
        throw std::runtime_error(each->name() + " lacks the metadata of " + name);
      }
      sleep_for(std::chrono::milliseconds(20));
    }
  }
}

/// Text that compresses badly and shows where a piece is missing.
std::string long_text(std::size_t size, unsigned seed) {
  std::string text;
  for (unsigned i = seed; text.size() < size; ++i)
    text += std::to_string(i * 2654435761U) + '.';
  text.resize(size);
  return text;
}

/// Sends a message in one datagram that is longer than 1280 bytes, until it arrives: the first may
/// be lost to path MTU discovery.
void send_long(agent& from, agent& to) {
  const auto text = long_text(1210, 5);
  const auto since = to.line_count();
  const auto arrived = [&](const std::string& line) {
    return line.find(text) != std::string::npos;
  };
  const auto end = process::clock::now() + agent_patience;
  do {
    const json response = from.run_command("send " + to.name() + ' ' + text);
    INFO((response.has("error") ? response["error"].text() : ""));
    REQUIRE(response.has("ok"));
    REQUIRE(process::clock::now() < end);
  } while (!to.child().wait_for_line(arrived, std::chrono::milliseconds(500), since));
}

std::string inner_net(std::size_t host) {
  return "10.78." + std::to_string(host) + '.';
}

}  // namespace

TEST_CASE(
    "a member whose host changes its address fails, and rejoins after a restart at the new address",
    "[hosts][address]") {
  if (!can_make_hosts()) return;
  network net(5);
  auto all = populate(net);
  const auto initial_fingerprint = all[0]->fingerprint();
  // Change the address under the running agent, which continues to advertise the old one.
  net.set(3, "addr del 10.77.0.4/24 dev eth0\naddr add 10.77.0.44/24 dev eth0\n");
  for (const auto& each : all) {
    if (each->name() != "n3") each->wait_for_event("failed", "n3");
  }
  // The agent is bound to the old address, so it has to be restarted.
  all[3]->kill();
  const auto begin = process::clock::now();
  all[3] = std::make_unique<agent>("n3", words{net.address(0)},
                                   words{"--profile", "lan", "--quit-on-eof"}, "10.77.0.44:7946",
                                   net.at(3));
  await_changes(all, "n3", 3);
  CHECK(process::clock::now() - begin < seconds(5));
  check_agreement_within(all, 5, heal_bound);
  CHECK(all[0]->fingerprint() == initial_fingerprint);
  sleep_for(seconds(6));  // Late events about the old instance would show by now.
  for (const auto& each : all)
    CHECK(address_of(*each, "n3") == "10.77.0.44:7946");
  check_events(all, "n3", {"joined", "failed", "joined"});
  check_only_joins(all, {"n3"});
}

TEST_CASE("members behind a NAT router with port forwarding join, update and fail like any other",
          "[hosts][nat]") {
  if (!can_make_hosts()) return;
  network net(4);
  // Host 3 is a router. Behind it are two hosts that others know by two ports of the router; they
  // know each other by these too.
  const auto first = net.add_host_behind(3);
  const auto second = net.add_host_behind(3);
  const auto forward = [&](unsigned port, std::size_t host) {
    const auto to = std::to_string(port) + " dnat to " + inner_net(host) + "2:7946\n";
    return "  ip daddr 10.77.0.4 udp dport " + to + "  ip daddr 10.77.0.4 tcp dport " + to;
  };
  net.rules(3, "table ip nat {\n chain pre {\n  type nat hook prerouting priority -100\n" +
                   forward(17946, first) + forward(17947, second) +
                   " }\n chain post {\n  type nat hook postrouting priority 100\n"
                   "  ip saddr 10.78.0.0/16 masquerade\n }\n}\n");
  agents all;
  for (std::size_t host = 0; host < 3; ++host) {
    all.push_back(start_on(net, host, 'n' + std::to_string(host),
                           host == 0 ? words{} : words{net.address(0)}));
  }
  const auto inside = [&](std::size_t host, unsigned port, const words& seeds) {
    return std::make_unique<agent>('n' + std::to_string(host), seeds,
                                   words{"--profile", "lan", "--quit-on-eof", "--advertise",
                                         network::with_port("10.77.0.4", port)},
                                   "0.0.0.0:7946", net.at(host));
  };
  all.push_back(inside(first, 17946, {net.address(0)}));
  all.push_back(inside(second, 17947, {"10.77.0.4:17946"}));
  await_agreement(all, 5);
  for (const auto& each : all) {
    CHECK(address_of(*each, "n4") == "10.77.0.4:17946");
    CHECK(address_of(*each, "n5") == "10.77.0.4:17947");
  }
  const auto text = long_text(512, 1);
  CHECK(all[4]->run_command("set-meta " + text).has("ok"));
  await_metadata(all, "n5", text);
  sleep_for(seconds(20));
  check_events(all, "n5", {"joined", "updated"});
  check_only_joins(all, {"n5"});
  const auto dead = std::move(all[3]);
  all.erase(all.begin() + 3);
  dead->kill();
  await_changes(all, "n4", 2);
  sleep_for(seconds(6));  // Any harm to the other member behind that router would show by now.
  check_agreement_within(all, 4, heal_bound);
  check_events(all, "n4", {"joined", "failed"});
  check_events(all, "n5", {"joined", "updated"});
  CHECK(all[3]->changes_of("n4") == words{"joined", "failed"});
  check_only_joins(all, {"n4", "n5"});
}

TEST_CASE("an IPv6-only cluster forms, detects a failure and recovers", "[hosts][ipv6]") {
  if (!can_make_hosts()) return;
  network net(5, "fd77::");
  auto all = populate(net);
  CHECK(address_of(*all[1], "n3") == "[fd77::4]:7946");
  // It is bound to all addresses, and advertises the one that routes to the seed.
  const auto host = net.add_host();
  all.push_back(std::make_unique<agent>("n5", words{net.address(1)},
                                        words{"--profile", "lan", "--quit-on-eof"}, "[::]:7946",
                                        net.at(host)));
  check_agreement_within(all, 6, heal_bound);
  for (const auto& each : all)
    CHECK(address_of(*each, "n5") == net.address(host));
  sleep_for(seconds(20));
  check_only_joins(all);
  net.set(2, "link set eth0 down\n");
  for (const auto& each : all) {
    if (each->name() != "n2") each->wait_for_event("failed", "n2");
  }
  // Linux removes an IPv6 address when its link goes down.
  net.set(2, "link set eth0 up\naddr add fd77::3/64 dev eth0 nodad\n");
  check_agreement_within(all, 6, heal_bound);
  check_events(all, "n2", {"joined", "failed", "joined"});
  check_only_joins(all, {"n2"});
}

TEST_CASE("with an MTU of 1280, metadata and large messages are still delivered", "[hosts][mtu]") {
  if (!can_make_hosts()) return;
  const auto [prefix, name] =
      GENERATE(table<std::string, std::string>({{"10.77.0.", "IPv4"}, {"fd77::", "IPv6"}}));
  INFO(name);
  network net(8, prefix, 1280);
  // Nearly the largest metadata, so that datagrams are filled to their limit.
  agents all;
  for (std::size_t host = 0; host < net.size(); ++host) {
    all.push_back(start_on(net, host, 'n' + std::to_string(host),
                           host == 0 ? words{} : words{net.address(0)},
                           {"--metadata", long_text(500, static_cast<unsigned>(host))}));
  }
  check_agreement_within(all, 8, heal_bound);
  for (const std::size_t size : {std::size_t{510}, std::size_t{512}}) {
    for (std::size_t i = 0; i < all.size(); ++i) {
      const auto text = long_text(size, static_cast<unsigned>(i * 1000 + size));
      CHECK(all[i]->run_command("set-meta " + text).has("ok"));
    }
    for (std::size_t i = 0; i < all.size(); ++i)
      await_metadata(all, all[i]->name(), long_text(size, static_cast<unsigned>(i * 1000 + size)));
  }
  check_agreement_within(all, 8, heal_bound);
  sleep_for(seconds(8));
  check_only_joins_and_updates(all);
  send_long(*all[0], *all[1]);
  CHECK(net.fragments(0) > 0);  // There are datagrams that don't fit.
}

TEST_CASE(
    "if the path MTU is smaller than the hosts' MTU, metadata and large messages are delivered",
    "[hosts][narrow]") {
  if (!can_make_hosts()) return;
  network net(4);
  // Between two routers only 1280 bytes fit. Hosts learn that from the routers' ICMP errors.
  const auto middle = net.add_host_behind(3, 1280);
  const auto beyond = net.add_host_behind(middle);
  net.set(3, "route add " + inner_net(beyond) + "0/24 via " + inner_net(middle) + "2\n");
  for (std::size_t host = 0; host < 3; ++host)
    net.set(host, "route add 10.78.0.0/16 via 10.77.0.4\n");
  const auto meta = [](std::size_t i) {
    return words{"--metadata", long_text(500, static_cast<unsigned>(i))};
  };
  agents all;
  for (std::size_t host = 0; host < 3; ++host) {
    all.push_back(start_on(net, host, 'n' + std::to_string(host),
                           host == 0 ? words{} : words{net.address(0)}, meta(host)));
  }
  words more{"--profile", "lan", "--quit-on-eof"};
  for (const auto& word : meta(beyond))
    more.push_back(word);
  all.push_back(
      std::make_unique<agent>("n4", words{net.address(0)}, more, "0.0.0.0:7946", net.at(beyond)));
  check_agreement_within(all, 4, heal_bound);
  const auto text = long_text(512, 9);
  for (const std::size_t index : {std::size_t{1}, std::size_t{3}}) {
    CHECK(all[index]->run_command("set-meta " + text).has("ok"));
    await_metadata(all, all[index]->name(), text);
  }
  sleep_for(seconds(8));
  check_only_joins_and_updates(all);
  check_agreement_within(all, 4, heal_bound);
  send_long(*all[0], *all[3]);
  send_long(*all[3], *all[0]);
  CHECK(net.fragments(0) > 0);  // The path MTU did cause fragmentation.
  CHECK(net.fragments(beyond) > 0);
}
