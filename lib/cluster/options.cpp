// The presets and the checks of `options`. Every check answers with one message that names the
// option and its value, and says what would be right.
#include <algorithm>
#include <lifering/cluster/options.hpp>

#include "base/allow_list.hpp"
#include "base/option_checks.hpp"
#include "base/text.hpp"
#include "cluster/validation.hpp"
#include "net/address.hpp"
#include "net/advertise.hpp"
#include "net/dns/seed.hpp"
#include "swim/values/message.hpp"

namespace lifering {
namespace {

using base::option_checks;
using base::to_text;
using cluster_detail::port_fault;
using namespace std::chrono_literals;

void check_identity(const options& given, option_checks& check) {
  check.require(!given.name.empty(), errc::empty_name, [] {
    return "the name is empty; it takes 1 to 255 bytes that no other member has";
  });
  check.length("name", given.name, swim::name_max, errc::name_too_long);
  check.require(!given.cluster.empty(), errc::empty_cluster_id, [] {
    return "the cluster id is empty; it takes 1 to 64 bytes that all members share";
  });
  check.length("cluster id", given.cluster, swim::cluster_id_max, errc::cluster_id_too_long);
  check.length("zone", given.zone, swim::zone_max, errc::zone_too_long);
  check.length("service address", given.service, swim::service_max, errc::service_too_long);
  check.require(to_string(given.phase) != "unknown", errc::invalid_option, [&] {
    return "the phase is " + std::to_string(static_cast<unsigned>(given.phase)) +
           "; it must be serving, joining or draining";
  });
  check.length("metadata", given.metadata, swim::metadata_max, errc::metadata_too_large);
}

/// Where a port may follow, an IPv6 address must be in brackets. Somebody who writes ::1:7000 means
/// port 7000 of ::1, but that text is itself a valid address.
bool is_unbracketed_v6(std::string_view text, const endpoint& parsed) {
  return !parsed.is_v4() && !text.starts_with('[');
}

void check_addresses(const options& given, option_checks& check) {
  const auto bind = endpoint::parse(given.bind);
  const bool may_listen = bind && !bind->is_multicast() && !net::is_broadcast(*bind) &&
                          !is_unbracketed_v6(given.bind, *bind);
  check.require(may_listen, errc::invalid_address, [&] {
    return "cannot listen on " + base::quoted(given.bind) + port_fault(given.bind) +
           "; IP:PORT of this machine would be right, such as 127.0.0.1:7946 or [::]:7946";
  });
  check.merge(base::allow_list::validate(given.allow));
  const auto server = endpoint::parse(given.name_server, 53);
  check.require(given.name_server.empty() ||
                    (server && server->is_v4() && !server->is_unspecified() && server->port != 0),
                errc::invalid_address, [&] {
                  return "no name server can be asked at " + base::quoted(given.name_server) +
                         "; an IPv4 address would be right, such as 10.0.0.53";
                });
  if (given.advertise.empty()) return;
  const auto advertise = net::advertise_option::parse(given.advertise);
  const auto address = advertise ? advertise->address : std::nullopt;
  const bool reachable = advertise && (!address || net::is_unicast(*address));
  check.require(reachable, errc::invalid_address, [&] {
    return "others can't reach us at " + base::quoted(given.advertise) +
           port_fault(given.advertise) +
           "; IP:PORT or HOST:PORT of one machine would be right, such as 10.0.0.1:7946";
  });
  const bool is_deaf = address && !address->is_v4() && bind && bind->is_v4() && !given.transport;
  check.require(!is_deaf, errc::invalid_address, [&] {
    return "we would advertise the IPv6 address " + base::quoted(given.advertise) +
           ", but listen only on IPv4, at " + base::quoted(given.bind) +
           "; bind to [::] instead (--bind)";
  });
}

void check_protocol(const protocol_options& given, option_checks& check) {
  check.range("protocol.probe_interval", given.probe_interval, 10ms, 1min);
  check.range("protocol.probe_timeout", given.probe_timeout, 1ms, 1min);
  check.require(given.probe_timeout < given.probe_interval, errc::invalid_option, [&] {
    return "protocol.probe_timeout is " + to_text(given.probe_timeout) +
           "; it must be below protocol.probe_interval, which is " + to_text(given.probe_interval) +
           ", so that other members can be asked in time";
  });
  check.range("protocol.indirect_probes", given.indirect_probes, 0, 16);
  check.range("protocol.suspicion_multiplier", given.suspicion_multiplier, 1, 100);
  check.range("protocol.suspicion_stretch", given.suspicion_stretch, 1, 100);
  check.range("protocol.tolerated_outage", given.tolerated_outage, 0ms, 1h);
  check.range("protocol.gossip_interval", given.gossip_interval, 1ms, 1min);
  check.range("protocol.gossip_peers", given.gossip_peers, 1, 100);
  check.range("protocol.retransmit_multiplier", given.retransmit_multiplier, 1, 100);
  check.zero_or_range("protocol.push_pull_interval", given.push_pull_interval, 100ms, 24h);
  check.range("protocol.stream_timeout", given.stream_timeout, 10ms, 10min);
  check.range("protocol.missing_time", given.missing_time, 0ms, 168h);
  check.range("protocol.tombstone_time", given.tombstone_time, 10 * given.probe_interval, 168h);
  check.zero_or_range("protocol.hold_down", given.hold_down, 1s, 1h);
}

void check_limits(const options& given, option_checks& check) {
  check.range("limits.datagram", given.limits.datagram, 512, 65507);
  check.range("limits.members", given.limits.members, 2, 1'000'000);
  check.range("bootstrap_expect", given.bootstrap_expect, 0, given.limits.members);
  check.range("limits.tombstones", given.limits.tombstones, 16, 1'000'000);
  check.range("limits.streams", given.limits.streams, 4, 10'000);
  check.range("limits.streams_per_source", given.limits.streams_per_source, 1, 10'000);
  check.range("limits.message_queue", given.limits.message_queue, std::size_t{64} << 10,
              std::size_t{1} << 30);
}

void check_tokens(const options& given, option_checks& check) {
  const auto check_token = [&](const std::string& what, const std::string& token) {
    const auto is_visible = [](char c) { return c > ' ' && c <= '~'; };
    const bool has_right_size = token.empty() || (token.size() >= 16 && token.size() <= 255);
    // Unlike the other messages, this one must not show the value.
    check.require(has_right_size && std::ranges::all_of(token, is_visible), errc::invalid_option,
                  [&] {
                    return "the " + what + " has " + std::to_string(token.size()) +
                           " bytes; 16 to 255 random, visible ASCII characters without a space "
                           "would be right";
                  });
  };
  check_token("control token", given.control_token);
  check_token("control read token", given.control_read_token);
  check.require(given.control_token.empty() || given.control_token != given.control_read_token,
                errc::invalid_option,
                [] { return "the control token and the control read token must differ"; });
}

void check_delays(const options& given, option_checks& check) {
  check.zero_or_range("warm_up", given.warm_up, 100ms, 24h);
  check.range("health.bad_for", given.health.bad_for, 0ms, 24h);
  check.range("health.good_for", given.health.good_for, 0ms, 24h);
}

}  // namespace

options options::lan() {
  return {};
}

options options::wan() {
  options result;
  result.protocol.probe_interval = 3s;
  result.protocol.probe_timeout = 1500ms;  // Allows for round trips of up to a second.
  result.protocol.suspicion_multiplier = 3;
  // One probe interval plus the shortest suspicion timeout.
  result.protocol.tolerated_outage = 12s;
  result.protocol.gossip_interval = 500ms;
  result.protocol.gossip_peers = 4;
  result.protocol.push_pull_interval = 60s;
  result.protocol.stream_timeout = 30s;
  return result;
}

options options::local() {
  options result;
  result.protocol.probe_interval = 200ms;
  // Loopback is far faster, but on a busy machine a process waits for a core.
  result.protocol.probe_timeout = 80ms;
  // A process may wait most of a second for a core, so a suspicion lasts at least that long. A
  // crashed process is detected sooner, because its port refuses packets.
  result.protocol.suspicion_multiplier = 5;
  result.protocol.tolerated_outage = 1s;
  result.protocol.gossip_interval = 50ms;
  result.protocol.push_pull_interval = 10s;
  result.protocol.stream_timeout = 5s;
  // All members have the same IP address.
  result.limits.streams_per_source = result.limits.streams;
  return result;
}

std::optional<problem> validate_seed(std::string_view text) {
  if (net::seed::parse(text)) return std::nullopt;
  return problem{errc::invalid_seed,
                 base::quoted(text) + " is no seed" + cluster_detail::port_fault(text) +
                     "; HOST:PORT, HOST, [IPV6]:PORT, an address or srv:SERVICE would be right, "
                     "such as 10.0.0.1:7946"};
}

std::optional<problem> options::validate() const {
  option_checks check;
  check_identity(*this, check);
  check_addresses(*this, check);
  for (const auto& seed : seeds)
    check.merge(validate_seed(seed));
  check.merge(placement.validate());
  const ring_node self{name, weight, zone};
  check.merge(placement.validate({&self, 1}));
  check_protocol(protocol, check);
  check_limits(*this, check);
  check_delays(*this, check);
  check_tokens(*this, check);
  // The last check builds a record, which is possible only if the texts are within their limits.
  if (auto found = check.result()) return found;
  return cluster_detail::check_record(*this, cluster_detail::initial_record(*this),
                                      errc::invalid_option);
}

}  // namespace lifering
