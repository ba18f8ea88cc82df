// The glue between gRPC's callback API and lifering::ownership. It knows nothing about this
// example's service, so you can copy it as it is. Every member must publish its gRPC address as
// `member::service`.
#pragma once

#include <grpcpp/alarm.h>
#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <lifering/ownership.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

/// Returns the gRPC channel to that address. All threads share one channel for each address.
inline std::shared_ptr<grpc::Channel> channel_to(const std::string& address) {
  static std::mutex mutex;
  static std::map<std::string, std::shared_ptr<grpc::Channel>> pool;
  const std::lock_guard lock(mutex);
  if (pool.size() > 1000) pool.clear();  // Evicts the addresses of former members.
  auto& channel = pool[address];
  if (channel) return channel;
  // By default gRPC may take two minutes to notice that a member is back.
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 200);
  channel = grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), arguments);
  return channel;
}

using status_callback = std::function<void(grpc::Status)>;

/// A gRPC call's key, and how to execute the call here or forward it. Neither function may block or
/// throw. Each must call its last argument once, at any time and on any thread, and touch nothing
/// of the call afterwards.
struct keyed_call {
  std::string key;
  /// If true, the call is retried even if an earlier attempt may have run. Don't set it for an
  /// idempotent write: an abandoned attempt can still run later, and overwrite a newer write.
  bool is_read_only;
  /// Executes the call on this member, which holds the key.
  std::function<void(const lifering::tenure&, status_callback)> handle;
  /// Makes the same call on a channel to the key's holder.
  std::function<void(std::shared_ptr<grpc::Channel>, grpc::ClientContext*, status_callback)>
      forward;
};

/// Executes a call on the member that holds its key, and retries while that member is unavailable,
/// for up to 15 s or until the client gives up. A failure with the trailer "x-not-executed" has had
/// no effect. Return `new dispatcher(...)` from the call's method; the object deletes itself.
class dispatcher final : public grpc::ServerUnaryReactor {
 public:
  dispatcher(lifering::ownership& keys, grpc::CallbackServerContext& context, keyed_call call)
      : keys_(keys), context_(context), call_(std::move(call)) {
    attempt();
  }

 private:
  using clock = std::chrono::system_clock;
  using milliseconds = std::chrono::milliseconds;

  // The callback runs inside enter() if the result is ready, and otherwise on a lifering thread.
  void attempt() {
    const auto left = std::chrono::ceil<milliseconds>(deadline_ - clock::now());
    keys_.enter(call_.key, left, [this](lifering::result<lifering::entry> entered) {
      auto& [guard, holder] = entered.value;
      if (guard) return handle(std::move(guard));
      if (holder && hops_ < 4) return forward(holder->service);
      const bool is_bad_key = entered.error == lifering::errc::empty_key ||
                              entered.error == lifering::errc::message_too_large;
      conclude({is_bad_key ? grpc::INVALID_ARGUMENT : grpc::UNAVAILABLE,
                holder ? "the call was forwarded too many times" : entered.message});
    });
  }

  void handle(lifering::guard guard) {
    guard_ = std::move(guard);
    call_.handle(*guard_, [this](grpc::Status status) {
      const bool still_held = guard_->valid();
      guard_ = {};
      if (!still_held) status = {grpc::UNAVAILABLE, "this member lost ownership of the key"};
      may_have_run_ = true;
      conclude(status);
    });
  }

  void forward(const std::string& address) {
    const auto channel = channel_to(address);
    // If the channel is not connected, fail without sending. The call has then certainly not run,
    // so even a write can be retried once another member has taken over the key.
    if (channel->GetState(true) != GRPC_CHANNEL_READY)
      return conclude({grpc::UNAVAILABLE, "no connection to the key's holder at " + address});
    forward_context_ = grpc::ClientContext::FromCallbackServerContext(context_);
    for (std::size_t hop = 0; hop <= hops_; ++hop)
      forward_context_->AddMetadata("x-hop", "1");
    // Give a read-only call a short deadline. If the key's holder is unresponsive, that leaves time
    // to retry on the member that takes over the key.
    const auto soon = std::min(deadline_, clock::now() + milliseconds(2000));
    forward_context_->set_deadline(call_.is_read_only ? soon : deadline_);
    call_.forward(channel, forward_context_.get(), [this](grpc::Status status) {
      const auto& trailers = forward_context_->GetServerTrailingMetadata();
      may_have_run_ |= !trailers.contains("x-not-executed");
      if (!trailers.contains("x-answered"))  // The status is that of gRPC, or of a proxy.
        status = {grpc::UNAVAILABLE, "the key's holder did not respond: " + status.error_message()};
      conclude(status);
    });
  }

  /// Ends one attempt: schedules a retry if that is safe, and otherwise responds to the client.
  void conclude(const grpc::Status& status) {
    const bool is_temporary = status.error_code() == grpc::UNAVAILABLE;
    const bool may_retry = is_temporary && (call_.is_read_only || !may_have_run_);
    const auto next = clock::now() + milliseconds(50);
    // Only the member that the client has called retries. If the members that a call is forwarded
    // to retried too, the attempts would multiply.
    if (may_retry && hops_ == 0 && next < deadline_ && !context_.IsCancelled())
      return retry_alarm_.emplace().Set(next, [this](bool) { attempt(); });
    if (!may_have_run_) context_.AddTrailingMetadata("x-not-executed", "1");
    context_.AddTrailingMetadata("x-answered", "1");
    Finish(status);
  }

  void OnDone() override { delete this; }

  lifering::ownership& keys_;
  grpc::CallbackServerContext& context_;
  const keyed_call call_;
  /// How often the call was forwarded before it reached this member.
  const std::size_t hops_ = context_.client_metadata().count("x-hop");
  const clock::time_point deadline_ =
      std::min(context_.deadline(), clock::now() + milliseconds(15000));
  bool may_have_run_ = false;
  lifering::guard guard_;
  std::unique_ptr<grpc::ClientContext> forward_context_;
  std::optional<grpc::Alarm> retry_alarm_;
};
