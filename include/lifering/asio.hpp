// Completion tokens for standalone Asio from 1.18 on, and Boost.Asio from 1.74 on. Include your
// Asio before this header, which otherwise prefers standalone Asio. Link the library of each
// component that you call.
//
//     const auto price = co_await lifering::async_get(prices, item, asio::use_awaitable);
//
// Each `async_` function wraps the callback form of the same name (<lifering/callback.hpp>):
//   - The completion signature is `void(Result)`. An error that the blocking form would throw is
//     returned in the result.
//   - The handler is always posted to its associated executor, on which the operation counts as
//     work. To associate an executor with a plain function, use asio::bind_executor().
//   - From Asio 1.19 and Boost 1.77 on, the handler's cancellation slot calls
//     pending_call::cancel().
//   - The object must live until the operation has begun, which with use_awaitable is when you
//     await it. The other arguments are copied.
#pragma once

#include <utility>  // Boost 1.74 needs it, and doesn't include it.

#if defined(BOOST_ASIO_DECL) || !__has_include(<asio/post.hpp>)
#include <boost/asio/associated_allocator.hpp>
#include <boost/asio/associated_executor.hpp>
#include <boost/asio/async_result.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/version.hpp>
#if BOOST_ASIO_VERSION >= 101900
#include <boost/asio/associated_cancellation_slot.hpp>
#define LIFERING_ASIO_HAS_CANCELLATION
#endif
#define LIFERING_ASIO ::boost::asio
#define LIFERING_ASIO_KIND on_boost_asio
#else
#include <asio/associated_allocator.hpp>
#include <asio/associated_executor.hpp>
#include <asio/async_result.hpp>
#include <asio/executor_work_guard.hpp>
#include <asio/post.hpp>
#include <asio/version.hpp>
#if ASIO_VERSION >= 101900
#include <asio/associated_cancellation_slot.hpp>
#define LIFERING_ASIO_HAS_CANCELLATION
#endif
#define LIFERING_ASIO ::asio
#define LIFERING_ASIO_KIND on_standalone_asio
#endif

#include <chrono>
#include <cstddef>
#include <lifering/cache.hpp>
#include <lifering/callback.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/ownership.hpp>
#include <lifering/tenants.hpp>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <type_traits>
#include <vector>

namespace lifering {

// The two kinds of Asio get different symbols, so that one program can use both.
inline namespace LIFERING_ASIO_KIND {

namespace token_detail {

/// A completion handler together with its argument, ready to be posted.
template <class Handler, class Result>
struct posted_handler {
  using allocator_type = LIFERING_ASIO::associated_allocator_t<Handler>;
  allocator_type get_allocator() const noexcept {
    return LIFERING_ASIO::get_associated_allocator(handler);
  }

  void operator()() {
#if defined(LIFERING_ASIO_HAS_CANCELLATION)
    LIFERING_ASIO::get_associated_cancellation_slot(handler).clear();
#endif
    std::move(handler)(std::move(answer));
  }

  Handler handler;
  Result answer;
};

/// The callback that posts a completion handler to its executor.
template <class Handler, class Result>
struct posting_callback {
  void operator()(Result answer) {
    LIFERING_ASIO::post(work.get_executor(),
                        posted_handler<Handler, Result>{std::move(handler), std::move(answer)});
    work.reset();
  }

  LIFERING_ASIO::executor_work_guard<LIFERING_ASIO::associated_executor_t<Handler>> work;
  Handler handler;
};

/// What asio::async_initiate() calls with the completion handler.
template <class Result>
struct initiation {
  template <class Handler, class Begin>
  void operator()(Handler handler, Begin begin) const {
    // Fill the cancellation slot before starting the operation. Once the operation has started,
    // another thread may already be running the handler.
    std::shared_ptr<pending_call> to_cancel;
#if defined(LIFERING_ASIO_HAS_CANCELLATION)
    if (auto slot = LIFERING_ASIO::get_associated_cancellation_slot(handler); slot.is_connected()) {
      to_cancel = std::make_shared<pending_call>();
      slot.assign([to_cancel](LIFERING_ASIO::cancellation_type) { to_cancel->cancel(); });
    }
#endif
    posting_callback<Handler, Result> done{
        LIFERING_ASIO::make_work_guard(LIFERING_ASIO::get_associated_executor(handler)),
        std::move(handler)};
    pending_call call = begin_without_throwing(begin, done);
    if (to_cancel) *to_cancel = std::move(call);
  }

  /// Starts the operation, and passes an exception to `done` as an error. An awaiting coroutine is
  /// already suspended, and could not catch it.
  template <class Begin, class Callback>
  static pending_call begin_without_throwing(Begin& begin, Callback& done) {
#if defined(__cpp_exceptions)
    if constexpr (std::is_base_of_v<result<>, Result>) {
      try {
        return begin(std::move(done));
      } catch (const std::system_error& thrown) {
        Result failure;
        failure.error = thrown.code();
        failure.message = thrown.what();
        done(std::move(failure));
        return {};
      }
    }
#endif
    return begin(std::move(done));
  }
};

}  // namespace token_detail

/// Adapts any callback form to a completion token. `begin` gets the callback as an rvalue
/// reference, passes it on, and returns the `pending_call`:
///
///     co_await lifering::async_call<lifering::result<>>(
///         [&](auto&& done) { return routing.pin("acme", "app-7", std::move(done)); }, token);
template <class Result, class Begin, class Token>
auto async_call(Begin begin, Token&& token) {
  return LIFERING_ASIO::async_initiate<Token, void(Result)>(token_detail::initiation<Result>{},
                                                            token, std::move(begin));
}

/// Asynchronous ownership::enter(). Completes with `result<entry>`.
template <class Token>
auto async_enter(ownership& keys, std::string key, std::chrono::milliseconds timeout,
                 Token&& token) {
  return async_call<result<entry>>(
      [&keys, key = std::move(key), timeout](auto&& done) {
        return keys.enter(key, timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <class Token>
auto async_enter(ownership& keys, std::string key, Token&& token) {
  return async_enter(keys, std::move(key), ownership::default_wait, std::forward<Token>(token));
}

/// Asynchronous tenants::change(). Completes with `result<std::string>`.
template <class Token>
auto async_change(tenants& all, std::string key, std::string request, request_options options,
                  Token&& token) {
  return async_call<result<std::string>>(
      [&all, key = std::move(key), request = std::move(request), options = std::move(options)](
          auto&& done) { return all.change(key, request, options, std::move(done)); },
      std::forward<Token>(token));
}
template <class Token>
auto async_change(tenants& all, std::string key, std::string request, Token&& token) {
  return async_change(all, std::move(key), std::move(request), {}, std::forward<Token>(token));
}

/// Asynchronous tenants::read(). Completes with `result<std::string>`.
template <class Token>
auto async_read(tenants& all, std::string key, std::string request, request_options options,
                Token&& token) {
  return async_call<result<std::string>>(
      [&all, key = std::move(key), request = std::move(request), options = std::move(options)](
          auto&& done) { return all.read(key, request, options, std::move(done)); },
      std::forward<Token>(token));
}
template <class Token>
auto async_read(tenants& all, std::string key, std::string request, Token&& token) {
  return async_read(all, std::move(key), std::move(request), {}, std::forward<Token>(token));
}

/// Asynchronous tenants::erase(). Completes with `result<>`.
template <class Token>
auto async_erase(tenants& all, std::string key, request_options options, Token&& token) {
  return async_call<result<>>([&all, key = std::move(key), options = std::move(options)](
                                  auto&& done) { return all.erase(key, options, std::move(done)); },
                              std::forward<Token>(token));
}
template <class Token>
auto async_erase(tenants& all, std::string key, Token&& token) {
  return async_erase(all, std::move(key), {}, std::forward<Token>(token));
}

/// Asynchronous cache::get(). Completes with `result<std::string>`.
template <class Token>
auto async_get(cache& from, std::string key, std::optional<std::chrono::milliseconds> timeout,
               Token&& token) {
  return async_call<result<std::string>>(
      [&from, key = std::move(key), timeout](auto&& done) {
        return from.get(key, timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <class Token>
auto async_get(cache& from, std::string key, Token&& token) {
  return async_get(from, std::move(key), std::nullopt, std::forward<Token>(token));
}

/// Asynchronous cache::get_many(). Completes with `cache::results`.
template <class Token>
auto async_get_many(cache& from, std::vector<std::string> keys,
                    std::optional<std::chrono::milliseconds> timeout, Token&& token) {
  return async_call<cache::results>(
      [&from, keys = std::move(keys), timeout](auto&& done) mutable {
        return from.get_many(std::move(keys), timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <class Token>
auto async_get_many(cache& from, std::vector<std::string> keys, Token&& token) {
  return async_get_many(from, std::move(keys), std::nullopt, std::forward<Token>(token));
}

/// Asynchronous cache::set(). Completes with `result<>`.
template <class Token>
auto async_set(cache& in, std::string key, loaded value, Token&& token) {
  return async_call<result<>>([&in, key = std::move(key), value = std::move(value)](
                                  auto&& done) { return in.set(key, value, std::move(done)); },
                              std::forward<Token>(token));
}

/// Asynchronous cache::remove(). Completes with `result<>`.
template <class Token>
auto async_remove(cache& from, std::string key, Token&& token) {
  return async_call<result<>>(
      [&from, key = std::move(key)](auto&& done) { return from.remove(key, std::move(done)); },
      std::forward<Token>(token));
}

/// Asynchronous cache::clear(). Completes with `result<>`.
template <class Token>
auto async_clear(cache& all, Token&& token) {
  return async_call<result<>>([&all](auto&& done) { return all.clear(std::move(done)); },
                              std::forward<Token>(token));
}

/// Asynchronous cluster::join(). Completes with `result<std::size_t>`.
template <class Token>
auto async_join(cluster& member, std::vector<std::string> seeds, std::chrono::milliseconds timeout,
                Token&& token) {
  return async_call<result<std::size_t>>(
      [&member, seeds = std::move(seeds), timeout](auto&& done) mutable {
        return member.join(std::move(seeds), timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <class Token>
auto async_join(cluster& member, std::vector<std::string> seeds, Token&& token) {
  return async_join(member, std::move(seeds), default_timeout, std::forward<Token>(token));
}

/// Asynchronous cluster::serve_when_joined(). Completes with `result<>`.
template <class Token>
auto async_serve_when_joined(cluster& member, Token&& token) {
  return async_call<result<>>(
      [&member](auto&& done) { return member.serve_when_joined(std::move(done)); },
      std::forward<Token>(token));
}

/// Asynchronous cluster::wait_for_termination(). Completes with `result<>`.
template <class Token>
auto async_wait_for_termination(cluster& member, Token&& token) {
  return async_call<result<>>(
      [&member](auto&& done) { return member.wait_for_termination(std::move(done)); },
      std::forward<Token>(token));
}

/// Asynchronous cluster::leave(). Completes with `result<leave_report>`.
template <class Token>
auto async_leave(cluster& member, std::chrono::milliseconds timeout, Token&& token) {
  return async_call<result<leave_report>>(
      [&member, timeout](auto&& done) { return member.leave(timeout, std::move(done)); },
      std::forward<Token>(token));
}
template <class Token>
auto async_leave(cluster& member, Token&& token) {
  return async_leave(member, default_leave_timeout, std::forward<Token>(token));
}

/// Asynchronous cluster::await_agreement(). Completes with `result<member_names>`.
template <class Token>
auto async_await_agreement(cluster& member, std::chrono::milliseconds timeout, Token&& token) {
  return async_call<result<member_names>>(
      [&member, timeout](auto&& done) { return member.await_agreement(timeout, std::move(done)); },
      std::forward<Token>(token));
}
template <class Token>
auto async_await_agreement(cluster& member, Token&& token) {
  return async_await_agreement(member, default_timeout, std::forward<Token>(token));
}

/// Asynchronous messenger::broadcast(). Completes with `result<>`.
template <class Token>
auto async_broadcast(cluster& member, std::string payload, Token&& token) {
  return async_call<result<>>(
      [&member, payload = std::move(payload)](auto&& done) mutable {
        return messenger(member).broadcast(std::move(payload), std::move(done));
      },
      std::forward<Token>(token));
}

/// Asynchronous messenger::send_reliably(). Completes with `result<>`.
template <class Token>
auto async_send_reliably(cluster& member, std::string to, std::string payload, Token&& token) {
  return async_call<result<>>(
      [&member, to = std::move(to), payload = std::move(payload)](auto&& done) mutable {
        return messenger(member).send_reliably(to, std::move(payload), std::move(done));
      },
      std::forward<Token>(token));
}

/// Asynchronous messenger::query(). Completes with `result<query_result>`.
template <class Token>
auto async_query(cluster& member, question asked, std::chrono::milliseconds timeout,
                 Token&& token) {
  return async_call<result<query_result>>(
      [&member, asked = std::move(asked), timeout](auto&& done) mutable {
        return messenger(member).query(std::move(asked), timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <class Token>
auto async_query(cluster& member, question asked, Token&& token) {
  return async_query(member, std::move(asked), default_timeout, std::forward<Token>(token));
}

}  // namespace LIFERING_ASIO_KIND
}  // namespace lifering

#undef LIFERING_ASIO
#undef LIFERING_ASIO_KIND
