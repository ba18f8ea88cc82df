// Starting members, checking that they serve, running their callbacks, and waiting for their end.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <functional>
#include <future>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>

namespace lifering_test {

/// Starts a member that takes keys as soon as it may.
inline lifering::cluster& start_serving(lifering::cluster& member) {
  member.serve();
  return member;
}

/// A callback for operations whose outcome doesn't matter to the test.
inline constexpr auto ignore_result = [](const lifering::result<>&) {};

/// Has `function` called on the thread of the member's callbacks. It cancels a call that can't
/// complete, whose callback is therefore never invoked inline.
inline void call_later(const lifering::cluster& member, std::function<void()> function) {
  const auto call = [function](bool) { function(); };
  lifering::monitor(member).wait_for(1000, std::chrono::hours(1), call).cancel();
}

/// Blocks until the member has left or stopped, and returns its end_event.
inline lifering::end_event wait_for_end(lifering::cluster& member) {
  std::promise<lifering::end_event> promise;
  auto future = promise.get_future();
  const auto listener =
      member.on_event([&](const lifering::end_event& event) { promise.set_value(event); });
  future.wait();
  listener.remove();
  return future.get();
}

/// Whether `observer` lists exactly `count` members, none of which is still joining. A member with
/// seeds appears in its peers' member lists shortly before it begins to serve.
inline bool have_all_joined(const lifering::cluster& observer, std::size_t count) {
  const auto members = observer.members();
  return members.size() == count && std::ranges::count(members, lifering::member_phase::joining,
                                                       &lifering::member::phase) == 0;
}

}  // namespace lifering_test
