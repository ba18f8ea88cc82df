#include <chrono>
#include <iostream>
#include <lifering/cache.hpp>
#include <string>

#include "http_server.hpp"
#include "service.hpp"
// This comes after Boost.Asio, which it then uses.
#include <lifering/asio.hpp>

using namespace std::chrono_literals;

int main() try {
  const stop_signals signals;
  lifering::cluster cluster(options_from_environment());
  member_end end(cluster);
  cluster.start();

  // Put your database's query here. It is called only for keys that no instance has.
  const auto query_user = [&](const std::string& id) -> lifering::loaded {
    if (id == "nobody") return {std::nullopt, 5min};  // "Not found" is cached too.
    return "the profile of " + id + ", loaded by " + cluster.name();
  };
  lifering::cache_node caches(cluster);  // The memory and the port, for any number of caches.
  lifering::cache users(caches, "users", query_user, {.expiry = 1h});

  const auto get_user = [&](web::request& in) -> web::awaitable<web::response> {
    const auto user = co_await lifering::async_get(users, in.values[0], web::use_awaitable);
    if (user.error == lifering::errc::not_found)
      co_return web::text_response("no such user", web::status::not_found);
    co_return web::text_response(user.or_throw());
  };
  // Call remove() after the row has changed.
  const auto remove_user = [&](web::request& in) -> web::awaitable<web::response> {
    (co_await lifering::async_remove(users, in.values[0], web::use_awaitable)).or_throw();
    co_return web::text_response("removed from the cache");
  };
  const web::server http(cluster.self().service,
                         {{web::verb::get, "/users/{name}", get_user},
                          {web::verb::delete_, "/users/{name}", remove_user}});

  wait_for_seeds(cluster);
  cluster.serve();
  signals.wait();
  return end.leave();  // Hands the entries over to the other instances.
} catch (const std::exception& error) {
  std::cerr << "user_cache: " << error.what() << '\n';
  return 2;
}
