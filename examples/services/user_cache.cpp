#include <chrono>
#include <iostream>
#include <lifering/cache.hpp>
#include <string>

#include "http_server.hpp"
#include "service.hpp"

using namespace std::chrono_literals;

int main() try {
  const stop_signals signals;
  lifering::cluster cluster(options_from_environment());
  cluster.start();

  // Put your database's query here. It is called only for keys that no instance has.
  const auto query_user = [&](const std::string& id) -> lifering::loaded {
    if (id == "nobody") return {std::nullopt, 5min};  // "Not found" is cached too.
    return "the profile of " + id + ", loaded by " + cluster.name();
  };
  lifering::cache_node caches(cluster);  // The memory and the port, for any number of caches.
  lifering::cache users(caches, "users", query_user, {.expiry = 1h});

  http_server http;
  http.Get(R"(/users/(\w{1,64}))", [&](const auto& in, auto& out) {
    const auto user = users.get(in.matches.str(1));
    if (user.error == lifering::errc::not_found) return reply(out, "no such user", 404);
    reply(out, user.or_throw());
  });
  http.Delete(R"(/users/(\w{1,64}))", [&](const auto& in, auto& out) {
    users.remove(in.matches.str(1)).or_throw();  // Call this after the row has changed.
    reply(out, "removed from the cache");
  });
  http.start(cluster.self().service);

  join_seeds(cluster);
  cluster.serve();
  wait_for_stop(signals, cluster);
  return exit_code_of(cluster.leave());  // Hands the entries over to the other instances.
} catch (const std::exception& error) {
  std::cerr << "user_cache: " << error.what() << '\n';
  return 2;
}
