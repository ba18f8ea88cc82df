// One hash over everything that a member does and reports, to compare two runs.
#pragma once

#include <cstdint>
#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <variant>

#include "swim/protocol.hpp"

namespace lifering::swim::test {

class digest {
 public:
  std::uint64_t value() const noexcept { return value_; }

  template <class... Values>
  void add(const Values&... values) {
    (add_one(values), ...);
  }

  void add_effects(const effects& out) {
    for (const effect& output : out.list()) {
      add(output);
      if (const auto* sent = std::get_if<send_datagram>(&output)) add(out.packet_at(sent->packet));
      if (const auto* sent = std::get_if<send_frame>(&output)) add(out.packet_at(sent->packet));
    }
  }

  /// Adds all that the accessors of a member return.
  void add_state(const protocol& of) {
    for (const base::counter& counter : base::counters_in(of.stats()))
      add(counter.value);
    const gauges now = of.gauges();
    add(now.queued_leaves, now.queued_failures, now.queued_suspicions, now.queued_refutations,
        now.queued_joins, now.queued_metadata, now.queued_broadcasts, now.suspicions,
        now.exchanges_awaited, now.round_trip, now.round_trip_deviation, now.probe_timeout);
    add(of.connectivity(), of.is_rejected(), of.is_established(), of.rejection(), of.local_health(),
        of.tombstones(), of.unreplaced().size(), of.updates_within(200));
    add(of.max_direct_payload(), of.max_broadcast_payload(), of.max_query_payload());
    of.for_each_member([this](const auto&... fields) { add(fields...); });
    for (const peer_observation& peer : of.peers())
      add(peer.heard, peer.round_trip, peer.fingerprint, peer.agreement);
    for (const blocked_path& path : of.blocked_paths())
      add(path.peer, path.protocol, path.seen, path.is_certain);
    for (const seed_report& report : of.seed_reports())
      add(report.seed, without_error_messages(report.why));
    add(of.damping_end().value_or(base::never));
  }

 private:
  /// The text without the messages of error codes, whose wording is not the protocol's.
  static std::string without_error_messages(std::string text) {
    for (const errc code :
         {errc::unreachable, errc::timed_out, errc::busy, errc::stopped, errc::name_in_use,
          errc::wrong_cluster, errc::wrong_version, errc::wrong_placement, errc::wrong_key,
          errc::invalid_address, errc::too_many_members, errc::not_listening, errc::not_a_member}) {
      if (text.empty()) break;
      const std::string message = make_error_code(code).message();
      for (auto at = text.find(message); at != std::string::npos; at = text.find(message))
        text.replace(at, message.size(), std::to_string(static_cast<int>(code)));
    }
    return text;
  }

  void mix(std::uint64_t number) noexcept {
    value_ = (value_ ^ number) * 0x9e3779b97f4a7c15u;
    value_ ^= value_ >> 29;
  }

  template <class T>
  void add_one(const T& value) {
    if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
      mix(static_cast<std::uint64_t>(value));
    } else if constexpr (std::is_convertible_v<T, std::string_view>) {
      mix(hash_bytes(value));
    } else if constexpr (requires { value.count(); }) {
      add(value.count());
    } else if constexpr (requires { value.valueless_by_exception(); }) {
      add(value.index());
      std::visit([this](const auto& alternative) { this->add_one(alternative); }, value);
    } else if constexpr (requires { value.has_value(); }) {
      if (value) add(*value);
    } else if constexpr (requires { value.second; }) {
      add(value.first, value.second);
    } else if constexpr (requires { value.begin(); }) {
      add(value.size());
      for (const auto& element : value)
        add(element);
    } else {
      add_fields(value);
    }
  }

  void add_fields(const std::monostate&) {}
  void add_fields(const base::time_point& x) { add(x.time_since_epoch()); }
  void add_fields(const std::error_code& x) { add(x.value()); }
  void add_fields(const endpoint& x) {
    add(x.bytes[0], x.bytes[3], x.bytes[12], x.bytes[15], x.port);
  }
  void add_fields(const record_ptr& x) {
    if (x) add(x->name(), x->epoch, x->incarnation, x->address, size_bound(*x));
  }

  void add_fields(const packet& x) {
    add(x.from, x.body, x.updates, x.broadcasts);
    // The size of an inspect_reply depends on the wording of an error code.
    if (!std::holds_alternative<inspect_reply>(x.body)) add(size_bound(x));
  }
  void add_fields(const sender& x) {
    add(x.name, x.epoch, x.ring_incarnation, x.placement, x.view_digest, x.ring_fingerprint,
        x.known_members, x.addressee, x.is_starting);
  }
  void add_fields(const update& x) {
    add(x.kind, x.record, x.incarnation, x.accuser, x.accuser_epoch, x.port_closed, x.unreachable,
        x.accuser_count);
  }
  void add_fields(const broadcast& x) { add(x.origin, x.origin_epoch, x.sequence, x.payload); }
  void add_fields(const view_entry& x) { add(x.record, x.incarnation, x.state, x.age_seconds); }

  void add_fields(const ping& x) { add(x.sequence, x.target, x.target_epoch); }
  void add_fields(const ping_request& x) {
    add(x.sequence, x.target, x.target_epoch, x.target_address, x.timeout_ms);
  }
  void add_fields(const ack& x) { add(x.sequence, x.not_a_member); }
  void add_fields(const nack& x) { add(x.sequence); }
  void add_fields(const sync_request& x) { add(x.join, x.fresh); }
  void add_fields(const sync_reply& x) { add(x.remembered_epoch); }
  void add_fields(const view_entries& x) { add(x.entries, x.last); }
  void add_fields(const swim::rejection& x) { add(x.reason, x.detail); }
  void add_fields(const user_message& x) { add(x.sequence, x.payload.get()); }
  void add_fields(const view_compare& x) { add(x.buckets); }
  void add_fields(const view_summary& x) { add(x.bucket_count, x.buckets, x.names, x.digests); }
  void add_fields(const view_delta& x) { add(x.entries, x.wanted); }
  void add_fields(const broadcast_pull& x) { add(x.origin, x.epoch, x.after); }
  void add_fields(const query_request& x) { add(x.sequence, x.target, x.topic, x.payload); }
  void add_fields(const query_reply& x) { add(x.sequence, x.declined, x.payload); }
  void add_fields(const inspect_request& x) { add(x.sequence, x.padding); }
  void add_fields(const inspect_reply& x) {
    add(x.sequence, x.advertised, x.heard_datagram, x.placement, x.join_problem.empty());
  }

  void add_fields(const send_datagram& x) { add(x.to, x.recipient); }
  void add_fields(const open_stream& x) { add(x.stream, x.to, x.deadline); }
  void add_fields(const send_frame& x) { add(x.stream); }
  void add_fields(const hold_stream& x) { add(x.stream); }
  void add_fields(const close_stream& x) { add(x.stream); }
  void add_fields(const resolve_seed& x) { add(x.seed); }
  void add_fields(const member_changed& x) { add(x.kind, x.record, x.incarnation, x.state); }
  void add_fields(const member_renewed& x) { add(x.record, x.incarnation, x.state); }
  void add_fields(const connectivity_changed& x) { add(x.connectivity); }
  void add_fields(const quorum_changed&) {}
  void add_fields(const bootstrapped& x) { add(x.is_new_cluster); }
  void add_fields(const join_rejected& x) {
    add(x.name, x.address, x.why, x.reason, x.is_advertised);
  }
  void add_fields(const completed& x) {
    add(x.command, x.error, x.count, without_error_messages(x.detail),
        without_error_messages(x.lookups), x.names);
  }
  void add_fields(const user_received& x) { add(x.from, x.payload.get(), x.kind); }
  void add_fields(const query_received& x) {
    add(x.query_id, x.from, x.topic, x.payload, x.source);
  }
  void add_fields(const query_ended& x) {
    add(x.command, x.error, x.result.responses, x.result.declined, x.result.unresponsive);
  }
  void add_fields(const inspection_ended& x) { add(x.command, x.found); }
  void add_fields(const inspection& x) {
    add(x.udp, x.tcp, x.detail, x.tcp_connected, x.udp_arrived, x.name, x.epoch, x.advertised,
        x.members, x.same_placement, x.join_problem.empty());
  }

  std::uint64_t value_ = 0;
};

}  // namespace lifering::swim::test
