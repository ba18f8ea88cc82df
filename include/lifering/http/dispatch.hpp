// Experimental. Executes the requests of an HTTP service where the objects of their keys are.
// Include <lifering/http.hpp> and <lifering/handoff_map.hpp>.
//
//     const lifering::http_router router(cluster, {
//         .key = tenant,
//         .handler = lifering::http_dispatch(tenants, [](const auto& request, auto& held) {
//           return lifering::http_response{.body = std::to_string(++held.get_or_emplace().count)};
//         })});
#pragma once

#include <functional>
#include <lifering/error.hpp>
#include <lifering/http/call.hpp>
#include <lifering/pending_lock.hpp>
#include <memory>
#include <type_traits>
#include <utility>

namespace lifering {

template <class T>
class handoff_map;
template <class T>
class handoff_lock;

namespace handoff_detail {
template <class T>
class table;
}

namespace http_detail {

template <class T>
void execute(const http_call& call, handoff_lock<T>& held, auto& function) {
  http_response response = function(call.request(), held);
  if (held.is_locked() && handoff_detail::table<T>::needs_no_commit(held)) held.unlock();
  if (!held.is_locked()) return call.respond(std::move(response));
  held.commit([call, response = std::move(response)](const result<>& safe) mutable {
    if (safe || safe.error() == errc::no_backup) return call.respond(std::move(response));
    call.respond(
        {.status = safe.error() == errc::timed_out ? 504 : 500, .body = safe.message() + '\n'});
  });
}

}  // namespace http_detail

/// Returns an http_options::handler that locks each request's key in `map`, which must outlive the
/// router, and calls `function` once. That must neither block nor end the lock. The response waits
/// for handoff_lock::commit(), unless no member can keep a backup.
///
/// An empty key gets status 400, and a failed lock 503 with `Lifering-Not-Executed`. After an
/// exception (500) or a failed commit (500 or 504), the change may remain.
template <class T, class Function>
  requires std::is_invocable_r_v<http_response, Function&, const http_request&, handoff_lock<T>&>
std::function<void(http_call)> http_dispatch(handoff_map<T>& map, Function function) {
  using http_detail::call_access;
  return [&map, function = std::make_shared<Function>(std::move(function))](const http_call& call) {
    const pending_lock pending =
        map.lock(call.key(), [call, function](result<handoff_lock<T>> held) {
          if (held.error() == errc::not_owner) return call.route_again();
          if (!held)
            return call_access::reject(call, held.error() == errc::empty_key ? 400 : 503,
                                       held.message());
          // An exception must not leave this callback, and the map's thread must run no handler.
          const auto work = [&] { http_detail::execute(call, *held, *function); };
          if (call_access::runs_inline(call)) return call_access::run(call, std::cref(work));
          const auto kept = std::make_shared<handoff_lock<T>>(std::move(*held));
          call_access::run(
              call, [call, function, kept] { http_detail::execute(call, *kept, *function); });
        });
    if (pending) call_access::on_cancel(call, [pending] { pending.cancel(errc::timed_out); });
  };
}

}  // namespace lifering
