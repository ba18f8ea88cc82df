// The public structs as text for people, such as `{name: "a", state: alive}`.
#include <lifering/cluster/message.hpp>
#include <sstream>

#include "base/text.hpp"
#include "internal/component.hpp"

namespace lifering {
namespace {

/// Formats one field. Strings are quoted and escaped, because they may come from a peer.
template <class Value>
std::string field_text(const Value& value) {
  std::ostringstream out;
  if constexpr (std::is_same_v<Value, std::string>) {
    out << base::quoted(value);
  } else if constexpr (std::is_same_v<Value, std::error_code>) {
    out << (value ? value.message() : "ok");
  } else if constexpr (requires {
                         value.has_value();
                         *value;
                       }) {
    out << (value ? field_text(*value) : "none");
  } else if constexpr (requires { typename Value::period; }) {
    out << std::chrono::duration<double>(value).count() << " s";
  } else if constexpr (requires { value.second; }) {
    out << field_text(value.first) << ": " << field_text(value.second);
  } else if constexpr (requires { value.begin(); }) {
    std::string list;
    for (const auto& each : value)
      list += (list.empty() ? "" : ", ") + field_text(each);
    out << '[' << list << ']';
  } else {
    out << std::boolalpha << value;
  }
  return out.str();
}

/// Formats a struct, given as a name and a value for each field.
std::string fields(const char* name, const auto& value, const auto&... rest) {
  const auto first = '{' + std::string(name) + ": " + field_text(value);
  if constexpr (sizeof...(rest) == 0) return first + '}';
  if constexpr (sizeof...(rest) > 0) return first + ", " + fields(rest...).substr(1);
}

}  // namespace

std::string to_string(const member& subject) {
  return fields("name", subject.name, "address", subject.address, "state", subject.state, "phase",
                subject.phase, "weight", subject.weight, "zone", subject.zone, "service",
                subject.service, "services", subject.services, "metadata", subject.metadata,
                "epoch", subject.epoch, "incarnation", subject.incarnation);
}

std::string to_string(const member_list& members) {
  return field_text(members);
}

std::string to_string(const std::optional<member>& subject) {
  return field_text(subject);
}

std::string to_string(const member_view& subject) {
  return subject ? to_string(*subject) : "none";
}

std::string to_string(const std::vector<member>& members) {
  return field_text(members);
}

std::string to_string(const member_update& change) {
  return fields("weight", change.weight, "metadata", change.metadata, "service", change.service,
                "services", change.services);
}

std::string to_string(const member_event& change) {
  return fields("event", change.kind, "name", change.subject.name, "address",
                change.subject.address);
}

std::string to_string(const ring_event& change) {
  return fields("ring", change.version, "members", change.members, "moved", change.moved);
}

std::string to_string(const connectivity_event& change) {
  return fields("connectivity", change.connectivity);
}

std::string to_string(const readiness& state) {
  return state ? "ready" : state.reason;
}

std::string to_string(const readiness_event& change) {
  return fields("readiness", change.readiness);
}

std::string to_string(const end_event& change) {
  return fields("cause", change.cause, "outcome", change.outcome);
}

std::string to_string(const event& change) {
  return std::visit([](const auto& one) { return to_string(one); }, change);
}

std::string to_string(const message& received) {
  return fields("from", received.from, "kind", received.kind, "payload", received.payload);
}

std::string to_string(const question& req) {
  return fields("topic", req.topic, "payload", req.payload, "to", req.to);
}

std::string to_string(const incoming_query& query) {
  return fields("from", query.from, "topic", query.topic, "payload", query.payload);
}

std::string to_string(const query_result& replies) {
  return fields("responses", replies.responses, "declined", replies.declined, "unresponsive",
                replies.unresponsive);
}

std::string to_string(const component_report& report) {
  return fields("available", report.available, "settled_in", report.settled_in, "waiting_for",
                report.waiting_for, "summary", report.summary);
}

std::string to_string(const peer_status& peer) {
  return fields("name", peer.name, "agrees", peer.agrees, "heard_ago", peer.heard_ago, "round_trip",
                peer.round_trip);
}

std::string to_string(const ring_agreement& agreement) {
  return fields("agreeing", agreement.agreeing, "differing", agreement.differing, "unheard",
                agreement.unheard, "agreed_for", agreement.agreed_for);
}

std::string to_string(const protocol_options& timing) {
  return fields("probe_interval", timing.probe_interval, "probe_timeout", timing.probe_timeout,
                "tolerated_outage", timing.tolerated_outage);
}

std::string to_string(const limit_options& limits) {
  return fields("datagram", limits.datagram, "members", limits.members, "streams", limits.streams);
}

std::string to_string(const health_options& health) {
  return fields("bad_for", health.bad_for, "good_for", health.good_for);
}

std::string to_string(const options& settings) {
  return fields("name", settings.name, "cluster", settings.cluster, "bind", settings.bind, "seeds",
                settings.seeds, "weight", settings.weight, "zone", settings.zone, "placement",
                settings.placement.text(), "protocol", settings.protocol);
}

}  // namespace lifering
