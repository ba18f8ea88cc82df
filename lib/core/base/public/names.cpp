// The names of the values of the public enumerations, as events, logs and the agent print them.
#include <lifering/cluster/event.hpp>
#include <lifering/cluster/member.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/cluster/options.hpp>

namespace lifering {
namespace {

/// `names` are in the order of the enumerators, whose values count from 0.
template <class Enumeration>
std::string_view name_of(Enumeration value, std::initializer_list<std::string_view> names) {
  const auto index = static_cast<std::size_t>(value);
  return index < names.size() ? names.begin()[index] : "unknown";
}

}  // namespace

std::string_view to_string(member_state state) noexcept {
  return name_of(state, {"alive", "suspect", "failed", "left"});
}

std::string_view to_string(connectivity value) noexcept {
  return name_of(value, {"alone", "joined", "rejected", "isolated"});
}

std::string_view to_string(member_phase phase) noexcept {
  return name_of(phase, {"serving", "joining", "draining"});
}

std::string_view to_string(message_kind kind) noexcept {
  return name_of(kind, {"direct", "reliable", "broadcast"});
}

std::string_view to_string(event_kind kind) noexcept {
  return name_of(kind, {"joined", "updated", "suspected", "recovered", "failed", "left", "isolated",
                        "declared_failed"});
}

std::string_view to_string(end_cause cause) noexcept {
  return name_of(cause, {"left", "rejected", "stopped"});
}

std::string_view to_string(log_level level) noexcept {
  return name_of(level, {"debug", "info", "warning", "error", "off"});
}

}  // namespace lifering
