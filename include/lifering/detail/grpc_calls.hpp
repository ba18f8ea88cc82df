// Internal. How <lifering/grpc.hpp> forwards each kind of call, and when it retries.
#pragma once

#include <grpcpp/alarm.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <functional>
#include <future>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/forwarding_proof.hpp>
#include <lifering/detail/grpc_channels.hpp>
#include <lifering/ring/hash.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

namespace lifering::grpc_detail {

/// The trailer by which a member tells the one that forwarded a call that the status is the
/// application's. Without it, the status may come from gRPC or a proxy.
inline constexpr const char* served_trailer = "lifering-served";

/// Each hop adds a marker to the call's metadata. It identifies the call, because a handler may
/// pass its metadata on to other calls. It also identifies the recipient, because an address may
/// lead to another member. Without a recipient, this returns the prefix of all markers of the call.
/// The sender appends a detail::forwarding_proof().
inline std::string marker_of(std::string_view method, std::string_view key,
                             std::string_view recipient = {}) {
  const std::string call = std::to_string(crc32_append(crc32(method), key)) + '/';
  return recipient.empty() ? call : call + std::to_string(crc32(recipient)) + '/';
}

/// How often this call has been forwarded to `recipient`, or by default to any member.
inline std::size_t count_hops(const grpc::ServerContextBase& call, std::string_view method,
                              std::string_view key, std::string_view recipient = {}) {
  const auto [first, last] = call.client_metadata().equal_range(grpc_forwarded_header);
  if (first == last) return 0;
  const std::string marker = marker_of(method, key, recipient);
  return static_cast<std::size_t>(std::count_if(
      first, last, [&](const auto& each) { return each.second.starts_with(marker); }));
}

/// Whether a member has forwarded this call to `self`, as opposed to a client that claims so.
inline bool has_proven_marker(const cluster& self, const grpc::ServerContextBase& call,
                              std::string_view method, std::string_view key) {
  const auto [first, last] = call.client_metadata().equal_range(grpc_forwarded_header);
  const std::string prefix = marker_of(method, key, self.name());
  return std::any_of(first, last, [&](const auto& each) {
    const std::string_view marker(each.second.data(), each.second.size());
    return marker.starts_with(prefix) &&
           detail::is_forwarding_proof(self, marker.substr(prefix.size()), method, key);
  });
}

/// Limits the markers of a call, including those that it has inherited. This ends a loop even if no
/// member recognizes the markers, as when each one computes another key for the call.
inline constexpr std::size_t max_total_hops = 16;

/// Which directions of a call are streams.
struct call_kind {
  bool streams_requests = false;
  bool streams_responses = false;

  friend bool operator==(call_kind, call_kind) = default;
};

/// Returns an error if Protobuf knows `method` with another signature. An unknown name passes,
/// because the descriptor of its service need not be linked into the program.
template <class Request, class Response>
grpc::Status check_signature([[maybe_unused]] const std::string& method,
                             [[maybe_unused]] call_kind kind) {
  if constexpr (requires { Request::descriptor()->file() == Response::descriptor()->file(); }) {
    std::string name = method.substr(method.starts_with('/') ? 1 : 0);
    std::ranges::replace(name, '/', '.');
    const auto* const request = Request::descriptor();
    const auto* const response = Response::descriptor();
    const auto* const found = request->file()->pool()->FindMethodByName(name);
    if (found == nullptr) return grpc::Status::OK;
    const call_kind found_kind{found->client_streaming(), found->server_streaming()};
    if (found_kind != kind || found->input_type() != request || found->output_type() != response) {
      const auto describe = [](call_kind of, const auto* input, const auto* output) {
        return (of.streams_requests ? "(stream " : "(") + std::string(input->full_name()) +
               (of.streams_responses ? ") returns (stream " : ") returns (") +
               std::string(output->full_name()) + ')';
      };
      return {grpc::INTERNAL, "wrong method name in the routing statement: \"" + method + "\" is " +
                                  describe(found_kind, found->input_type(), found->output_type()) +
                                  "; expected " + describe(kind, request, response)};
    }
  }
  return grpc::Status::OK;
}

/// gRPC receives some malformed metadata, but aborts the process if it is asked to send it.
inline bool is_sendable(std::string_view name, std::string_view value) {
  constexpr std::string_view name_characters = "abcdefghijklmnopqrstuvwxyz0123456789-_.";
  constexpr std::string_view binary_suffix = "-bin";
  if (name.empty() || name.find_first_not_of(name_characters) != name.npos) return false;
  // If the suffix is the whole name, gRPC decodes the value as binary, but validates it as text.
  if (name.ends_with(binary_suffix)) return name != binary_suffix;
  return std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~'; });
}

/// Calls `add(name, value)` for each entry of the application's metadata.
template <class Add>
void copy_metadata(const std::multimap<grpc::string_ref, grpc::string_ref>& entries, Add add) {
  for (const auto& entry : entries) {
    const std::string name(entry.first.data(), entry.first.size());
    const std::string value(entry.second.data(), entry.second.size());
    // gRPC sets its own metadata for each hop, but the pushback comes from the application.
    if (name.starts_with("grpc-") && name != "grpc-retry-pushback-ms") continue;
    if (name == "user-agent" || name == "content-type") continue;
    if (is_sendable(name, value)) add(name, value);
  }
}

/// Calls `function` on one of gRPC's threads after the delay.
inline void run_after(std::chrono::milliseconds delay, std::function<void()> function) {
  // The alarm can fire before Set() has returned, so it needs an owner on both sides.
  const auto alarm = std::make_shared<grpc::Alarm>();
  alarm->Set(std::chrono::system_clock::now() + delay,
             [owner = alarm, function = std::move(function)](bool) mutable {
               const auto released_at_return = std::move(owner);
               function();
             });
}

/// What a method of the application passes to the router.
struct call_target {
  channel_pool& pool;
  grpc::ServerContextBase& incoming;
  std::string method;
  std::string key;
  grpc_retry retry = grpc_retry::if_not_executed;
};

/// The rules that all kinds of calls share. A call makes one attempt at a time, and each step
/// starts the next one as its last action, so the fields need no lock. The object may be destroyed
/// as soon as finish() is called.
class routed_call {
 public:
  virtual ~routed_call() = default;

  /// Makes the first attempt.
  void begin() {
    const std::string& self = target_.pool.members().name();
    if (hops_ > 0 && count_hops(target_.incoming, target_.method, target_.key, self) == 0)
      return fail({wrong_recipient, "a call for another member reached member " + self});
    attempt();
  }

 protected:
  routed_call(call_target target, call_kind kind) : target_(std::move(target)), kind_(kind) {}

  /// Looks up the key, and sends the call to its owner. If the key has moved to this member, the
  /// call goes through this member's own port, since the method has returned by now.
  virtual void attempt() {
    if (target_.key.empty()) return fail({grpc::INVALID_ARGUMENT, "the routing key is empty"});
    forward_to(target_.pool.owner_of(target_.key));
  }

  /// Calls check_signature() with the types of the call's messages.
  virtual grpc::Status check_method(call_kind kind) const = 0;
  /// Starts the outgoing call, which must end in on_forwarded().
  virtual void send(const outgoing_call& call) = 0;
  /// Responds to the client.
  virtual void finish(const grpc::Status& status) = 0;

  const call_target& target() const noexcept { return target_; }
  std::size_t hops() const noexcept { return hops_; }
  bool is_from_member() const {
    return has_proven_marker(target_.pool.members(), target_.incoming, target_.method, target_.key);
  }
  grpc::ClientContext& outgoing_context() const noexcept { return *outgoing_->context; }

  /// How long the call may still wait for an owner.
  std::chrono::milliseconds time_left() const {
    return std::chrono::ceil<std::chrono::milliseconds>(
        std::min(routing_deadline_ - std::chrono::steady_clock::now(),
                 target_.incoming.deadline() - std::chrono::system_clock::now()));
  }

  void forward_to(const std::string& member) {
    if (const grpc::Status checked = check_method(kind_); !checked.ok()) return fail(checked);
    // This is not UNAVAILABLE, which each of the earlier hops would retry.
    if (target_.incoming.client_metadata().count(grpc_forwarded_header) >= max_total_hops)
      return fail(
          {grpc::RESOURCE_EXHAUSTED, "the call was forwarded too many times; the limit is " +
                                         std::to_string(max_total_hops)});
    // A stream of responses may never end, so it can't stay with a former owner.
    const channel_pool::route route = target_.pool.begin_call(
        member, target_.incoming, kind_.streams_responses ? target_.key : std::string_view());
    if (!route.call) {
      const std::string_view unreachable = route.is_unreachable ? member : std::string_view();
      if (route.is_permanent) return fail({grpc::UNAVAILABLE, route.error_message}, unreachable);
      return route.is_connecting ? attempt_later(route.error_message)
                                 : retry(route.error_message, unreachable);
    }
    outgoing_ = route.call;
    copy_metadata(target_.incoming.client_metadata(),
                  std::bind_front(&grpc::ClientContext::AddMetadata, &outgoing_context()));
    outgoing_context().AddMetadata(
        grpc_forwarded_header,
        marker_of(target_.method, target_.key, member) +
            detail::forwarding_proof(target_.pool.members(), member, target_.method, target_.key));
    send(*route.call);
  }

  void on_forwarded(const grpc::Status& status) {
    target_.pool.end_call(outgoing_);
    const auto& trailers = outgoing_context().GetServerTrailingMetadata();
    const grpc::StatusCode code = status.error_code();
    const bool was_served = trailers.contains(served_trailer);
    if (!was_served && trailers.contains(grpc_not_executed_trailer)) return on_not_executed(status);
    // These are the codes with which gRPC reports a broken connection or a canceled call.
    if (!was_served &&
        (code == grpc::UNAVAILABLE || code == grpc::CANCELLED || code == grpc::UNKNOWN))
      return on_interrupted(status);
    was_served || status.ok() ? on_response() : report(call_outcome::failed);
    if (is_unary()) copy_initial_metadata();
    copy_metadata(trailers, [this](const std::string& name, const std::string& value) {
      if (name != served_trailer || hops_ > 0) target_.incoming.AddTrailingMetadata(name, value);
    });
    if (was_served || code != grpc::UNIMPLEMENTED) return finish(status);
    finish({code, "member " + outgoing_->member + " does not implement the method \"" +
                      target_.method + "\"; expected a name of the form /package.Service/Method"});
  }

  void copy_initial_metadata() {
    copy_metadata(outgoing_context().GetServerInitialMetadata(),
                  std::bind_front(&grpc::ServerContextBase::AddInitialMetadata, &target_.incoming));
  }

  /// Records that the member of the latest attempt has served the call.
  void on_response() {
    if (is_reported_) return;
    target_.pool.on_response(*outgoing_);
    report_served_by(outgoing_->member);
  }

  void report_served_by(const std::string& member) {
    if (was_retried_) return report(call_outcome::retried, member);
    const bool is_local = member == target_.pool.members().name();
    report(is_local ? call_outcome::local : call_outcome::forwarded, member);
  }

  /// Ends an attempt that this run of a member may have executed, but whose result is lost.
  void on_no_response(const std::string& member, std::uint64_t epoch, const std::string& reason) {
    // We count members instead of attempts. A sidecar proxy accepts calls for a dead member, so
    // many attempts can fail before the key has moved.
    unresponsive_.emplace(member, epoch);
    if (target_.retry == grpc_retry::if_no_response && unresponsive_.size() < 2)
      return retry(reason);
    fail({grpc::UNAVAILABLE, reason});
  }

  /// Ends a failed attempt that may be repeated.
  void retry(const std::string& reason, std::string_view unreachable_member = {}) {
    was_retried_ = true;
    attempt_later(reason, unreachable_member);
  }

  /// Responds with an error of the router.
  void fail(const grpc::Status& status, std::string_view unreachable_member = {}) {
    report(call_outcome::failed, unreachable_member, status.error_message());
    if (unresponsive_.empty()) target_.incoming.AddTrailingMetadata(grpc_not_executed_trailer, "1");
    finish(status);
  }

 private:
  /// The router uses this code for no other error.
  static constexpr grpc::StatusCode wrong_recipient = grpc::FAILED_PRECONDITION;

  bool is_unary() const noexcept { return kind_ == call_kind{}; }

  /// Ends an attempt that the recipient's router has rejected.
  void on_not_executed(const grpc::Status& status) {
    if (status.error_code() == wrong_recipient) {
      const std::string reason = "wrong service address for member " + outgoing_->member + " at " +
                                 outgoing_->address + ": " + status.error_message();
      return fail({wrong_recipient, reason}, outgoing_->member);
    }
    if (status.error_code() == grpc::UNAVAILABLE && is_unary())
      return retry(status.error_message());
    fail(status);
  }

  /// Ends an attempt that was canceled, or that the network or a proxy has failed.
  void on_interrupted(const grpc::Status& status) {
    const char* const cancel_reason = outgoing_->cancel_reason;
    const std::string reason = "the call to member " + outgoing_->member + " was interrupted: " +
                               (cancel_reason != nullptr ? cancel_reason : status.error_message());
    if (status.error_code() != grpc::UNAVAILABLE || !target_.pool.on_interruption(*outgoing_))
      return on_no_response(outgoing_->member, outgoing_->epoch, reason);
    unresponsive_.emplace(outgoing_->member, outgoing_->epoch);
    fail({grpc::UNAVAILABLE, reason}, outgoing_->member);
  }

  /// Makes another attempt after a delay, or fails the call if there is no time left. Only the
  /// member that the client has called retries, or else the attempts would multiply.
  void attempt_later(const std::string& reason, std::string_view unreachable_member = {}) {
    constexpr std::chrono::milliseconds max_delay{50};
    const auto delay = std::exchange(next_delay_, std::min(2 * next_delay_, max_delay));
    if (is_from_member() || time_left() <= delay || target_.incoming.IsCancelled())
      return fail({grpc::UNAVAILABLE, reason}, unreachable_member);
    run_after(delay, [this] { attempt(); });
  }

  /// A call is counted once, by the member that the client has called.
  void report(call_outcome outcome, std::string_view peer = {}, std::string_view error = {}) {
    if (!std::exchange(is_reported_, true) && hops_ == 0)
      monitor(target_.pool.members()).report_call(outcome, peer, error);
  }

  const call_target target_;
  const call_kind kind_;
  const std::size_t hops_ = count_hops(target_.incoming, target_.method, target_.key);
  const std::chrono::steady_clock::time_point routing_deadline_ =
      std::chrono::steady_clock::now() + target_.pool.options().routing_timeout;
  std::chrono::milliseconds next_delay_{1};
  bool was_retried_ = false;
  bool is_reported_ = false;
  std::shared_ptr<outgoing_call> outgoing_;  ///< The latest attempt.
  /// The name and the epoch of each member that may have executed the call without responding.
  std::set<std::pair<std::string, std::uint64_t>> unresponsive_;
};

/// Creates a reactor, which deletes itself, and makes its first attempt.
template <class Reactor, class... Arguments>
Reactor* start(Arguments&&... arguments) {
  auto* const reactor = new Reactor(std::forward<Arguments>(arguments)...);
  reactor->begin();
  return reactor;
}

template <class Request, class Response>
class unary_call : public routed_call {
 public:
  unary_call(call_target target, const Request* request, Response* response)
      : routed_call(std::move(target), {}), request_(request), response_(response) {}

 protected:
  void clear_response() { *response_ = Response(); }

 private:
  grpc::Status check_method(call_kind kind) const final {
    return check_signature<Request, Response>(target().method, kind);
  }

  void send(const outgoing_call& call) final {
    grpc::TemplatedGenericStub<Request, Response>(call.channel)
        .UnaryCall(call.context.get(), target().method, {}, request_, response_,
                   [this](const grpc::Status& status) {
                     // A call can fail after its response has arrived. The next attempt may run a
                     // handler on this member, which expects an empty response.
                     if (!status.ok()) clear_response();
                     on_forwarded(status);
                   });
  }

  const Request* const request_;
  Response* const response_;
};

/// A unary call of the synchronous API.
template <class Request, class Response>
class blocking_call : public unary_call<Request, Response> {
 public:
  using unary_call<Request, Response>::unary_call;

  grpc::Status run() {
    auto status = status_.get_future();
    this->begin();
    return status.get();
  }

 protected:
  void finish(const grpc::Status& status) final {
    std::promise(std::move(status_))
        .set_value(status);  // This object may be gone before it returns.
  }

 private:
  std::promise<grpc::Status> status_;
};

/// A unary call of the callback API.
template <class Request, class Response>
class unary_reactor : public unary_call<Request, Response>, public grpc::ServerUnaryReactor {
 public:
  using unary_call<Request, Response>::unary_call;

 protected:
  void finish(const grpc::Status& status) final { Finish(status); }

 private:
  void OnDone() final { delete this; }
};

/// Relays a stream of the callback API. `Reactor` is gRPC's server reactor for the kind of stream.
///
/// Each direction reads its next message only after it has written the previous one, so flow
/// control reaches from end to end, and the relay holds one message for each direction.
template <class Request, class Response, class Reactor>
class stream_relay : public routed_call, public Reactor {
 public:
  /// Pass the call's only request or response, if its kind has one.
  stream_relay(call_target target, const Request* only_request, Response* only_response)
      : routed_call(std::move(target), {streams_requests, streams_responses}),
        only_request_(only_request),
        only_response_(only_response) {}

 private:
  static constexpr bool streams_requests =
      !std::is_same_v<Reactor, grpc::ServerWriteReactor<Response>>;
  static constexpr bool streams_responses =
      !std::is_same_v<Reactor, grpc::ServerReadReactor<Request>>;

  /// The outgoing call. On the wire, every kind of call is a bidirectional stream.
  struct upstream final : grpc::ClientBidiReactor<Request, Response> {
    explicit upstream(stream_relay& parent) : relay(parent) {}

    void OnReadInitialMetadataDone(bool ok) override {
      if (ok) {
        relay.copy_initial_metadata();
        relay.StartSendInitialMetadata();
      }
      this->StartRead(streams_responses ? &relay.response_ : relay.only_response_);
    }
    void OnReadDone(bool ok) override {
      if constexpr (streams_responses) {
        if (ok) {
          relay.on_response();  // A subscription normally ends with a cancellation.
          return relay.StartWrite(&relay.response_);
        }
      }
      relay.close_upstream();
    }
    void OnWriteDone([[maybe_unused]] bool ok) override {
      if constexpr (streams_requests) {
        if (ok) relay.StartRead(&relay.request_);
      }
    }
    void OnDone(const grpc::Status& status) override { relay.on_forwarded(status); }

    stream_relay& relay;
  };

  grpc::Status check_method(call_kind kind) const final {
    return check_signature<Request, Response>(target().method, kind);
  }

  void send(const outgoing_call& call) final {
    grpc::TemplatedGenericStub<Request, Response>(call.channel)
        .PrepareBidiStreamingCall(call.context.get(), target().method, {}, &upstream_);
    upstream_.AddHold();  // Lets the client's side start operations until close_upstream().
    if constexpr (streams_requests) {
      this->StartRead(&request_);
    } else {
      upstream_.StartWriteLast(only_request_, {});
    }
    upstream_.StartCall();
  }

  // The next two functions override those of `Reactor` only if its kind has them, so they can't be
  // marked `override`.

  void OnReadDone(bool ok) {
    // If the client has canceled, the owner must not take its requests for complete.
    if (!ok && target().incoming.IsCancelled()) return;
    const std::lock_guard lock(mutex_);
    if (is_upstream_open_) ok ? upstream_.StartWrite(&request_) : upstream_.StartWritesDone();
  }

  void OnWriteDone(bool ok) {
    if (ok) return upstream_.StartRead(&response_);
    outgoing_context().TryCancel();
    close_upstream();
  }

  void close_upstream() {
    std::unique_lock lock(mutex_);
    is_upstream_open_ = false;
    lock.unlock();
    upstream_.RemoveHold();
  }

  void finish(const grpc::Status& status) final { this->Finish(status); }
  void OnDone() final { delete this; }

  const Request* const only_request_;
  Response* const only_response_;
  Request request_;
  Response response_;
  upstream upstream_{*this};
  std::mutex mutex_;
  bool is_upstream_open_ = true;  ///< Guarded by `mutex_`.
};

}  // namespace lifering::grpc_detail
