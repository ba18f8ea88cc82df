// A service on Boost.Beast that is a member of a cluster, all in one source file.
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <boost/beast/http.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <lifering/ownership.hpp>
#include <lifering/testing.hpp>

#if defined(LIFERING_CACHE)
#include <lifering/cache.hpp>
#endif

#if defined(ASIO_VERSION)
#error "These headers of lifering must not include standalone Asio."
#endif

int main() {
  namespace http = boost::beast::http;
  boost::asio::io_context context;
  const boost::beast::tcp_stream connection(context);
  lifering::cluster member({.name = "a", .cluster = "with beast", .bind = "127.0.0.1:0"});
  member.start();
  http::request<http::empty_body> request(http::verb::get, "/", 11);
  boost::asio::post(context, [&] { request.set("Owner", member.owner("key").value().name); });
  context.run();
#if defined(LIFERING_CACHE)
  lifering::cache_node caches(member);
  lifering::cache echo(caches, "echo", [](const std::string& key) { return key; });
  if (echo.get("key", std::chrono::minutes{1}).value != "key") return 1;
#endif
  return request["Owner"] == "a" ? 0 : 1;
}
