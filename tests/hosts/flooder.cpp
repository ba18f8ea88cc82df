// Sends packets at members of a cluster on this machine, as a hostile or broken neighbour might.
//
//     flooder KIND PACKETS_PER_SECOND SECONDS IP:PORT...
//
//     noise       random bytes of random lengths
//     foreign     well-formed packets of another cluster
//     invented    well-formed, unencrypted packets of cluster "test", each of which gossips ten
//                 fake members with new names
//     invented-by:NAME:EPOCH  the same, but impersonating that member
//     nowhere     fake members that each gossip only their own record, with addresses that no host
//                 of `network` has
//     replay      the members' packets from the first two seconds, repeated with their original
//                 source addresses, also to other recipients (requires root)
//     silent      idle connections from many addresses
//     unfinished  the same, but each sends the first half of a frame
//     half-open   SYNs from many addresses that never complete the TCP handshake (requires root)
//
// It exits early if standard input is closed. It prints a JSON object periodically and on exit,
// with the number of packets sent and the elapsed time.
#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <system_error>
#include <vector>

#include "base/rng.hpp"
#include "hosts/connections.hpp"
#include "hosts/flood.hpp"
#include "hosts/pace.hpp"

namespace {

using namespace lifering_test;

/// Whether the address is on loopback or in the test network, so that no real host is ever flooded.
bool is_test_address(const lifering::endpoint& address) {
  return address.is_loopback() || address.to_string().starts_with("10.77.0.");
}

std::optional<sockaddr_in> read_target(const char* text) {
  const auto parsed = lifering::endpoint::parse(text);
  if (!parsed || !is_test_address(*parsed) || !parsed->is_v4() || parsed->port == 0) {
    std::fprintf(
        stderr,
        "flooder: invalid target %s: expected a loopback or test network IPv4 address and a port\n",
        text);
    return std::nullopt;
  }
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(parsed->port);
  std::memcpy(&to.sin_addr, parsed->bytes.data() + 12, 4);
  return to;
}

sockaddr_in own_address(int socket) {
  sockaddr_in at{};
  at.sin_family = AF_INET;
  at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof at;
  if (::bind(socket, reinterpret_cast<sockaddr*>(&at), size) != 0 ||
      ::getsockname(socket, reinterpret_cast<sockaddr*>(&at), &size) != 0) {
    throw std::system_error(errno, std::generic_category(), "failed to bind a loopback port");
  }
  return at;
}

/// The member that the sender pretends to be.
struct impersonation {
  std::string name;
  std::uint64_t epoch = 0;
};

impersonation parse_impersonation(const std::string& kind) {
  const auto name = kind.find(':');
  const auto epoch = kind.rfind(':');
  if (name == epoch) return {};
  return {kind.substr(name + 1, epoch - name - 1), std::strtoull(&kind[epoch + 1], nullptr, 10)};
}

void flood_datagrams(const flood_plan& plan, pace& pace) {
  const auto impersonated = parse_impersonation(plan.kind);
  const int socket = ::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  const auto own = own_address(socket);
  lifering::base::rng random(std::random_device{}());
  // The first target gets half of the packets, plus its share of the rest.
  const auto target_of = [&](std::size_t number) {
    return plan.targets[number % 2 == 0 ? 0 : number / 2 % plan.targets.size()];
  };
  if (plan.kind == "noise") {
    send_at(socket, pace, [&](std::size_t number, std::vector<std::uint8_t>& packet) {
      append_noise(random, packet);
      return target_of(number);
    });
  } else {
    packet_maker maker(plan.kind == "foreign" ? "another" : "test",
                       lifering::endpoint::v4({127, 0, 0, 1}, ntohs(own.sin_port)),
                       impersonated.name, impersonated.epoch);
    const bool invents = plan.kind.starts_with("invented");
    send_at(socket, pace, [&](std::size_t number, std::vector<std::uint8_t>& packet) {
      maker.append(invents ? 10 : 0, packet);
      return target_of(number);
    });
  }
  ::close(socket);
}

void flood_from_nowhere(const flood_plan& plan, pace& pace) {
  const int socket = ::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  packet_maker maker("test", {});
  send_at(socket, pace, [&](std::size_t number, std::vector<std::uint8_t>& packet) {
    constexpr std::size_t first = 100;
    constexpr std::size_t count = 150;
    const auto last = static_cast<std::uint8_t>(first + number % count);
    maker.move_to(lifering::endpoint::v4({10, 77, 0, last}, 7946));
    maker.append(1, packet);
    return plan.targets[number % plan.targets.size()];
  });
  ::close(socket);
}

void flood_replays(const flood_plan& plan, std::optional<pace>& begun) {
  std::vector<std::uint16_t> ports;
  for (const auto& target : plan.targets)
    ports.push_back(ntohs(target.sin_port));
  const auto recorded = record_datagrams(ports, std::chrono::seconds(2));
  if (recorded.empty())
    throw std::runtime_error("nothing to replay: no packets were captured in two seconds");
  const int socket = ::socket(AF_INET, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_RAW);
  if (socket < 0)
    throw std::system_error(errno, std::generic_category(), "failed to open a raw socket");
  lifering::base::rng random(std::random_device{}());
  auto& pace = begun.emplace(plan);
  send_at(socket, pace, [&](std::size_t number, std::vector<std::uint8_t>& packet) {
    packet = recorded[random.below(recorded.size())];
    // Every other packet goes to a member that it was not meant for.
    if (number % 2 == 1) redirect(packet, ports[random.below(ports.size())]);
    sockaddr_in to{};
    to.sin_family = AF_INET;
    std::memcpy(&to.sin_addr, packet.data() + 16, 4);
    return to;
  });
  ::close(socket);
}

std::vector<std::uint8_t> half_a_frame() {
  std::vector<std::uint8_t> frame;
  packet_maker("test", lifering::endpoint::v4({127, 0, 0, 1}, 9)).append(10, frame);
  frame.resize(frame.size() / 2);
  return frame;
}

/// Runs the flood and returns its statistics, or nothing if the kind is unknown.
std::optional<pace> flood(const flood_plan& plan) {
  std::optional<pace> begun(plan);
  if (plan.kind == "noise" || plan.kind == "foreign" || plan.kind == "invented" ||
      plan.kind.starts_with("invented-by:")) {
    flood_datagrams(plan, *begun);
  } else if (plan.kind == "nowhere") {
    flood_from_nowhere(plan, *begun);
  } else if (plan.kind == "replay") {
    flood_replays(plan, begun);
  } else if (plan.kind == "silent") {
    open_connections(plan, *begun, {});
  } else if (plan.kind == "unfinished") {
    open_connections(plan, *begun, half_a_frame());
  } else if (plan.kind == "half-open") {
    send_syns(plan, *begun);
  } else {
    return std::nullopt;
  }
  return begun;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 5) {
    std::fprintf(stderr, "usage: flooder KIND PACKETS_PER_SECOND SECONDS IP:PORT...\n");
    return 2;
  }
  flood_plan plan{argv[1], std::strtod(argv[2], nullptr), std::strtod(argv[3], nullptr), {}};
  for (int i = 4; i < argc; ++i) {
    const auto target = read_target(argv[i]);
    if (!target) return 2;
    plan.targets.push_back(*target);
  }
  try {
    const auto ended = flood(plan);
    if (!ended) {
      std::fprintf(stderr, "flooder: unknown flood kind %s\n", argv[1]);
      return 2;
    }
    ended->report();
  } catch (const std::exception& error) {
    std::fprintf(stderr, "flooder: %s\n", error.what());
    return 1;
  }
}
