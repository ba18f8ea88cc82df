// Using a cluster with standalone Asio: running it on your io_context, and asynchronous operations.
//
//     asio::io_context context;
//     lifering::cluster cluster(context, options);
//     cluster.start();
//
//     // In a coroutine on that context:
//     const auto joined = co_await lifering::async_join(cluster, seeds, asio::use_awaitable);
//     if (!joined) std::cerr << joined.message << '\n';
//
// Each `async_` function does what the blocking function of the same name does, and takes any
// completion token: a callback, asio::use_future or asio::use_awaitable.
//   - The completion signature is `void(result<T>)`, with the result that the blocking function
//     returns. So neither a future nor a coroutine throws when a seed does not answer.
//   - What the blocking function would throw, the `async_` function throws itself, before the
//     operation begins.
//   - The handler is never called from within the `async_` function. It is posted to its associated
//     executor, or to get_executor(cluster) if it has none.
//   - Cancellation of any type through the handler's slot completes it with errc::canceled, and so
//     does stopping or destroying the cluster. A canceled join or leave goes on in the background.
//   - The token is the last argument. A timeout before it means what it does for the blocking
//     function; see default_timeout.
//   - The cluster must live until the operation has begun. With use_awaitable, that is when you
//     await it.
//
// The library contains its own copy of Asio. A program that includes this header must use the same
// version, which is checked at compile time. Programs with another version, or with Boost.Asio,
// leave this header out and let the cluster run on its own threads.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/associated_allocator.hpp>
#include <asio/associated_cancellation_slot.hpp>
#include <asio/associated_executor.hpp>
#include <asio/async_result.hpp>
#include <asio/detail/thread_context.hpp>
#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/strand.hpp>
#include <asio/version.hpp>
#include <chrono>
#include <cstddef>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/detail/operation.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

// The library's build defines LIFERING_ASIO_VERSION as the version that it was compiled with.
#if !defined(LIFERING_ASIO_VERSION)
#define LIFERING_ASIO_VERSION ASIO_VERSION
#endif
#define LIFERING_TEXT_OF(number) #number
#define LIFERING_TEXT(macro) LIFERING_TEXT_OF(macro)
static_assert(ASIO_VERSION == LIFERING_ASIO_VERSION,
              "lifering was built with Asio " LIFERING_TEXT(LIFERING_ASIO_VERSION)
              ", and this file sees Asio " LIFERING_TEXT(ASIO_VERSION) " (102201 is 1.22.1). With "
              "two versions, don't include <lifering/asio.hpp>.");
#undef LIFERING_TEXT
#undef LIFERING_TEXT_OF

// Internal. The public part follows below.
namespace lifering::cluster_detail {

/// Asio records in thread-local storage which context a thread is running. The library's private
/// copy of Asio reads the records of your copy through these functions.
struct asio_threads {
  asio::detail::thread_info_base* (*contains)(asio::detail::thread_context*) = nullptr;
  asio::detail::thread_info_base* (*top)() = nullptr;
  bool (*runs)(const asio::strand<asio::any_io_executor>&) = nullptr;
};

LIFERING_API async_detail::request<result<std::size_t>> join_request(
    cluster& member, std::vector<std::string> seeds, std::chrono::milliseconds timeout);
LIFERING_API async_detail::request<result<leave_report>> leave_request(
    cluster& member, std::chrono::milliseconds timeout);
LIFERING_API async_detail::request<result<member_names>> agreed_request(
    cluster& member, std::chrono::milliseconds timeout);
LIFERING_API async_detail::request<result<>> reliable_request(cluster& member, std::string to,
                                                              std::string payload);
LIFERING_API async_detail::request<result<query_result>> query_request(
    const cluster& member, question asked, std::chrono::milliseconds timeout);

}  // namespace lifering::cluster_detail

namespace lifering {
class ownership;
struct entry;
}  // namespace lifering

namespace lifering::ownership_detail {

LIFERING_API async_detail::request<result<entry>> enter_request(
    ownership& keys, std::string key, std::optional<std::chrono::milliseconds> timeout);
LIFERING_API const cluster& cluster_of(const ownership& keys) noexcept;

}  // namespace lifering::ownership_detail

namespace lifering::async_detail {

/// A completion handler together with its argument, ready to be posted.
template <class Handler, class Argument>
struct posted_completion {
  using allocator_type = asio::associated_allocator_t<Handler>;
  allocator_type get_allocator() const noexcept { return asio::get_associated_allocator(handler); }

  void operator()() {
    asio::get_associated_cancellation_slot(handler).clear();
    std::move(handler)(std::move(argument));
  }

  Handler handler;
  Argument argument;
};

/// Posts an Asio completion handler when the operation ends.
template <class Handler, class Result>
class handler_completion final : public completion<Result> {
 public:
  handler_completion(Handler handler, const asio::any_io_executor& fallback)
      : handler_(std::move(handler)), work_(asio::make_work_guard(handler_, fallback)) {}

  void complete(Result ended) override {
    asio::post(work_.get_executor(),
               posted_completion<Handler, Result>{std::move(handler_), std::move(ended)});
    work_.reset();
  }

  void on_cancel(std::function<void()> cancel) override {
    auto slot = asio::get_associated_cancellation_slot(handler_);
    if (slot.is_connected()) {
      slot.assign([cancel = std::move(cancel)](asio::cancellation_type) { cancel(); });
    }
  }

 private:
  Handler handler_;
  asio::executor_work_guard<asio::associated_executor_t<Handler, asio::any_io_executor>> work_;
};

/// The initiation object that asio::async_initiate() calls with the completion handler.
template <class Result>
struct initiation {
  using executor_type = asio::any_io_executor;
  executor_type get_executor() const noexcept { return fallback; }

  template <class Handler>
  void operator()(Handler handler, const request<Result>& begin) const {
    begin(std::make_shared<handler_completion<Handler, Result>>(std::move(handler), fallback));
  }

  executor_type fallback;
};

}  // namespace lifering::async_detail

namespace lifering {

/// The first argument of the constructor of `cluster`. An asio::io_context, an asio::thread_pool or
/// any Asio executor converts to it, so you need not name this type.
///
/// The protocol runs on one strand of the executor and the listeners on another, so several threads
/// may run it. Ring builds that might take a millisecond run on "lifering-ring", a thread that all
/// members on one execution context share.
class executor {
 public:
  /// From any Asio executor.
  template <class Executor>
  requires std::is_convertible_v<Executor, asio::any_io_executor> executor(Executor given)
      : inner_(std::move(given)) {}

  /// From an execution context, such as asio::io_context, which must outlive the cluster.
  template <class Context>
  requires std::is_base_of_v<asio::execution_context, Context> executor(Context& context)
      : executor(context.get_executor()) {}

 private:
  friend class cluster;
  using thread_stack =
      asio::detail::call_stack<asio::detail::thread_context, asio::detail::thread_info_base>;

  asio::any_io_executor inner_;
  cluster_detail::asio_threads threads_{
      &thread_stack::contains, &thread_stack::top,
      [](const asio::strand<asio::any_io_executor>& on) { return on.running_in_this_thread(); }};
};

/// The executor on which the member calls its listeners, and by default its completion handlers. If
/// the member has threads of its own, don't use the executor after the member is destroyed.
LIFERING_API asio::any_io_executor get_executor(const cluster& member) noexcept;

namespace async_detail {

/// The body of every `async_` function. The completion signature is `void(Result)`.
template <class Result, class Token>
auto initiate(const cluster& member, request<Result> begin, Token&& token) {
  return asio::async_initiate<Token, void(Result)>(initiation<Result>{get_executor(member)}, token,
                                                   std::move(begin));
}

}  // namespace async_detail

/// Asynchronous cluster::join(). Completes with `result<std::size_t>`.
template <class Token>
auto async_join(cluster& member, std::vector<std::string> seeds, std::chrono::milliseconds timeout,
                Token&& token) {
  return async_detail::initiate(member,
                                cluster_detail::join_request(member, std::move(seeds), timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_join(cluster& member, std::vector<std::string> seeds, Token&& token) {
  return async_join(member, std::move(seeds), default_timeout, std::forward<Token>(token));
}

/// Asynchronous cluster::leave(). Completes with `result<leave_report>`.
template <class Token>
auto async_leave(cluster& member, std::chrono::milliseconds timeout, Token&& token) {
  return async_detail::initiate(member, cluster_detail::leave_request(member, timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_leave(cluster& member, Token&& token) {
  return async_leave(member, default_leave_timeout, std::forward<Token>(token));
}

/// Asynchronous cluster::agreed(). Completes with `result<member_names>`.
template <class Token>
auto async_agreed(cluster& member, std::chrono::milliseconds timeout, Token&& token) {
  return async_detail::initiate(member, cluster_detail::agreed_request(member, timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_agreed(cluster& member, Token&& token) {
  return async_agreed(member, default_timeout, std::forward<Token>(token));
}

/// Asynchronous messenger::send_reliably(). Completes with `result<>`.
template <class Token>
auto async_send_reliably(cluster& member, std::string to, std::string payload, Token&& token) {
  return async_detail::initiate(
      member, cluster_detail::reliable_request(member, std::move(to), std::move(payload)),
      std::forward<Token>(token));
}

/// Asynchronous messenger::query(). Completes with `result<query_result>`.
template <class Token>
auto async_query(cluster& member, question asked, std::chrono::milliseconds timeout,
                 Token&& token) {
  return async_detail::initiate(member,
                                cluster_detail::query_request(member, std::move(asked), timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_query(cluster& member, question asked, Token&& token) {
  return async_query(member, std::move(asked), default_timeout, std::forward<Token>(token));
}

/// Asynchronous ownership::enter(), of <lifering/ownership.hpp>. Completes with `result<entry>`.
template <class Token>
auto async_enter(ownership& keys, std::string key, std::optional<std::chrono::milliseconds> timeout,
                 Token&& token) {
  return async_detail::initiate(ownership_detail::cluster_of(keys),
                                ownership_detail::enter_request(keys, std::move(key), timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_enter(ownership& keys, std::string key, Token&& token) {
  return async_enter(keys, std::move(key), std::nullopt, std::forward<Token>(token));
}

}  // namespace lifering

// The cache. To use these, also include <lifering/cache.hpp>,
// and link lifering::cache. Their operations can't be canceled, and end with errc::stopped when
// the cache or the node is destroyed. Without a timeout they have the blocking function's default.

namespace lifering {
class cache;
struct loaded;
}  // namespace lifering

namespace lifering::cache_detail {

LIFERING_API async_detail::request<result<std::string>> get_request(
    cache& from, std::string_view key, std::optional<std::chrono::milliseconds> timeout);
LIFERING_API async_detail::request<std::vector<result<std::string>>> get_many_request(
    cache& from, std::vector<std::string> keys, std::optional<std::chrono::milliseconds> timeout);
/// Without a value, it removes the key.
LIFERING_API async_detail::request<result<>> change_request(cache& in, std::string_view key,
                                                            const loaded* value);
LIFERING_API const cluster& cluster_of(const cache& any) noexcept;

}  // namespace lifering::cache_detail

namespace lifering {

/// Asynchronous cache::get(). Completes with `result<std::string>`.
template <class Token>
auto async_get(cache& from, std::string_view key, std::optional<std::chrono::milliseconds> timeout,
               Token&& token) {
  return async_detail::initiate(cache_detail::cluster_of(from),
                                cache_detail::get_request(from, key, timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_get(cache& from, std::string_view key, Token&& token) {
  return async_get(from, key, std::nullopt, std::forward<Token>(token));
}

/// Asynchronous cache::get_many(). Completes with `cache::results`.
template <class Token>
auto async_get_many(cache& from, std::vector<std::string> keys,
                    std::optional<std::chrono::milliseconds> timeout, Token&& token) {
  return async_detail::initiate(cache_detail::cluster_of(from),
                                cache_detail::get_many_request(from, std::move(keys), timeout),
                                std::forward<Token>(token));
}
template <class Token>
auto async_get_many(cache& from, std::vector<std::string> keys, Token&& token) {
  return async_get_many(from, std::move(keys), std::nullopt, std::forward<Token>(token));
}

/// Asynchronous cache::set(). Completes with `result<>`.
template <class Token>
auto async_set(cache& in, std::string_view key, const loaded& value, Token&& token) {
  return async_detail::initiate(cache_detail::cluster_of(in),
                                cache_detail::change_request(in, key, &value),
                                std::forward<Token>(token));
}

/// Asynchronous cache::remove(). Completes with `result<>`.
template <class Token>
auto async_remove(cache& from, std::string_view key, Token&& token) {
  return async_detail::initiate(cache_detail::cluster_of(from),
                                cache_detail::change_request(from, key, nullptr),
                                std::forward<Token>(token));
}

}  // namespace lifering
