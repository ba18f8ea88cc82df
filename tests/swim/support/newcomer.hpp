// An unknown instance and the packets that it sends.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "fixture.hpp"

namespace lifering::swim::test {

inline constexpr stream_id accepted_stream{accepted_stream_bit | 1};

/// The first frame that the machine has sent on a stream that it accepted, or null.
inline const body* first_reply(const fixture& s) {
  for (const auto& each : s.frames)
    if (each.to == endpoint{}) return &each.content.body;
  return nullptr;
}

inline const refusal* refused(const fixture& s) {
  return std::get_if<refusal>(first_reply(s));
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

inline packet said_by(const fixture& s, const record_fields& instance) {
  packet made = s.from(1);
  made.from.name = instance.name;
  made.from.epoch = instance.epoch;
  made.from.known_members = 1;
  made.from.view_digest = 0;
  return made;
}

inline update update_of(const record_fields& instance) {
  update made;
  made.subject = make_record(instance);
  made.incarnation = instance.incarnation;
  return made;
}

inline packet own_row(const fixture& s, const record_fields& instance,
                      member_state state = member_state::alive) {
  view_rows own;
  own.rows.push_back({make_record(instance), instance.incarnation, state});
  own.last = true;
  packet made = said_by(s, instance);
  made.body = std::move(own);
  return made;
}

/// The instance opens a stream, requests our view and sends its own row.
inline void request_by_stream(fixture& s, const record_fields& instance, bool fresh = false) {
  s.datagrams.clear();
  s.frames.clear();
  s.events.clear();
  packet asked = said_by(s, instance);
  asked.body = sync_request{true, fresh};
  s.give(stream_accepted{accepted_stream, endpoint::v4({10, 0, 0, 77}, 50000)});
  s.give(stream_received{accepted_stream, asked});
  s.give(stream_received{accepted_stream, own_row(s, instance)});
}

inline std::vector<ping> pings_for(const fixture& s, const record_fields& instance) {
  std::vector<ping> found;
  for (const auto& sent : s.with<ping>()) {
    const auto& asked = std::get<ping>(sent.content.body);
    if (sent.to == instance.address && asked.target == instance.name &&
        asked.target_epoch == instance.epoch) {
      found.push_back(asked);
    }
  }
  return found;
}

inline void answer_ping(fixture& s, const record_fields& instance) {
  packet made = said_by(s, instance);
  made.body = ack{pings_for(s, instance).back().sequence};
  s.give(packet_received{instance.address, made});
}

/// A machine beside three silent others, so that only what concerns the newcomer happens.
struct quiet_fixture : fixture {
  explicit quiet_fixture(config settings = papers()) : fixture(3, std::move(settings)) {}
};

}  // namespace lifering::swim::test
