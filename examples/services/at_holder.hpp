// The glue between Boost.Beast and lifering::ownership. It needs no other file of this folder, so
// you can copy it as it is. Every member must publish its HTTP address as `member::service`, and
// each io_context must be run by one thread.
#pragma once

#include <algorithm>
#include <chrono>
#include <list>
#include <string>
#include <utility>  // Boost 1.74 uses std::exchange without including it.
// Boost comes second for that reason, and before <lifering/asio.hpp>, which then uses it.
#include <boost/asio.hpp>
#include <boost/beast/core.hpp>
#include <boost/beast/http.hpp>
#include <lifering/asio.hpp>
#include <lifering/ownership.hpp>

namespace web {

namespace asio = boost::asio;
namespace http = boost::beast::http;
using asio::awaitable, asio::use_awaitable, asio::ip::tcp, std::chrono::steady_clock;
using namespace std::chrono_literals;
using response = http::response<http::string_body>;

// The two ways in which an attempt fails. A handler must not answer with either.
inline constexpr auto not_executed = http::status::misdirected_request;
inline constexpr auto maybe_executed = http::status::bad_gateway;

struct idle_connection {
  std::string address;
  tcp::socket socket;
  steady_clock::time_point since;
};

/// As a service, each io_context has one, which ends with it.
struct kept_connections : asio::execution_context::service {
  explicit kept_connections(asio::execution_context& context) : service(context) {}
  void shutdown() override { newest_first.clear(); }
  static inline asio::execution_context::id id;
  std::list<idle_connection> newest_first;
};

/// Sends the request to IP:PORT or [IPV6]:PORT, and returns the answer or one of the two failures.
awaitable<response> forward(std::string address, const auto& in, steady_clock::time_point limit) {
  boost::beast::tcp_stream stream(co_await asio::this_coro::executor);
  auto& idle = asio::use_service<kept_connections>(stream.get_executor().context()).newest_first;
  // Servers keep an idle connection for longer, even while they end. So no request meets one that
  // is just being closed, which would leave us in doubt whether it was executed.
  while (!idle.empty() && idle.back().since < steady_clock::now() - 1s)
    idle.pop_back();
  if (auto kept = std::ranges::find(idle, address, &idle_connection::address); kept != idle.end()) {
    // If there is anything to read, the server has crashed meanwhile.
    pollfd readable{kept->socket.native_handle(), POLLIN, 0};
    if (::poll(&readable, 1, 0) == 0) stream.socket() = std::move(kept->socket);
    idle.erase(kept);
  }
  http::status failure = not_executed;
  try {
    if (!stream.socket().is_open()) {
      const auto peer = lifering::endpoint::parse(address).value();
      asio::ip::address ip = asio::ip::address_v6(peer.bytes, peer.scope);
      if (peer.is_v4()) ip = asio::ip::make_address_v4(asio::ip::v4_mapped, ip.to_v6());
      stream.expires_after(1s);
      co_await stream.async_connect(tcp::endpoint(ip, peer.port), use_awaitable);
      stream.socket().set_option(tcp::no_delay(true));
    }
    failure = maybe_executed;
    stream.expires_at(limit);
    co_await http::async_write(stream, in, use_awaitable);
    boost::beast::flat_buffer buffer;
    http::response_parser<http::string_body> parser;
    parser.skip(in.method() == http::verb::head);
    co_await http::async_read(stream, buffer, parser, use_awaitable);
    if (parser.keep_alive())
      idle.push_front({address, stream.release_socket(), steady_clock::now()});
    co_return parser.release();
  } catch (const std::exception& error) {
    co_return response(failure, 11, address + " has not answered: " + error.what() + '\n');
  }
}

/// Answers with `co_await handle(tenure)` on the instance that holds the key, and forwards the
/// request if that is another one. For up to 15 s it repeats what has failed, and then answers 503.
/// But it never repeats a POST or PATCH that may have been executed; that gets 502.
awaitable<response> at_holder(lifering::ownership& keys, std::string key, auto& in, auto handle) {
  using enum http::verb;
  const bool is_idempotent =
      in.method() == get || in.method() == head || in.method() == put || in.method() == delete_;
  const auto deadline = steady_clock::now() + 15s;
  const std::size_t hops = in.count("X-Hop");
  in.insert("X-Hop", "1");
  for (;;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - steady_clock::now());
    const auto entered = co_await lifering::async_enter(keys, key, left, use_awaitable);
    const auto& [guard, holder] = entered.value;
    response out;
    if (guard) {
      out = co_await handle(*guard);
      if (!guard->valid()) out = response(maybe_executed, 11, "the key was lost\n");
    } else if (holder && hops < 4) {
      // A frozen holder never answers. If we may try its successor, we give up on it sooner.
      const auto limit = is_idempotent ? std::min(deadline, steady_clock::now() + 3s) : deadline;
      out = co_await forward(holder->service, in, limit);
    } else if (entered.error == lifering::errc::empty_key ||
               entered.error == lifering::errc::message_too_large) {
      out = response(http::status::bad_request, 11, entered.message + '\n');
    } else {
      out = response(not_executed, 11, (holder ? "too many hops" : entered.message) + '\n');
    }
    const bool may_repeat =
        out.result() == not_executed || (out.result() == maybe_executed && is_idempotent);
    // Only the instance that the client has called repeats, so that attempts don't multiply.
    if (!may_repeat || hops > 0) co_return out;
    if (left <= 50ms) co_return response(http::status::service_unavailable, 11, out.body());
    asio::steady_timer pause(co_await asio::this_coro::executor, 50ms);
    co_await pause.async_wait(use_awaitable);
  }
}

}  // namespace web
