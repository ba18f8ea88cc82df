// Members and events as JSON, for programs that use nlohmann-json:
//
//     const nlohmann::json object = cluster.self();
//     cluster.on_event([](const lifering::event& event) { std::cout << nlohmann::json(event); });
//
// The control address and lifering-agent print them in this form. This header doesn't include
// nlohmann-json.
#pragma once

#include <cinttypes>
#include <cstdio>
#include <lifering/cluster/event.hpp>
#include <lifering/cluster/member.hpp>

namespace lifering {

/// A ring checksum (ring_table::fingerprint()) as 16 hexadecimal digits.
inline std::string fingerprint_text(std::uint64_t fingerprint) {
  char digits[17];
  std::snprintf(digits, sizeof digits, "%016" PRIx64, fingerprint);
  return digits;
}

/// nlohmann-json calls this function to convert a member. The fields have the names of those of
/// `member`, except that `metadata` is "meta". Texts may hold bytes that are not UTF-8, so call
/// dump() with `error_handler_t::replace`.
template <class Json>
void to_json(Json& object, const member& subject) {
  const auto thousandths = subject.weight.thousandths();
  object["name"] = subject.name;
  object["epoch"] = subject.epoch;
  object["address"] = subject.address.to_string();
  object["incarnation"] = subject.incarnation;
  object["state"] = to_string(subject.state);
  // A whole weight is written as 2 and not as 2.0.
  object["weight"] =
      thousandths % 1000 == 0 ? Json(thousandths / 1000) : Json(thousandths / 1000.0);
  object["zone"] = subject.zone;
  object["meta"] = subject.metadata;
  object["service"] = subject.service;
  object["phase"] = to_string(subject.phase);
  object["services"] = subject.services;
  object["version"] = subject.version;
  if (subject.below_quorum) object["below_quorum"] = true;
}

/// The same for an event. "event" is its kind, and "t" its time in seconds since 1970.
template <class Json>
void to_json(Json& object, const event& change) {
  using namespace std::chrono;
  const auto set_header = [&object](const auto& each, std::string_view kind) {
    object["event"] = kind;
    object["t"] = duration<double>(floor<microseconds>(each.time.time_since_epoch())).count();
  };
  if (const auto* about = std::get_if<member_event>(&change)) {
    set_header(*about, to_string(about->kind));
    object["member"] = about->subject;
    if (about->merged > 0) object["merged"] = about->merged;
  } else if (const auto* ring = std::get_if<ring_event>(&change)) {
    set_header(*ring, "ring");
    object["version"] = ring->version;
    object["fingerprint"] = fingerprint_text(ring->fingerprint);
    object["members"] = ring->members;
    object["moved"] = ring->moved;
    object["before"] = fingerprint_text(ring->before.fingerprint());
    if (ring->merged > 0) object["merged"] = ring->merged;
  } else if (const auto* contact = std::get_if<connectivity_event>(&change)) {
    set_header(*contact, "connectivity");
    object["connectivity"] = to_string(contact->connectivity);
  } else if (const auto* state = std::get_if<readiness_event>(&change)) {
    set_header(*state, "readiness");
    object["ready"] = state->readiness.ready;
    if (!state->readiness) object["reason"] = state->readiness.reason;
  } else if (const auto* end = std::get_if<end_event>(&change)) {
    set_header(*end, "end");
    object["cause"] = to_string(end->cause);
  }
  object["number"] = std::visit([](const auto& each) { return each.number; }, change);
}

}  // namespace lifering
