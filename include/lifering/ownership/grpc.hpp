// Experimental. Executes the calls of a gRPC service on the members that hold their keys
// exclusively. Calls are forwarded as <lifering/grpc.hpp> describes, but can take up to four hops.
// Link lifering::ownership, lifering::grpc and gRPC.
#pragma once

#include <cstddef>
#include <functional>
#include <lifering/grpc.hpp>
#include <lifering/ownership.hpp>
#include <string>
#include <string_view>
#include <utility>

namespace lifering {

namespace grpc_detail {

/// A unary call that runs under a guard of the ownership component, here or on the key's holder.
template <class Request, class Response, class Handler>
class guarded_reactor final : public unary_reactor<Request, Response> {
 public:
  guarded_reactor(call_target target, const Request* request, Response* response, ownership& keys,
                  Handler handler)
      : unary_reactor<Request, Response>(std::move(target), request, response),
        keys_(keys),
        handler_(std::move(handler)) {}

  void attempt() override {
    keys_.enter(this->target().key, this->time_left(),
                [this](result<entry> entered) { on_entered(std::move(entered)); });
  }

 private:
  /// While a key moves, ownership::enter() can return a member that only knows the holder.
  static constexpr std::size_t max_hops = 4;

  void on_entered(result<entry> entered) {
    if (entered && entered->guard) return execute(std::move(entered->guard));
    if (entered && this->hops() < max_hops) return this->forward_to(entered->holder->name);
    if (entered) return this->retry("the call was forwarded too many times");
    if (entered.error() == errc::empty_key || entered.error() == errc::message_too_large)
      return this->fail({grpc::INVALID_ARGUMENT, entered.message()});
    if (entered.error() == errc::busy)
      return this->fail({grpc::RESOURCE_EXHAUSTED, entered.message()});
    this->retry(entered.message());
  }

  void execute(guard granted) {
    if (this->target().incoming.IsCancelled()) return this->fail(grpc::Status::CANCELLED);
    guard_ = std::move(granted);
    // The handler gets copies, because this object may be gone before the handler returns.
    Handler handler = handler_;
    handler(tenure(*guard_), std::function<void(grpc::Status)>(
                                 [this](const grpc::Status& status) { on_executed(status); }));
  }

  void on_executed(const grpc::Status& status) {
    const std::string& name = this->target().pool.members().name();
    if (!std::exchange(guard_, {})->valid()) {
      this->clear_response();
      return this->on_no_response(name, 0, "member " + name + " lost ownership of the key");
    }
    if (this->hops() > 0) this->target().incoming.AddTrailingMetadata(served_trailer, "1");
    this->report_served_by(name);
    this->finish(status);
  }

  ownership& keys_;
  const Handler handler_;
  guard guard_;
};

}  // namespace grpc_detail

/// Executes a unary call of the callback API on the member that holds its key in `keys`, which must
/// outlive the gRPC server. Never blocks. Your method must return the result.
///
/// The holder calls `handler(const tenure&, std::function<void(grpc::Status)> done)` under a guard.
/// The handler must be copyable, and must neither block nor throw. It must call `done` once, on any
/// thread, and must not use the call afterwards. If the guard has become invalid by then, the call
/// counts as one whose owner has failed.
template <class Request, class Response, class Handler>
[[nodiscard]] grpc::ServerUnaryReactor* grpc_dispatch(
    grpc_router& router, ownership& keys, grpc::CallbackServerContext* context,
    std::string_view method, std::string_view key, const Request* request, Response* response,
    Handler handler, grpc_retry retry = grpc_retry::if_not_executed) {
  return grpc_detail::start<grpc_detail::guarded_reactor<Request, Response, Handler>>(
      grpc_detail::call_target{grpc_detail::pool_of(router), *context, std::string(method),
                               std::string(key), retry},
      request, response, keys, std::move(handler));
}

}  // namespace lifering
