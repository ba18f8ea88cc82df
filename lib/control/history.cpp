#include "control/history.hpp"

#include <algorithm>
#include <lifering/cluster/monitor.hpp>

namespace lifering::control {

history::history(cluster& member)
    : names_max_(monitor(member).settings().limits.members +
                 monitor(member).settings().limits.tombstones),
      subscription_(member, [this](const event& change) { record(change); }) {}

void history::record(const event& change) {
  entry next{std::visit([](const auto& each) { return each.number; }, change),
             "data: " + to_json(change) + "\n\n"};
  const base::unique_lock lock(mutex_);
  events_.push_back(std::move(next));
  if (events_.size() > events_max) events_.pop_front();
  const auto* about = std::get_if<member_event>(&change);
  if (about != nullptr && (about->kind != event_kind::updated || about->restarted))
    since_[about->subject.name] = about->time;
  if (since_.size() > names_max_)
    since_.erase(std::ranges::min_element(since_, {}, &decltype(since_)::value_type::second));
  recorded_.notify_all();
}

std::uint64_t history::newest() const {
  const base::unique_lock lock(mutex_);
  return events_.empty() ? 0 : events_.back().number;
}

std::string history::read(std::uint64_t& position, std::chrono::milliseconds wait) const {
  const auto unread = [&]() LIFERING_REQUIRES(mutex_) {
    return std::ranges::upper_bound(events_, position, {}, &entry::number);
  };
  base::unique_lock lock(mutex_);
  if (wait.count() > 0)
    recorded_.wait_for(lock, wait,
                       [&]() LIFERING_REQUIRES(mutex_) { return unread() != events_.end(); });
  std::string text;
  for (auto each = unread(); each != events_.end(); ++each) {
    text += each->text;
    position = each->number;
  }
  return text;
}

std::optional<history::time_point> history::since(const std::string& name) const {
  const base::unique_lock lock(mutex_);
  const auto found = since_.find(name);
  return found == since_.end() ? std::nullopt : std::optional(found->second);
}

}  // namespace lifering::control
