// Serves user profiles from a cache that all members share. guide/cache.md explains it.
#include <httplib.h>

#include <chrono>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/http.hpp>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "environment.hpp"
#include "local_server.hpp"

using namespace std::chrono_literals;

struct user {
  std::string name;
  std::string loaded_by;
};

std::string encode(const user& from) {
  return nlohmann::json{{"name", from.name}, {"loaded_by", from.loaded_by}}.dump();
}

// Another version of this program may have cached the value. So ignore unknown fields, and give a
// default to each field that you add.
std::optional<user> decode(const std::string& value) try {
  const auto fields = nlohmann::json::parse(value);
  return user{.name = fields.at("name"), .loaded_by = fields.value("loaded_by", "unknown")};
} catch (const nlohmann::json::exception&) {
  return std::nullopt;
}

void reply(httplib::Response& response, int status, const std::string& text) {
  response.status = status;
  response.set_content(text + '\n', "text/plain");
}

int main() try {
  lifering::cluster cluster(lifering::options_from_environment(default_addresses()));

  // Replace this with your database query. It runs on several threads concurrently.
  const auto query_user = [&](const std::string& id) -> std::optional<user> {
    if (id == "nobody") return std::nullopt;
    return user{.name = id, .loaded_by = cluster.name()};
  };
  const auto load_user = [&](const std::string& id) -> lifering::loaded {
    if (const auto found = query_user(id)) return encode(*found);
    return {std::nullopt, 5min};  // "Not found" is cached too.
  };
  lifering::cache_node caches(cluster);  // Provides the memory and port for all caches.
  lifering::cache users(caches, "users", load_user, {.expiry = 1h});

  const auto get_user = [&](const httplib::Request& request, httplib::Response& response) {
    const std::string id = request.matches.str(1);
    const auto cached = users.get(id);
    if (!cached && cached.error() != lifering::errc::not_found)
      return reply(response, 503, cached.message());
    auto found = cached ? decode(*cached) : std::nullopt;
    if (cached && !found) found = query_user(id);  // A value that can't be decoded is a miss.
    if (!found) return reply(response, 404, "no such user");
    reply(response, 200, "the profile of " + found->name + ", loaded by " + found->loaded_by);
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
