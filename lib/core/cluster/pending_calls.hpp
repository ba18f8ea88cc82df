// The calls that a member has begun and not yet completed, and what each of them waits for.
#pragma once

#include <functional>
#include <lifering/detail/operation.hpp>
#include <map>
#include <memory>

#include "base/time.hpp"
#include "base/wait_table.hpp"
#include "cluster/lifecycle/outcome.hpp"
#include "cluster/lifecycle/present_members.hpp"

namespace lifering::cluster_detail {

/// Use it only on the protocol's strand. The caller passes the time.
class pending_calls {
 public:
  /// The completion handler of an asynchronous call, such as join() or leave().
  using operation = async_detail::completion<outcome>;
  /// A function that receives the result of a command to the protocol.
  using continuation = std::function<void(const swim::completed&)>;
  using members_condition = std::function<bool(const record_list&)>;

  void add(swim::command_id id, std::shared_ptr<operation> done);
  /// Does nothing if the call has ended already, for example because it was canceled.
  void complete(swim::command_id id, outcome result);
  void complete_all(const outcome& result);

  /// Makes on_command_completed() call `then` for this command, even if its call was canceled.
  void await_command(swim::command_id id, continuation then);
  void on_command_completed(const swim::completed& done);

  /// Makes check_waits() complete the call once the members satisfy the condition, or with
  /// errc::timed_out at the deadline.
  void await_members(swim::command_id id, members_condition condition, base::time_point deadline);
  void check_waits(const record_list& members, base::time_point now);
  base::time_point next_deadline() const noexcept { return member_waits_.next_deadline(); }

 private:
  struct member_wait {
    swim::command_id id;
    members_condition condition;
  };

  std::map<swim::command_id, std::shared_ptr<operation>> operations_;
  std::map<swim::command_id, continuation> continuations_;
  base::wait_table<member_wait> member_waits_;
};

}  // namespace lifering::cluster_detail
