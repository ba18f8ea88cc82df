#include "sim/checks/tally.hpp"

#include <string>

#include "base/counter.hpp"

namespace lifering::sim {
namespace {

void add_machine(counts& to, const swim::stats& from) {
  for (const auto& each : base::counters_in(from))
    to[*each.reason == '\0' ? each.name : std::string(each.name) + '_' + each.reason] += each;
}

}  // namespace

void tally::on_stopping(member_id which) {
  add_machine(machines_, cluster_.at(which).machine().stats());
}

counts tally::all() const {
  counts result = machines_;
  for (member_id which = 1; which <= cluster_.size(); ++which)
    if (cluster_.running(which)) add_machine(result, cluster_.at(which).machine().stats());
  for (const auto& [name, times] : done_)
    result[name] += times;
  const network_counters& net = cluster_.network.counters();
  result["datagrams_sent"] = net.sent;
  result["datagrams_delivered"] = net.delivered;
  result["datagrams_lost"] = net.lost;
  result["datagrams_cut"] = net.cut;
  result["datagrams_duplicated"] = net.duplicated;
  result["datagrams_held_back"] = net.held_back;
  result["datagrams_too_large"] = net.too_large;
  result["datagrams_congested"] = net.congested;
  result["datagrams_overrun"] = net.overrun;
  result["datagrams_refused"] = net.port_closed;
  const stream_counters& streams = cluster_.streams.counters();
  result["streams_opened"] = streams.opened;
  result["streams_accepted"] = streams.accepted;
  result["streams_refused"] = streams.port_closed;
  result["streams_timed_out"] = streams.timed_out;
  result["streams_reset"] = streams.reset;
  result["stream_frames"] = streams.frames;
  result["stream_retries"] = streams.retries;
  return result;
}

}  // namespace lifering::sim
