#include "handoff/peers/mirror.hpp"

#include <algorithm>
#include <ranges>
#include <utility>

#include "handoff/peers/codec.hpp"

namespace lifering::handoff_detail {
namespace {

/// How many members of a preference list are considered, first and at most.
constexpr std::size_t candidate_counts[] = {2, 16};
/// The pause after a keeper has refused a copy, because it has another, or another ring.
constexpr milliseconds refusal_delay{20};

/// How many of a segment's last deferred changes are searched for an earlier one of the same key.
constexpr std::ptrdiff_t max_searched = 64;

std::size_t size_of(const change& made) {
  return made.key.size() + (made.object ? made.object->bytes.size() : 0);
}

constexpr auto every_commit = [](const commit&) { return true; };

failure taken_over() {
  return failure(errc::keys_lost, "another member has taken the key over");
}

}  // namespace

mirror::mirror(context& shared, holdings& held, links& peers)
    : context_(shared), held_(held), links_(peers) {
  held_.set_observer(*this);
}

// Choosing keepers.

link* mirror::choose_keeper(std::uint32_t segment) {
  const view& cluster = context_.cluster;
  const std::string& zone = cluster.self.zone;
  const bool is_cut_off = cluster.is_in_last_zone();
  prospect& outlook = ties_[segment].outlook;
  outlook = is_cut_off ? prospect::unreachable : prospect::none;
  if (is_cut_off) return nullptr;
  for (const std::size_t count : candidate_counts) {
    for (const std::string_view name : cluster.successors_of(segment, count)) {
      const auto peer = cluster.peers.find(name);
      if (peer == cluster.peers.end()) continue;
      if (!zone.empty() && cluster.has_other_zone && peer->second.zone == zone) continue;
      link& to = links_.need(name);
      to.is_candidate = true;
      if (to.can != link::ability::unknown && !to.keeps_backups) continue;
      outlook = to.is_silent ? prospect::unreachable : prospect::pending;
      if (!to.is_silent) return &to;
    }
  }
  return nullptr;
}

link* mirror::plan(std::uint32_t segment) {
  const slot& at = held_[segment];
  tie& bound = ties_[segment];
  // A segment that is leaving keeps its keeper, and gets a new one only for a commit.
  if (!at.live || (!at.is_owned && !commits_.contains(segment))) return nullptr;
  link* const chosen = choose_keeper(segment);
  gate& entrance = context_.objects.gates[segment];
  entrance.has_keeper = chosen != nullptr;
  if (chosen == nullptr) {
    end_generation(segment, /*tells_keeper=*/true);
    entrance.is_followed = at.live->capturing != nullptr;
    if (bound.outlook == prospect::none)
      finish_commits(segment, failure(errc::no_backup), every_commit);
  }
  if (chosen == nullptr || chosen == bound.keeper || !chosen->is_up) return nullptr;
  return at.live->is_trusted() ? chosen : nullptr;
}

void mirror::list(std::uint32_t segment) {
  if (context_.has_backups && !std::exchange(ties_[segment].is_listed, true))
    unplanned_.push_back(segment);
}

void mirror::advance() {
  if (!context_.has_backups) return;
  if (std::exchange(needs_plan_, false)) {
    queues_.clear();
    links_.forget_candidates();
    for (std::uint32_t segment = 0; segment < held_.size(); ++segment) {
      if (ties_[segment].keeper != nullptr) ties_[segment].keeper->needed_at = context_.now;
      if (held_[segment].live) list(segment);
    }
  }
  if (context_.now >= retry_at_) {
    retry_at_ = instant::max();
    for (const std::uint32_t segment : std::exchange(refused_, {}))
      list(segment);
  }
  for (const std::uint32_t segment : std::exchange(unplanned_, {})) {
    ties_[segment].is_listed = false;
    link* const to = plan(segment);
    if (!ties_[segment].deferred.empty()) queues_[ties_[segment].keeper->name].push_back(segment);
    if (to == nullptr) continue;
    const bool is_urgent = commits_.contains(segment) && to->backlog < context_.bounds.backlog;
    if (!is_urgent || !begin_generation(segment, *to)) queues_[to->name].push_back(segment);
  }
  for (auto& [name, queue] : queues_) {
    link* const to = links_.find(name);
    for (auto left = queue.size(); left > 0 && to->has_room() && context_.may_continue(); --left) {
      const std::uint32_t segment = queue.front();
      queue.pop_front();
      if (ties_[segment].keeper == to) send_deferred(segment);
      if (plan(segment) == to && !begin_generation(segment, *to)) queue.push_back(segment);
    }
  }
  std::erase_if(queues_, [](const auto& each) { return each.second.empty(); });
  if (context_.now >= first_deadline_) expire_commits();
}

instant mirror::next_deadline() const {
  const bool has_work = context_.has_backups && (needs_plan_ || !unplanned_.empty());
  return has_work ? context_.now : std::min(retry_at_, first_deadline_);
}

// Generations.

/// Returns false while one of the segment's keys is locked.
bool mirror::begin_generation(std::uint32_t segment, link& to) {
  tie& bound = ties_[segment];
  std::optional<copy> content =
      bound.needs_objects ? held_.snapshot(segment) : copy{held_.follow(segment)};
  if (!content) return false;
  const auto role =
      std::exchange(bound.needs_objects, false) ? pb::Copy::BACKUP : pb::Copy::RENEWAL;
  end_generation(segment, /*tells_keeper=*/true);
  bound.keeper = &to;
  bound.generation = ++context_.last_id;
  pb::Copy& last = links_.add(to, segment, role, *content);
  last.set_generation(bound.generation);
  last.set_owner(std::string(context_.cluster.owner_of(segment)));
  links::expect(
      to, {receipt::subject::backup, segment, bound.generation, content->past.clock.last_stamp()});
  return true;
}

void mirror::end_generation(std::uint32_t segment, bool tells_keeper) {
  link* const keeper = std::exchange(ties_[segment].keeper, nullptr);
  ties_[segment].generation = 0;
  take_deferred(segment);
  context_.objects.gates[segment].confirmed = 0;
  if (keeper != nullptr && tells_keeper) links_.add(*keeper, 0).set_detached(segment);
}

void mirror::on_change(const change& made) {
  const tie& bound = ties_[made.segment];
  if (bound.keeper == nullptr) return;
  const bool must_wait = !bound.keeper->has_room() || !bound.deferred.empty();
  if (bound.keeper->backlog + (must_wait ? deferred_bytes_ : 0) >= context_.bounds.backlog) {
    end_generation(made.segment, /*tells_keeper=*/true);
    return list(made.segment);
  }
  must_wait ? defer(made) : send(made);
}

void mirror::send(const change& made) {
  const tie& bound = ties_[made.segment];
  encode(made, *links_.add(*bound.keeper, size_of(made)).mutable_change());
  links::expect(*bound.keeper,
                {receipt::subject::backup, made.segment, bound.generation, made.at.stamp});
}

void mirror::defer(const change& made) {
  std::vector<change>& deferred = ties_[made.segment].deferred;
  if (deferred.empty()) list(made.segment);
  const std::ranges::subrange searched(
      deferred.end() - std::min(std::ssize(deferred), max_searched), deferred.end());
  const auto earlier = std::ranges::find_last(searched, made.key, &change::key).begin();
  if (earlier != deferred.end() && !earlier->erases) {
    deferred_bytes_ -= sizeof(change) + size_of(*earlier);
    deferred.erase(earlier);
  }
  deferred_bytes_ += sizeof(change) + size_of(deferred.emplace_back(made));
}

std::vector<change> mirror::take_deferred(std::uint32_t segment) {
  for (const change& each : ties_[segment].deferred)
    deferred_bytes_ -= sizeof(change) + size_of(each);
  return std::exchange(ties_[segment].deferred, {});
}

/// A change that has replaced another stands for it too, so only the last one proves anything.
void mirror::send_deferred(std::uint32_t segment) {
  const std::vector<change> all = take_deferred(segment);
  if (all.empty()) return;
  for (const change& each : all | std::views::take(all.size() - 1))
    encode(each, *links_.add(*ties_[segment].keeper, size_of(each)).mutable_change());
  send(all.back());
}

void mirror::on_replaced(std::uint32_t segment, bool has_lost_changes) {
  if (!context_.has_backups) return;
  end_generation(segment, /*tells_keeper=*/true);
  ties_[segment].outlook = prospect::pending;
  if (has_lost_changes) finish_commits(segment, taken_over(), every_commit);
  list(segment);
}

void mirror::on_reply(const link& from, const pb::Reply& reply,
                      const std::vector<receipt>& proven) {
  const auto is_current = [&](std::uint32_t segment, std::uint64_t generation) {
    return segment < ties_.size() && ties_[segment].keeper == &from &&
           ties_[segment].generation == generation;
  };
  for (const pb::Reply::Mark& each : reply.incomplete()) {
    if (!is_current(each.segment(), each.number())) continue;
    end_generation(each.segment(), /*tells_keeper=*/false);
    ties_[each.segment()].needs_objects = true;
    list(each.segment());
  }
  const auto try_later = [&](const pb::Reply::Mark& refusal) {
    if (!is_current(refusal.segment(), refusal.number())) return false;
    end_generation(refusal.segment(), /*tells_keeper=*/false);
    refused_.push_back(refusal.segment());
    retry_at_ = std::min(retry_at_, context_.now + refusal_delay);
    return true;
  };
  std::ranges::for_each(reply.too_early(), try_later);
  for (const pb::Reply::Mark& each : reply.not_kept()) {
    // There is another copy, which only the owner can merge with ours.
    if (try_later(each) && !held_[each.segment()].is_owned)
      finish_commits(each.segment(), taken_over(), every_commit);
  }
  for (const receipt& each : proven) {
    if (each.what == receipt::subject::backup && is_current(each.segment, each.number))
      confirm(each.segment, each.amount);
  }
}

void mirror::on_down(const link& from) {
  for (std::uint32_t segment = 0; segment < ties_.size(); ++segment) {
    if (ties_[segment].keeper == &from) end_generation(segment, /*tells_keeper=*/false);
  }
}

// Commits.

void mirror::confirm(std::uint32_t segment, std::uint64_t stamp) {
  auto& confirmed = context_.objects.gates[segment].confirmed;
  confirmed = std::max(confirmed.load(), stamp + 1);
  held_[segment].live->past.clock.confirm(stamp);
  finish_commits(segment, {}, [stamp](const commit& each) { return each.stamp <= stamp; });
}

void mirror::on_commit(commit&& waiting) {
  const std::uint32_t segment = waiting.segment;
  first_deadline_ = std::min(first_deadline_, waiting.deadline);
  commits_.try_emplace(segment, context_.now).first->second.all.push_back(std::move(waiting));
  const std::uint64_t confirmed = context_.objects.gates[segment].confirmed;
  if (confirmed != 0) confirm(segment, confirmed - 1);
  ties_[segment].keeper == nullptr ? list(segment) : send_deferred(segment);
}

void mirror::finish_commits(std::uint32_t segment, const result<>& outcome, auto is_chosen) {
  const auto found = commits_.find(segment);
  if (found == commits_.end()) return;
  std::erase_if(found->second.all, [&](commit& each) {
    if (!is_chosen(each)) return false;
    context_.completions.emplace_back(std::bind_front(std::move(each.done), outcome));
    return true;
  });
  if (found->second.all.empty()) commits_.erase(found);
  if (commits_.empty()) first_deadline_ = instant::max();
}

void mirror::expire_commits() {
  const failure timeout(errc::timed_out, "no backup has confirmed the change in time");
  for (auto each = commits_.begin(); each != commits_.end();) {
    finish_commits(each++->first, timeout,
                   [this](const commit& waiting) { return waiting.deadline <= context_.now; });
  }
  first_deadline_ = instant::max();
  for (const auto& [segment, waiting] : commits_) {
    for (const commit& each : waiting.all)
      first_deadline_ = std::min(first_deadline_, each.deadline);
  }
}

void mirror::fail_commits(const failure& error) {
  while (!commits_.empty())
    finish_commits(commits_.begin()->first, error, every_commit);
}

// Questions.

bool mirror::is_committing(std::uint32_t segment) const {
  const auto found = commits_.find(segment);
  if (found == commits_.end() || context_.now >= found->second.since + context_.bounds.pause)
    return false;
  const live_copy& live = *held_[segment].live;
  return live.is_trusted() || (live.belief == trust::unsure && ties_[segment].keeper != nullptr);
}

bool mirror::needs_no_other_backup(std::uint32_t segment) const {
  return !context_.has_backups || ties_[segment].outlook == prospect::none ||
         context_.objects.gates[segment].confirmed != 0;
}

bool mirror::is_behind() const {
  for (std::uint32_t segment = 0; context_.has_backups && segment < held_.size(); ++segment) {
    const slot& at = held_[segment];
    if (at.is_owned && at.live && !needs_no_other_backup(segment)) return true;
  }
  return context_.has_backups && !queues_.empty();
}

}  // namespace lifering::handoff_detail
