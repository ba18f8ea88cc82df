// Experimental. Executes the calls of a gRPC service where the objects of their keys are. Calls are
// forwarded as <lifering/grpc.hpp> describes. Link lifering::grpc and gRPC.
//
//     return lifering::grpc_dispatch(router, tenants, context, "/limits.Limiter/Take",
//                                    request->tenant(), request, response, [=](auto& held) {
//       response->set_count(++held.get_or_emplace().count);
//       return grpc::Status::OK;
//     });
#pragma once

#include <lifering/grpc.hpp>
#include <lifering/handoff_map.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace lifering {

namespace grpc_detail {

/// A unary call that runs under the lock of its key, here or on the key's owner. `Call` is
/// unary_reactor or blocking_call.
template <class Call, class T, class Handler>
class locking_call final : public Call {
 public:
  locking_call(call_target target, const auto* request, auto* response, handoff_map<T>& map,
               Handler handler)
      : Call(std::move(target), request, response), map_(map), handler_(std::move(handler)) {}

  void attempt() override {
    const auto timeout = this->time_left();
    const std::string key = this->target().key;  // This object may be gone before lock() returns.
    const auto alarm = std::make_shared<grpc::Alarm>();
    const pending_lock pending =
        map_.lock(key, [this, alarm](result<handoff_lock<T>> held) { on_locked(std::move(held)); });
    // The alarm's destructor cancels it.
    if (pending) {
      alarm->Set(std::chrono::system_clock::now() + timeout,
                 [pending](bool) { pending.cancel(errc::timed_out); });
    }
  }

 private:
  void on_locked(result<handoff_lock<T>> held) {
    if (held) return execute(std::move(*held));
    if (held.error() == errc::empty_key)
      return this->fail({grpc::INVALID_ARGUMENT, held.message()});
    if (held.error() == errc::busy || held.error() == errc::map_full)
      return this->fail({grpc::RESOURCE_EXHAUSTED, held.message()});
    // Only the member that the client has called tries again, so calls can't circle.
    const bool is_for_peer = held.error() == errc::not_owner && !this->is_from_member();
    is_for_peer ? routed_call::attempt() : this->retry(held.message());
  }

  void execute(handoff_lock<T> held) {
    if (this->target().incoming.IsCancelled()) return this->fail(grpc::Status::CANCELLED);
    const grpc::Status status = handler_(held);
    if (!held.is_locked()) return respond(status);
    held.commit([this, status](const result<>& safe) {
      if (safe || safe.error() == errc::no_backup) return respond(status);
      // The handler has run, so this must not be UNAVAILABLE, which clients retry.
      respond({safe.error() == errc::timed_out ? grpc::DEADLINE_EXCEEDED : grpc::UNKNOWN,
               safe.message()});
    });
  }

  void respond(const grpc::Status& status) {
    if (this->hops() > 0) this->target().incoming.AddTrailingMetadata(served_trailer, "1");
    this->report_served_by(this->target().pool.members().name());
    this->finish(status);
  }

  handoff_map<T>& map_;
  Handler handler_;
};

}  // namespace grpc_detail

/// Executes a unary call of the callback API on the member that has its key in `map`, which must
/// outlive the gRPC server. Never blocks. Your method must return the result.
///
/// That member calls `grpc::Status handler(handoff_lock<T>&)` once, possibly later, so capture by
/// value. The handler must not block, throw or end the lock. The response waits for
/// handoff_lock::commit(), unless no member can keep a backup.
///
/// Errors: RESOURCE_EXHAUSTED for a full map; DEADLINE_EXCEEDED or UNKNOWN for a failed commit.
template <class T, class Request, class Response, class Handler>
[[nodiscard]] grpc::ServerUnaryReactor* grpc_dispatch(
    grpc_router& router, handoff_map<T>& map, grpc::CallbackServerContext* context,
    std::string_view method, std::string_view key, const Request* request, Response* response,
    Handler handler, grpc_retry retry = grpc_retry::if_not_executed) {
  using call = grpc_detail::unary_reactor<Request, Response>;
  return grpc_detail::start<grpc_detail::locking_call<call, T, Handler>>(
      grpc_detail::call_target{grpc_detail::pool_of(router), *context, std::string(method),
                               std::string(key), retry},
      request, response, map, std::move(handler));
}

/// The same for the synchronous API. Blocks until the call has ended, and returns the status that
/// your method must return. The handler may run on another thread.
template <class T, class Request, class Response, class Handler>
[[nodiscard]] grpc::Status grpc_dispatch(grpc_router& router, handoff_map<T>& map,
                                         grpc::ServerContext* context, std::string_view method,
                                         std::string_view key, const Request* request,
                                         Response* response, Handler handler,
                                         grpc_retry retry = grpc_retry::if_not_executed) {
  using call = grpc_detail::blocking_call<Request, Response>;
  return grpc_detail::locking_call<call, T, Handler>(
             {grpc_detail::pool_of(router), *context, std::string(method), std::string(key), retry},
             request, response, map, std::move(handler))
      .run();
}

}  // namespace lifering
