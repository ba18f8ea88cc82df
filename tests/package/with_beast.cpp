// A service on Boost.Beast that awaits lifering's calls, all in one source file.
#include <utility>  // Boost 1.74 needs it, and doesn't include it.

// clang-format off
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <boost/beast/http/empty_body.hpp>
#include <lifering/asio.hpp>
#include <lifering/cache/asio.hpp>
#include <lifering/http.hpp>
// clang-format on

#if defined(ASIO_VERSION)
#error "After Boost.Asio, no header of lifering may include standalone Asio."
#endif

namespace asio = boost::asio;
namespace http = boost::beast::http;

asio::awaitable<bool> handle(lifering::cluster& member) {
  const std::chrono::minutes timeout{1};
  const boost::beast::tcp_stream connection(co_await asio::this_coro::executor);
  http::request<http::empty_body> request(http::verb::get, "/", 11);
  request.set("Owner", member.owner("key").value().name);
#if defined(LIFERING_CACHE)
  lifering::cache_node caches(member);
  lifering::cache echo(caches, "echo", [](const std::string& key) { return key; });
  const auto got = co_await lifering::async_get(echo, "key", timeout, asio::use_awaitable);
  if (*got != "key") co_return false;
#endif
#if defined(LIFERING_HTTP)
  if (!lifering::http_options{}.validate()) co_return false;  // This links our own copy of Beast.
#endif
  const auto left = co_await lifering::async_leave(member, timeout, asio::use_awaitable);
  co_return left&& request["Owner"] == "a";
}

int main() {
  lifering::cluster member({.name = "a", .cluster = "with beast", .bind = "127.0.0.1:0"});
  member.serve();
  asio::io_context context;
  bool is_fine = false;
  asio::co_spawn(context, handle(member),
                 [&](std::exception_ptr, bool handled) { is_fine = handled; });
  context.run();
  return is_fine ? 0 : 1;
}
