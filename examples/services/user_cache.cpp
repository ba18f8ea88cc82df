// Serves user profiles from a cache that all members share. guide/cache.md explains it.
#include <httplib.h>

#include <chrono>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/http.hpp>
#include <string>

#include "environment.hpp"
#include "local_server.hpp"

using namespace std::chrono_literals;

void reply(httplib::Response& response, int status, const std::string& text) {
  response.status = status;
  response.set_content(text + '\n', "text/plain");
}

int main() try {
  lifering::cluster cluster(lifering::options_from_environment(default_addresses()));

  // Replace this with your database query. It is called only on a cluster-wide cache miss.
  const auto query_user = [&](const std::string& id) -> lifering::loaded {
    if (id == "nobody") return {std::nullopt, 5min};  // "Not found" is cached too.
    return "the profile of " + id + ", loaded by " + cluster.name();
  };
  lifering::cache_node caches(cluster);  // Provides the memory and port for all caches.
  lifering::cache users(caches, "users", query_user, {.expiry = 1h});

  const auto get_user = [&](const httplib::Request& request, httplib::Response& response) {
    const auto user = users.get(request.matches.str(1));
    if (user.error() == lifering::errc::not_found) return reply(response, 404, "no such user");
    if (!user) return reply(response, 503, user.message());
    reply(response, 200, *user);
  };
  // Call remove() after the row has changed.
  const auto remove_user = [&](const httplib::Request& request, httplib::Response& response) {
    const auto removed = users.remove(request.matches.str(1));
    if (!removed) return reply(response, 503, removed.message());
    reply(response, 200, "removed from the cache");
  };
  httplib::Server server;
  const char* const path = R"(/users/(\w{1,64}))";
  server.Get(path, get_user).Delete(path, remove_user);
  local_server local(server);

  // Any member can read any entry, so the router needs no key. It only queues requests for the
  // server's workers, and lets them complete during a shutdown.
  lifering::http_router router(cluster, {.server = local.address(), .workers = local.workers()});
  return cluster.run();
} catch (const std::exception& error) {
  std::cerr << "user_cache: " << error.what() << '\n';
  return 2;
}
