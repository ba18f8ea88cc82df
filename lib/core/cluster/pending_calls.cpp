#include "cluster/pending_calls.hpp"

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
  member_waits_.add(deadline, {id, std::move(condition)});
}

void pending_calls::check_waits(const record_list& members, base::time_point now) {
  member_waits_.check(now, [&](const member_wait& each, bool is_overdue) {
    if (each.condition(members)) complete(each.id, {});
    if (is_overdue) complete(each.id, {errc::timed_out});
    return !operations_.contains(each.id);  // It may also have been canceled.
  });
}

}  // namespace lifering::cluster_detail
