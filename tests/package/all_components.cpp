// A user's program that links every component. through.sh builds it with each package manager.
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/compat.hpp>
#include <lifering/control.hpp>
#include <lifering/http.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/etcd.hpp>
#include <lifering/ownership/kubernetes.hpp>
#include <lifering/ownership/postgres.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/state_map.hpp>
#include <lifering/testing.hpp>

#if !defined(LIFERING_CACHE) || !defined(LIFERING_OWNERSHIP) || defined(ASIO_HEADER_ONLY)
#error "A recipe must pass on the macros of the components, and none of Asio."
#endif

int main() {
  lifering::cluster cluster({.name = "a", .cluster = "recipes", .bind = "127.0.0.1:0"});
  cluster.serve();
  lifering::cache_node caches(cluster);
  lifering::cache doubles(caches, "doubles", [](const std::string& key) { return key + key; });
  lifering::ownership keys(cluster, lifering::file_lease_store("leases"), {});
  lifering::balancer balancer(cluster);

  bool all_hold = true;
  const auto check = [&](const char* what, bool holds) {
    std::cout << (holds ? "ok: " : "NOT SO: ") << what << '\n';
    all_hold = all_hold && holds;
  };
  check("the cache loads a key", doubles.get("a").or_throw() == "aa");
  check("a key is held", !!keys.enter("acme", std::chrono::minutes{1}).or_throw().guard);
  lifering::state_map<int> counters(cluster);
  check("a new key has no state", !counters.lock("acme").or_throw().has_value());
  check("a client without a member has no table",
        !lifering::ring_client({.members = {"127.0.0.1:1"}}).wait_for_table({}));
  check("the test network has members", lifering::testing::network().options("b").name == "b");
  check("an HTTP router requires a server", lifering::http_options{}.validate().has_value());
  check("other placements are known", lifering::compat::is_name("maglev"));
  const std::string page = lifering::control::handler(cluster)({.method = "GET", .path = "/"}).body;
  check("the status page has its scripts",
        page.find("function") != page.npos && page.find(".js@") == page.npos);
  check("the lease stores can be made",
        lifering::etcd_lease_store() && lifering::postgres_lease_store("host=127.0.0.1") &&
            lifering::kubernetes_lease_store(
                {.server = "https://127.0.0.1:1", .lease_namespace = "default"}));
  cluster.leave().or_throw();
  return all_hold ? 0 : 1;
}
