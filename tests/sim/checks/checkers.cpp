#include "sim/checks/checkers.hpp"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

namespace lifering::sim {
namespace {

using swim::precedence;

/// Clusters up to this size have every entry checked after every step.
constexpr member_id max_entries_per_step = 8;

/// In the largest clusters each entry costs a cache miss, and there are millions of steps.
member_id entries_per_step(member_id member_count) noexcept {
  return member_count > 300 ? 1 : std::min(max_entries_per_step, member_count);
}

}  // namespace

std::string_view check_entry_order(const std::optional<precedence>& before,
                                   const std::optional<precedence>& now) noexcept {
  if (!before) return {};
  if (!now) return is_present(before->state) ? "the entry of a present member was removed" : "";
  if (now->epoch < before->epoch) return "the recorded epoch decreased";
  if (now->epoch > before->epoch) return {};
  if (now->incarnation < before->incarnation) return "the recorded incarnation decreased";
  if (before->is_final() && !now->is_final()) {
    return "a member that had left changed its state in the same epoch";
  }
  if (*now < *before) {
    return is_present(now->state) && !is_present(before->state)
               ? "a failed member was revived without a newer incarnation"
               : "a state change was reverted without a newer incarnation";
  }
  return {};
}

std::string_view check_own_entry(const std::optional<precedence>& own, bool leaving,
                                 bool is_rejected) noexcept {
  if (!own) return "a running member doesn't list itself";
  if (is_rejected) {
    return own->state == member_state::failed ? ""
                                              : "a rejected member does not list itself as failed";
  }
  if (own->state == member_state::left && leaving) return {};
  if (!is_present(own->state)) return "a running member lists itself as failed or left";
  return {};
}

std::string_view check_limits(const table_sizes& sizes, const swim::config& limits) noexcept {
  if (sizes.present > limits.limits.members) return "more members than the limit";
  if (sizes.tombstones > limits.limits.tombstones) return "more tombstones than the limit";
  if (sizes.queued > sizes.present + sizes.tombstones + 1)
    return "more queued updates than member entries";
  if (sizes.suspicions > sizes.present) return "more suspicions than members";
  if (sizes.health > limits.max_local_health) return "the local health score exceeds its maximum";
  return {};
}

std::string_view check_view_sums(const views::sums& from_events, const views::sums& held) noexcept {
  if (from_events.present != held.present)
    return "the member list rebuilt from events differs from the member table";
  if (from_events.share != held.share) return "the ring does not match the member table";
  if (from_events.content != held.content) return "a member changed without an event";
  return {};
}

checkers::checkers(cluster& of, const views& from_events)
    : cluster_(of),
      from_events_(from_events),
      members_(of.size() + std::size_t{1}),
      names_(of.size() + std::size_t{1}) {
  for (member_id which = 1; which <= of.size(); ++which)
    names_[which] = name_of(which);
}

void checkers::on_started(member_id which) {
  members_[which] = state{};
  if (cluster_.size() <= max_tracked_members) members_[which].cells.resize(cluster_.size() + 1UL);
}

void checkers::on_step(member_id at, const swim::packet* received) {
  if (!cluster_.running(at)) return;
  state& mine = members_[at];
  check_entry(at, at);
  if (received != nullptr) check_received_entries(at, *received);
  // In larger clusters the entries take turns, so each is checked every few steps.
  for (member_id i = 0; i < entries_per_step(cluster_.size()); ++i) {
    check_entry(at, mine.next_entry);
    mine.next_entry = mine.next_entry % cluster_.size() + 1;
  }
  check_sizes(at);
  if (++mine.steps >= cluster_.size() / entries_per_step(cluster_.size())) {
    mine.steps = 0;
    check_view(at);
  }
}

void checkers::check_received_entries(member_id at, const swim::packet& received) {
  const auto check = [&](std::string_view name) {
    const member_id target = id_of_name(name);
    if (target != 0 && target <= cluster_.size()) check_entry(at, target);
  };
  check(received.from.name);
  for (const auto& item : received.updates)
    check(item.member_name());
  if (cluster_.size() <= max_entries_per_step) return;
  if (const auto* chunk = std::get_if<swim::view_entries>(&received.body)) {
    for (const auto& entry : chunk->entries)
      if (entry.record) check(entry.record->name());
  }
}

void checkers::check_entry(member_id at, member_id target) {
  ++checks_;
  swim::view_entry entry;
  std::optional<precedence> now;
  if (cluster_.at(at).machine().find_member(names_[target], entry)) {
    now = precedence{entry.record->epoch, entry.incarnation, entry.state, entry.is_forced};
  }
  if (names_[target] == cluster_.at(at).options().name) {
    const bool away = cluster_.at(at).stopping();
    const bool is_rejected = cluster_.at(at).machine().is_rejected();
    if (const auto wrong = check_own_entry(now, away, is_rejected); !wrong.empty()) {
      cluster_.broken.add(at, std::string(wrong));
    }
  }
  auto& cells = members_[at].cells;
  if (cells.empty()) return;
  cell& last = cells[target];
  const auto before =
      last.known
          ? std::optional(precedence{last.epoch, last.incarnation, last.state, last.is_forced})
          : std::nullopt;
  const auto wrong = check_entry_order(before, now);
  if (!wrong.empty()) {
    cluster_.broken.add(at, "about " + names_[target] + ": " + std::string(wrong));
  }
  last.known = now.has_value();
  if (!now) return;
  last.epoch = now->epoch;
  last.incarnation =
      static_cast<std::uint32_t>(std::min<std::uint64_t>(now->incarnation, ~std::uint32_t{0}));
  last.state = now->state;
  last.is_forced = now->is_forced;
}

void checkers::check_sizes(member_id at) {
  const auto& machine = cluster_.at(at).machine();
  const table_sizes sizes{machine.present_members(), machine.tombstones(), machine.queued_updates(),
                          machine.gauges().suspicions, machine.local_health()};
  const auto wrong = check_limits(sizes, machine.settings());
  if (!wrong.empty()) cluster_.broken.add(at, std::string(wrong));
}

void checkers::check_view(member_id at) {
  // A leaving member lists itself as left before its process exits.
  if (cluster_.at(at).stopping()) return;
  const views::sums from_events{from_events_.content(at), from_events_.share(at),
                                from_events_.present(at)};
  const auto wrong = check_view_sums(from_events, from_events_.sums_of(at));
  if (!wrong.empty()) cluster_.broken.add(at, std::string(wrong));
}

}  // namespace lifering::sim
