#include "sim/checks/views.hpp"

#include <utility>

#include "base/check.hpp"

namespace lifering::sim {

std::string_view misplaced_event(event_kind kind, std::optional<member_state> before,
                                 member_state after) noexcept {
  const bool was_present = before && is_present(*before);
  switch (kind) {
    case event_kind::joined:
      if (was_present) return "joined, though it was present";
      if (!is_present(after)) return "joined, though it isn't present now";
      return {};
    case event_kind::updated:
      if (!was_present) return "updated, though it wasn't present";
      if (!is_present(after)) return "updated, though it isn't present now";
      return {};
    case event_kind::suspected:
      if (before != member_state::alive) return "suspected, though it wasn't alive";
      if (after != member_state::suspect) return "suspected, though it isn't suspect now";
      return {};
    case event_kind::recovered:
      if (before != member_state::suspect) return "recovered, though it wasn't suspect";
      if (after != member_state::alive) return "recovered, though it isn't alive now";
      return {};
    case event_kind::failed:
      if (before == member_state::left) return "failed, though it had left";
      if (!was_present) return "failed, though it wasn't present";
      if (after != member_state::failed) return "failed, though its new state isn't 'failed'";
      return {};
    case event_kind::left:
      if (!was_present) return "left, though it wasn't present";
      if (after != member_state::left) return "left, though its new state isn't 'left'";
      return {};
    case event_kind::isolated:
    case event_kind::declared_failed:
      return {};
  }
  return "unknown event kind";
}

views::views(cluster& of)
    : cluster_(of),
      members_(of.size() + std::size_t{1}),
      true_content_(of.size() + std::size_t{1}) {}

std::optional<views::view_entry> views::of(member_id at, member_id target) const {
  const auto& entries = members_[at].entries;
  if (target >= entries.size() || entries[target] == 0) return std::nullopt;
  return view_entry{&cluster_.pool.at((entries[target] >> 2) - 1),
                    static_cast<member_state>(entries[target] & 3)};
}

bool views::agreed() const {
  return contents_.size() == 1 && rings_.size() == 1 && contents_.begin()->first == truth_;
}

views::sums views::sums_of(member_id at) const {
  sums result;
  cluster_.at(at).machine().for_each_member(
      [&](const swim::record_ptr& record, std::uint64_t, member_state is) {
        if (!is_present(is)) return;
        const pooled_record& known = cluster_.pool.intern(record);
        result.content += known.content;
        result.share += known.share;
        ++result.present;
      });
  return result;
}

void views::on_started(member_id which) {
  state& of = members_[which];
  LIFERING_CHECK(!of.live);
  of = state{};
  of.entries.resize(cluster_.size() + std::size_t{1});
  cluster_.at(which).machine().for_each_member(
      [&](const swim::record_ptr& record, std::uint64_t, member_state is) {
        const pooled_record& known = cluster_.pool.intern(record);
        if (known.member != 0 && known.member <= cluster_.size()) {
          set_entry(which, known.member, known, is);
        }
      });
  of.published = cluster_.at(which).published().ring;
  set_live(of, true);
  follow_self(which);
}

void views::on_stopped(member_id which) {
  state& of = members_[which];
  set_live(of, false);
  truth_ -= std::exchange(true_content_[which], 0);
  of.entries = {};
}

void views::set_live(state& of, bool is_live) {
  if (std::exchange(of.live, is_live) == is_live) return;
  if (is_live) {
    ++live_;
    ++contents_[of.content];
    ++rings_[of.published];
    return;
  }
  --live_;
  if (--contents_[of.content] == 0) contents_.erase(of.content);
  if (--rings_[of.published] == 0) rings_.erase(of.published);
}

void views::on_event(member_id at, const swim::member_changed& what) {
  if (what.kind == event_kind::isolated || what.kind == event_kind::declared_failed) return;
  const pooled_record& known = cluster_.pool.intern(what.record);
  if (known.member == 0 || known.member > cluster_.size()) {
    cluster_.broken.add(
        at, "an event about \"" + std::string(what.record->name()) + "\", which was never started");
    return;
  }
  const auto before = of(at, known.member);
  const auto wrong =
      misplaced_event(what.kind, before ? std::optional(before->state) : std::nullopt, what.state);
  if (!wrong.empty()) {
    cluster_.broken.add(
        at, "event about node-" + std::to_string(known.member) + ": " + std::string(wrong));
  }
  if (what.kind == event_kind::joined && before && before->state == member_state::failed &&
      before->record->value->epoch == known.value->epoch) {
    ++revivals_;
  }
  const std::uint64_t old = members_[at].content;
  set_entry(at, known.member, known, what.state);
  if (members_[at].live) move(contents_, old, members_[at].content);
}

void views::on_step(member_id at, const swim::packet*) {
  if (members_[at].entries.empty()) return;
  set_live(members_[at], !cluster_.at(at).machine().incumbent());
  follow_self(at);
}

void views::on_published(member_id at) {
  const std::uint64_t ring = cluster_.at(at).published().ring;
  if (members_[at].live) move(rings_, members_[at].published, ring);
  members_[at].published = ring;
}

void views::set_entry(member_id at, member_id target, const pooled_record& record,
                      member_state now) {
  state& holder = members_[at];
  if (const auto before = of(at, target); before && before->present()) {
    holder.content -= before->record->content;
    holder.share -= before->record->share;
    --holder.present;
  }
  if (is_present(now)) {
    holder.content += record.content;
    holder.share += record.share;
    ++holder.present;
  }
  LIFERING_CHECK(record.index < (std::uint32_t{1} << 30) - 1);
  holder.entries[target] = ((record.index + 1) << 2) | static_cast<std::uint32_t>(now);
}

void views::follow_self(member_id at) {
  // A member has no event of its own arrival or of its own new epoch.
  state& own_view = members_[at];
  const auto& record = cluster_.at(at).machine().self();
  const bool is_rejected = cluster_.at(at).machine().is_rejected();
  if (record.get() == own_view.self && is_rejected == own_view.is_rejected) return;
  own_view.self = record.get();
  own_view.is_rejected = is_rejected;
  const pooled_record& known = cluster_.pool.intern(record);
  // A member that its peers reject is in no view, not even its own.
  const std::uint64_t content = is_rejected ? 0 : known.content;
  truth_ += content - std::exchange(true_content_[at], content);
  const auto mine = of(at, known.member);
  const std::uint64_t old = own_view.content;
  set_entry(at, known.member, known, mine ? mine->state : member_state::alive);
  if (own_view.live) move(contents_, old, own_view.content);
}

void views::move(count_by_hash& in, std::uint64_t from, std::uint64_t to) {
  if (from == to) return;
  if (--in[from] == 0) in.erase(from);
  ++in[to];
}

}  // namespace lifering::sim
