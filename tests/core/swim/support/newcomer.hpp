// An unknown process and the packets that it sends.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "fixture.hpp"

namespace lifering::swim::test {

inline constexpr stream_id accepted_stream{accepted_stream_bit | 1};

/// The first frame that the tested member has sent on a stream that it accepted, or null.
inline const body* first_reply(const fixture& tested) {
  for (const auto& each : tested.frames)
    if (each.to == endpoint{}) return &each.content.body;
  return nullptr;
}

inline const swim::rejection* sent_rejection(const fixture& tested) {
  return std::get_if<swim::rejection>(first_reply(tested));
}

inline record_fields newcomer(const std::string& name = "newcomer",
                              const std::string& at = "10.0.0.77:7946") {
  record_fields result;
  result.name = name;
  result.epoch = make_epoch(1, 77);
  result.incarnation = 1;
  result.address = *endpoint::parse(at);
  return result;
}

inline packet packet_of(const fixture& tested, const record_fields& process) {
  packet result = tested.packet_from(1);
  result.from.name = process.name;
  result.from.epoch = process.epoch;
  result.from.known_members = 1;
  result.from.view_digest = 0;
  return result;
}

inline update update_of(const record_fields& process) {
  update result;
  result.record = make_record(process);
  result.incarnation = process.incarnation;
  return result;
}

inline packet own_entry_packet(const fixture& tested, const record_fields& process,
                               member_state state = member_state::alive) {
  view_entries own;
  own.entries.push_back({make_record(process), process.incarnation, state});
  own.last = true;
  packet result = packet_of(tested, process);
  result.body = std::move(own);
  return result;
}

/// The process opens a stream, requests our view and sends its own view entry.
inline void request_by_stream(fixture& tested, const record_fields& process, bool fresh = false) {
  tested.datagrams.clear();
  tested.frames.clear();
  tested.events.clear();
  packet request = packet_of(tested, process);
  request.body = sync_request{true, fresh};
  tested.handle(stream_accepted{accepted_stream, endpoint::v4({10, 0, 0, 77}, 50000)});
  tested.handle(stream_received{accepted_stream, request});
  tested.handle(stream_received{accepted_stream, own_entry_packet(tested, process)});
}

inline std::vector<ping> pings_for(const fixture& tested, const record_fields& process) {
  std::vector<ping> found;
  for (const auto& sent : tested.datagrams_with<ping>()) {
    const auto& sent_ping = std::get<ping>(sent.content.body);
    if (sent.to == process.address && sent_ping.target == process.name &&
        sent_ping.target_epoch == process.epoch) {
      found.push_back(sent_ping);
    }
  }
  return found;
}

/// The process acknowledges its latest ping, and reports this age.
inline void ack_ping(fixture& tested, const record_fields& process, base::duration age = {}) {
  packet content = packet_of(tested, process);
  content.body = ack{pings_for(tested, process).back().sequence, false, base::to_milliseconds(age)};
  tested.handle(packet_received{process.address, content});
}

/// A member with three peers that cause no gossip, so that only the newcomer's admission happens.
struct quiet_fixture : fixture {
  explicit quiet_fixture(config settings = paper_settings()) : fixture(3, std::move(settings)) {}
};

}  // namespace lifering::swim::test
