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

inline const refusal* refused(const fixture& tested) {
  return std::get_if<refusal>(first_reply(tested));
}

inline record_fields newcomer(const std::string& name = "newcomer",
                              const std::string& at = "10.0.0.77:7946") {
  record_fields made;
  made.name = name;
  made.epoch = make_epoch(1, 77);
  made.incarnation = 1;
  made.address = *endpoint::parse(at);
  return made;
}

inline packet packet_of(const fixture& tested, const record_fields& process) {
  packet made = tested.packet_from(1);
  made.from.name = process.name;
  made.from.epoch = process.epoch;
  made.from.known_members = 1;
  made.from.view_digest = 0;
  return made;
}

inline update update_of(const record_fields& process) {
  update made;
  made.subject = make_record(process);
  made.incarnation = process.incarnation;
  return made;
}

inline packet own_row(const fixture& tested, const record_fields& process,
                      member_state state = member_state::alive) {
  view_rows own;
  own.rows.push_back({make_record(process), process.incarnation, state});
  own.last = true;
  packet made = packet_of(tested, process);
  made.body = std::move(own);
  return made;
}

/// The process opens a stream, requests our view and sends its own row.
inline void request_by_stream(fixture& tested, const record_fields& process, bool fresh = false) {
  tested.datagrams.clear();
  tested.frames.clear();
  tested.events.clear();
  packet asked = packet_of(tested, process);
  asked.body = sync_request{true, fresh};
  tested.handle(stream_accepted{accepted_stream, endpoint::v4({10, 0, 0, 77}, 50000)});
  tested.handle(stream_received{accepted_stream, asked});
  tested.handle(stream_received{accepted_stream, own_row(tested, process)});
}

inline std::vector<ping> pings_for(const fixture& tested, const record_fields& process) {
  std::vector<ping> found;
  for (const auto& sent : tested.with<ping>()) {
    const auto& asked = std::get<ping>(sent.content.body);
    if (sent.to == process.address && asked.target == process.name &&
        asked.target_epoch == process.epoch) {
      found.push_back(asked);
    }
  }
  return found;
}

inline void answer_ping(fixture& tested, const record_fields& process) {
  packet made = packet_of(tested, process);
  made.body = ack{pings_for(tested, process).back().sequence};
  tested.handle(packet_received{process.address, made});
}

/// A member with three peers that cause no gossip, so that only the newcomer's admission happens.
struct quiet_fixture : fixture {
  explicit quiet_fixture(config settings = paper_settings()) : fixture(3, std::move(settings)) {}
};

}  // namespace lifering::swim::test
