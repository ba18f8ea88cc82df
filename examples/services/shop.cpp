#include <chrono>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/postgres.hpp>
#include <memory>
#include <string>

#include "at_holder.hpp"
#include "carts.hpp"
#include "service.hpp"

using namespace std::chrono_literals;

int main() try {
  const stop_signals signals;
  lifering::cluster cluster(options_from_environment());
  cluster.start();
  const auto db = std::make_shared<database>(variable("DATABASE"));

  // Each tenant's cart is on one instance. The balancer moves busy tenants to cool instances.
  lifering::ownership tenants(
      cluster, lifering::postgres_lease_store(variable("DATABASE")), cart_handlers(db),
      {.lease = 1ms * number_variable("LEASE_MS", 4000), .idle_timeout = 10min});
  lifering::balancer balancer(cluster);

  // All instances share one cache of prices.
  lifering::cache_node caches(cluster, {.replicas = number_variable("CACHE_REPLICAS", 1)});
  const auto query_price = [db](const std::string& product) {
    return db->query("SELECT price FROM prices WHERE product = $1", {product});
  };
  lifering::cache prices(caches, "prices", query_price, {.expiry = 1h});

  const auto put_price = [&](const auto& in, auto& out) {
    const std::string product = in.matches.str(1);
    db->query(
        "INSERT INTO prices VALUES ($1, $2) ON CONFLICT (product) "
        "DO UPDATE SET price = $2 RETURNING price",
        {product, in.matches.str(2)});
    prices.remove(product).or_throw();
    reply(out, "ok");
  };
  const auto put_item = [&](const lifering::tenure& held, const auto& in, auto& out) {
    balancer.count(held.key());
    cart_of(held).set(in.matches.str(1), std::stoi(in.matches.str(2)));
    reply(out, "ok");
  };
  const auto show_cart = [&](const lifering::tenure& held, const auto&, auto& out) {
    balancer.count(held.key());
    std::string text = cluster.name() + " holds the cart of " + held.key();
    for (const auto& [product, quantity] : cart_of(held).items()) {
      const auto price = prices.get(product);
      text += '\n' + std::to_string(quantity) + ' ' + product +
              (price.error == lifering::errc::not_found ? "" : " at " + price.or_throw());
    }
    reply(out, text);
  };
  http_server http;
  http.Put(R"(/prices/(\w{1,64})/(\d{1,6}))", put_price);
  http.Put(R"(/cart/(\w{1,64})/(\d{1,6}))", at_holder(tenants, put_item));
  http.Get("/cart", at_holder(tenants, show_cart));
  http.start(cluster.self().service);

  join_seeds(cluster);
  cluster.serve();
  wait_for_stop(signals, cluster);
  return exit_code_of(cluster.leave());  // Hands over both the tenants and the cache.
} catch (const std::exception& error) {
  std::cerr << "shop: " << error.what() << '\n';
  return 2;
}
