// user_cache_writer ID VALUE...: plays another version of examples/services/user_cache.cpp. It
// joins the cluster, stores each VALUE for the user before it, and leaves.
#include <chrono>
#include <lifering/cache.hpp>
#include <optional>
#include <string>

int main(int argc, char** argv) {
  lifering::cluster cluster(
      {.name = "writer", .cluster = "shop", .bind = "127.0.0.9:7946", .seeds = {"127.0.0.1"}});
  lifering::cache_node caches(cluster);
  lifering::cache users(caches, "users", [](const std::string&) { return std::nullopt; });
  cluster.start().or_throw();
  caches.wait_balanced(std::chrono::minutes{1}).or_throw();
  for (int i = 1; i + 1 < argc; i += 2)
    users.set(argv[i], argv[i + 1]).or_throw();
  cluster.leave().or_throw();
}
