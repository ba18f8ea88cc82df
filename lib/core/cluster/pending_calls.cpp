#include "cluster/pending_calls.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::cluster_detail {

void pending_calls::add(swim::command_id id, std::shared_ptr<operation> done) {
  operations_.emplace(id, std::move(done));
}

void pending_calls::complete(swim::command_id id, outcome result) {
  if (const auto entry = operations_.extract(id)) entry.mapped()->complete(std::move(result));
}

void pending_calls::complete_all(const outcome& result) {
  for (const auto& [id, done] : std::exchange(operations_, {}))
    done->complete(result);
}

void pending_calls::await_command(swim::command_id id, continuation then) {
  const bool is_new_id = continuations_.emplace(id, std::move(then)).second;
  LIFERING_CHECK(is_new_id);
}

void pending_calls::on_command_completed(const swim::completed& done) {
  if (const auto entry = continuations_.extract(done.command)) entry.mapped()(done);
}

void pending_calls::await_members(swim::command_id id, members_condition condition,
                                  base::time_point deadline) {
  member_waits_.push_back({id, std::move(condition), deadline});
}

void pending_calls::check_waits(const record_list& members, base::time_point now) {
  for (member_wait& each : std::exchange(member_waits_, {})) {
    if (each.condition(members)) {
      complete(each.id, {});
    } else if (now >= each.deadline) {
      complete(each.id, {errc::timed_out});
    } else if (operations_.contains(each.id)) {  // It has not been canceled.
      member_waits_.push_back(std::move(each));
    }
  }
}

base::time_point pending_calls::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const member_wait& each : member_waits_)
    next = std::min(next, each.deadline);
  return next;
}

}  // namespace lifering::cluster_detail
