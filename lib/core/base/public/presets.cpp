// The presets of `options`. They are in this layer because the simulator uses them too.
#include <chrono>
#include <lifering/cluster/options.hpp>

namespace lifering {

using namespace std::chrono_literals;

options options::wan() {
  options result;
  result.protocol.probe_interval = 3s;
  result.protocol.probe_timeout = 1500ms;  // Allows for round trips of up to a second.
  result.protocol.suspicion_multiplier = 3;
  // A member can be unresponsive for this long without being declared failed: one probe interval
  // plus the shortest suspicion timeout.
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
  // This is far longer than a round trip on loopback, because on a busy machine the probed process
  // may first have to wait for a CPU.
  result.protocol.probe_timeout = 80ms;
  // On a busy machine, a healthy process may get no CPU time for most of a second. These values
  // make peers wait that long before they declare it failed. A crashed process is still detected
  // sooner, because its closed port rejects packets.
  result.protocol.suspicion_multiplier = 5;
  result.protocol.tolerated_outage = 1s;
  result.protocol.gossip_interval = 50ms;
  result.protocol.push_pull_interval = 10s;
  result.protocol.stream_timeout = 5s;
  // On loopback all members have the same IP address, so that one address must be allowed as many
  // TCP connections as all addresses together.
  result.limits.streams_per_source = result.limits.streams;
  return result;
}

}  // namespace lifering
