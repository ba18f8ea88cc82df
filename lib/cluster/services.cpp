#include "cluster/services.hpp"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/text.hpp"

namespace lifering::cluster_detail {

void services::attach(part& added, std::string name) {
  const base::unique_lock lock(mutex_);
  entries_.push_back(std::make_shared<entry>(entry{&added, std::move(name)}));
}

void services::detach(const part& removed) {
  base::unique_lock lock(mutex_);
  const auto found = std::ranges::find(entries_, &removed, &entry::attached);
  if (found == entries_.end()) return;
  const std::shared_ptr<entry> old = *found;
  entries_.erase(found);
  old->attached = nullptr;
  call_ended_.wait(lock, [&] {
    return std::ranges::all_of(old->callers,
                               [](auto id) { return id == std::this_thread::get_id(); });
  });
}

bool services::report(const part& of, std::optional<service_report> report) {
  const auto essence = [](const std::optional<service_report>& given) {
    return given
               ? std::optional(std::tuple(given->available, given->settled_in, given->holds_lease))
               : std::nullopt;
  };
  const base::unique_lock lock(mutex_);
  const auto found = std::ranges::find(entries_, &of, &entry::attached);
  if (found == entries_.end()) return false;
  const bool has_changed = essence((*found)->report) != essence(report);
  (*found)->report = std::move(report);
  return has_changed;
}

std::map<std::string, service_report> services::reports() const {
  std::map<std::string, service_report> all;
  const base::unique_lock lock(mutex_);
  for (const auto& each : entries_)
    if (each->report) all.emplace(each->name, *each->report);
  return all;
}

member_names services::unavailable() const {
  member_names names;
  const base::unique_lock lock(mutex_);
  for (const auto& each : entries_)
    if (each->report && !each->report->available) names.push_back(each->name);
  return names;
}

bool services::any_holds_lease() const {
  const base::unique_lock lock(mutex_);
  return std::ranges::any_of(
      entries_, [](const auto& each) { return each->report && each->report->holds_lease; });
}

void services::for_each(const std::function<void(part&)>& function) const {
  base::unique_lock lock(mutex_);
  for (const auto& each : std::vector(entries_)) {
    part* const called = each->attached;
    if (called == nullptr) continue;
    each->callers.push_back(std::this_thread::get_id());
    lock.unlock();
    std::exception_ptr thrown;
    try {
      function(*called);
    } catch (...) {
      thrown = std::current_exception();
    }
    lock.lock();
    each->callers.erase(std::ranges::find(each->callers, std::this_thread::get_id()));
    call_ended_.notify_all();
    if (thrown) std::rethrow_exception(thrown);
  }
}

void services::await_hand_over(base::time_point deadline, outcome so_far,
                               std::function<void(outcome)> then) {
  waits_.push_back({deadline, std::move(so_far), std::move(then)});
}

void services::advance(const std::function<bool(const service_report&)>& is_done,
                       base::time_point now) {
  if (waits_.empty()) return;
  member_names busy;
  for (const auto& [name, report] : reports()) {
    if (report.available && !is_done(report)) busy.push_back(name);
  }
  for (wait& each : std::exchange(waits_, {})) {
    if (!busy.empty()) {
      if (now < each.deadline) {
        waits_.push_back(std::move(each));
        continue;
      }
      each.so_far.error = errc::timed_out;
      each.so_far.reason = base::name_list(busy) + " had not handed everything over";
    }
    each.then(std::move(each.so_far));
  }
}

base::time_point services::next_deadline() const noexcept {
  return waits_.empty() ? base::never
                        : std::ranges::min_element(waits_, {}, &wait::deadline)->deadline;
}

}  // namespace lifering::cluster_detail
