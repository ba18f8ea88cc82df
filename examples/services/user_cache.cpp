// Serves user profiles from a cache that all members share. guide/cache.md explains it.
#include <chrono>
#include <csignal>
#include <iostream>
#include <lifering/cache.hpp>
#include <string>

#include "environment.hpp"
#include "http_server.hpp"
// This header comes after Boost.Asio, so that it uses Boost's Asio and not the standalone one.
#include <lifering/asio.hpp>
#include <lifering/cache/asio.hpp>

using namespace std::chrono_literals;

int main() try {
  static lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.start();

  // Replace this with your database query. It is called only on a cluster-wide cache miss.
  const auto query_user = [&](const std::string& id) -> lifering::loaded {
    if (id == "nobody") return {std::nullopt, 5min};  // "Not found" is cached too.
    return "the profile of " + id + ", loaded by " + cluster.name();
  };
  lifering::cache_node caches(cluster);  // Provides the memory and port for all caches.
  lifering::cache users(caches, "users", query_user, {.expiry = 1h});

  const auto get_user = [&](web::request& request) -> web::awaitable<web::response> {
    const auto user = co_await lifering::async_get(users, request.values[0], web::use_awaitable);
    if (user.error() == lifering::errc::not_found)
      co_return web::text_response("no such user", web::status::not_found);
    co_return web::text_response(user.or_throw());
  };
  // Call remove() after the row has changed.
  const auto remove_user = [&](web::request& request) -> web::awaitable<web::response> {
    const auto removed =
        co_await lifering::async_remove(users, request.values[0], web::use_awaitable);
    removed.or_throw();
    co_return web::text_response("removed from the cache");
  };
  const web::server http(cluster.self().service,
                         {{web::verb::get, "/users/{name}", get_user},
                          {web::verb::delete_, "/users/{name}", remove_user}});

  if (const auto serving = cluster.serve_when_joined(); !serving)
    std::cerr << "Not serving: " << serving.message() << '\n';
  return exit_code(cluster.wait_for_termination());
} catch (const std::exception& error) {
  std::cerr << "user_cache: " << error.what() << '\n';
  return 2;
}
