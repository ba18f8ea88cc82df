#include "sim/checks/checkers.hpp"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

namespace lifering::sim {
namespace {

using swim::precedence;

/// Clusters up to this size have every row looked at after every step.
constexpr member_id rows_at_once = 8;

}  // namespace

std::string_view check_row_order(const std::optional<precedence>& before,
                                 const std::optional<precedence>& now) noexcept {
  if (!before) return {};
  if (!now) return is_present(before->state) ? "a present member was forgotten" : "";
  if (now->epoch < before->epoch) return "the recorded epoch fell";
  if (now->epoch > before->epoch) return {};
  if (now->incarnation < before->incarnation) return "the recorded incarnation fell";
  if (before->is_final() && !now->is_final()) {
    return "an instance that left came back";
  }
  if (*now < *before) {
    return is_present(now->state) && !is_present(before->state)
               ? "a gone member was revived without newer evidence"
               : "an update was taken back without newer evidence";
  }
  return {};
}

std::string_view check_own_row(const std::optional<precedence>& own, bool leaving,
                               bool is_rejected) noexcept {
  if (!own) return "a running member doesn't list itself";
  if (is_rejected) {
    return own->state == member_state::failed ? "" : "a rejected member lists itself alive";
  }
  if (own->state == member_state::left && leaving) return {};
  if (!is_present(own->state)) return "a running member lists itself dead";
  return {};
}

std::string_view check_limits(const table_sizes& sizes, const swim::config& limits) noexcept {
  if (sizes.present > limits.limits.members) return "more members than the limit";
  if (sizes.tombstones > limits.limits.tombstones) return "more tombstones than the limit";
  if (sizes.queued > sizes.present + sizes.tombstones + 1)
    return "more updates queued than subjects";
  if (sizes.suspicions > sizes.present) return "more suspicions than members";
  if (sizes.health > limits.max_local_health) return "local health beyond its scale";
  return {};
}

std::string_view check_view_sums(const views::sums& from_events, const views::sums& held) noexcept {
  if (from_events.present != held.present)
    return "events told of other members than the view holds";
  if (from_events.share != held.share) return "the ring isn't the function of the members";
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
  if (cluster_.size() <= rows_followed) members_[which].cells.resize(cluster_.size() + 1UL);
}

void checkers::on_step(member_id at, const swim::packet* heard) {
  if (!cluster_.running(at)) return;
  state& mine = members_[at];
  check_row(at, at);
  if (heard != nullptr) check_rows_heard(at, *heard);
  // In larger clusters the rows take turns, so each is checked every few steps.
  for (member_id i = 0; i < std::min(rows_at_once, cluster_.size()); ++i) {
    check_row(at, mine.next_row);
    mine.next_row = mine.next_row % cluster_.size() + 1;
  }
  check_sizes(at);
  if (++mine.steps >= std::max<std::size_t>(cluster_.size() / rows_at_once, 1)) {
    mine.steps = 0;
    check_view(at);
  }
}

void checkers::check_rows_heard(member_id at, const swim::packet& heard) {
  const auto check = [&](std::string_view name) {
    const member_id subject = id_of_name(name);
    if (subject != 0 && subject <= cluster_.size()) check_row(at, subject);
  };
  check(heard.from.name);
  for (const auto& item : heard.updates)
    check(item.subject_name());
  if (cluster_.size() <= rows_at_once) return;
  if (const auto* part = std::get_if<swim::view_rows>(&heard.body)) {
    for (const auto& row : part->rows)
      if (row.subject) check(row.subject->name());
  }
}

void checkers::check_row(member_id at, member_id subject) {
  ++checks_;
  swim::view_row row;
  std::optional<precedence> now;
  if (cluster_.at(at).machine().find_member(names_[subject], row)) {
    now = precedence{row.subject->epoch, row.incarnation, row.state, row.is_forced};
  }
  if (names_[subject] == cluster_.at(at).options().name) {
    const bool away = cluster_.at(at).stopping();
    const bool is_rejected = cluster_.at(at).machine().out_of_ring();
    if (const auto wrong = check_own_row(now, away, is_rejected); !wrong.empty()) {
      cluster_.broken.add(at, std::string(wrong));
    }
  }
  auto& cells = members_[at].cells;
  if (cells.empty()) return;
  cell& last = cells[subject];
  const auto before =
      last.known
          ? std::optional(precedence{last.epoch, last.incarnation, last.state, last.is_forced})
          : std::nullopt;
  const auto wrong = check_row_order(before, now);
  if (!wrong.empty()) {
    cluster_.broken.add(at, "about " + names_[subject] + ": " + std::string(wrong));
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
  // A leaving member lists itself as left before its process ends.
  if (cluster_.at(at).stopping()) return;
  const views::sums from_events{from_events_.content(at), from_events_.share(at),
                                from_events_.present(at)};
  const auto wrong = check_view_sums(from_events, from_events_.sums_of(at));
  if (!wrong.empty()) cluster_.broken.add(at, std::string(wrong));
}

}  // namespace lifering::sim
