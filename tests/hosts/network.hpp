// Several hosts on one machine: network namespaces behind a bridge, and network faults.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "support/processes/event_checks.hpp"

namespace lifering_test {

/// Whether hosts can be created here. If not, prints the reason in a line that skips the test. If
/// so, the calling process moves to private network and mount namespaces, so that no namespace,
/// link or rule is visible outside, or outlives the processes inside.
bool can_make_hosts();

/// Runs a command with `input`, and returns its output lines. If it fails, throws with its error
/// output.
std::vector<std::string> run(const std::vector<std::string>& words, std::string_view input = {});

/// Hosts h0, h1, ... on one bridge, in the network namespace of this process. The bridge ports are
/// named p0, p1, ..., and filter rules see packets there. Requires can_make_hosts().
class network {
 public:
  using words = agent::words;

  /// `prefix` of 24 bits of an IPv4 address, or of 64 of an IPv6 one: "10.77.0." or "fd77::".
  explicit network(std::size_t hosts, std::string prefix = "10.77.0.", unsigned mtu = 1500);
  ~network();
  network(const network&) = delete;
  network& operator=(const network&) = delete;

  std::size_t size() const { return hosts_; }

  /// Adds a host to the bridge, and returns its index.
  std::size_t add_host(unsigned mtu = 1500);

  /// Adds a host behind `router`, on a separate link. The inner host has the address 10.78.I.2,
  /// where I is its index. Only the router has a route to it.
  std::size_t add_host_behind(std::size_t router, unsigned mtu = 1500);

  std::string ip(std::size_t host) const;
  /// With the port that all agents have here.
  std::string address(std::size_t host) const { return with_port(ip(host)); }
  static std::string with_port(const std::string& ip, unsigned port = 7946);

  /// The command prefix that runs a program on a host.
  words at(std::size_t host) const;

  /// Lines for `ip -batch` on a host, such as "link set eth0 down".
  void set(std::size_t host, std::string_view lines) const;

  /// Replaces the nftables rules for all packets that the bridge forwards.
  void filter(std::string_view lines) const;

  /// As filter(), for the input chain of one host.
  void filter_input(std::size_t host, std::string_view lines) const;

  /// Replaces /etc/hosts on all hosts by these lines.
  static void write_hosts_file(std::string_view lines);

  /// Loads a complete nftables ruleset on a host.
  void rules(std::size_t host, std::string_view ruleset) const;

  /// Drops that percentage of the packets that a host receives, including TCP.
  void set_packet_loss(std::size_t host, unsigned percent) const;

  /// How many packets the host has received since set_packet_loss(), and how many of them were
  /// dropped.
  struct loss {
    std::size_t received = 0;
    std::size_t lost = 0;
  };
  loss lost(std::size_t host) const;

  /// How many fragments of datagrams that were too long for a link a host has sent.
  std::size_t fragments(std::size_t host) const;

  /// Rules for filter() that drop all packets from some hosts to others.
  static std::string cut(const std::vector<std::size_t>& from, const std::vector<std::size_t>& to);

 private:
  std::string prefix_;
  bool v6_;
  std::size_t hosts_ = 0;
};

/// An agent on a host of a network, with the lan profile, at the host's own address.
std::unique_ptr<agent> start_on(const network& net, std::size_t host, const std::string& name,
                                const agent::words& seeds, const agent::words& more = {});

/// As start_on(), but bound to 0.0.0.0.
std::unique_ptr<agent> start_unbound(const network& net, std::size_t host, const std::string& name,
                                     const agent::words& seeds, const agent::words& more = {});

/// A member's address in that agent's member list; "nowhere" if it is not in the list.
std::string address_of(agent& by, const std::string& name);

/// Waits until all agents list the member at that address.
void await_address(const agents& all, const std::string& name, const std::string& address);

/// Starts one agent on each host, named n0, n1, ..., and waits until they have formed a cluster
/// through the first.
agents populate(const network& net, const agent::words& more = {});

/// As populate(), with every agent bound to 0.0.0.0.
agents populate_unbound(const network& net, const agent::words& more = {});

/// Waits until each agent has sent that many more probes.
void await_probes(const agents& all, unsigned count);

/// Waits for a line in the agent's log that contains all these texts.
void check_logged(agent& by, const agent::words& substrings);

/// All agents must agree within this time after a fault ends. For comparison, memberlist forgets
/// dead members after 30 s, so its longer partitions never heal.
inline constexpr std::chrono::seconds heal_bound{20};

/// Waits for agreement of all and checks that it took no longer than `bound`.
void check_agreement_within(const agents& all, std::size_t count, std::chrono::milliseconds bound);

/// The duration of a fault: `common` by default, or `full` if LIFERING_LONG_TESTS is set.
std::chrono::seconds fault_time(std::chrono::seconds common, std::chrono::seconds full);

}  // namespace lifering_test
