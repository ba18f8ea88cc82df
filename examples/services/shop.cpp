#include <chrono>
#include <csignal>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/postgres.hpp>
#include <memory>
#include <string>
#include <vector>

#include "at_holder.hpp"
#include "carts.hpp"
#include "environment.hpp"
#include "http_server.hpp"

using namespace std::chrono_literals;
using lifering::tenure;
using web::awaitable, web::response, web::text_response, web::use_awaitable;

awaitable<response> refuse_tenant() {
  co_return text_response("the header X-Tenant must have 1 to 64 letters, digits, _ or -",
                          web::status::bad_request);
}

int main() try {
  static lifering::cluster cluster(lifering::options_from_environment(instance_addresses()));
  for (const int each : {SIGTERM, SIGINT})
    std::signal(each, [](int) { cluster.begin_leave(); });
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

  boost::asio::thread_pool writers(4);  // libpq blocks, so it must not run on the server's threads.
  const auto put_price = [&](web::request& in) -> awaitable<response> {
    const auto write_row = [&]() -> awaitable<void> {
      db->query(
          "INSERT INTO prices VALUES ($1, $2) ON CONFLICT (product) "
          "DO UPDATE SET price = $2 RETURNING price",
          in.values);
      co_return;
    };
    co_await boost::asio::co_spawn(writers, write_row(), use_awaitable);
    (co_await lifering::async_remove(prices, in.values[0], use_awaitable)).or_throw();
    co_return text_response("ok");
  };

  const auto put_item = [](const tenure& held, web::request& in) -> awaitable<response> {
    cart_of(held).set(in.values[0], std::stoi(in.values[1]));
    co_return text_response("ok");
  };
  const auto add_one = [](const tenure& held, web::request& in) -> awaitable<response> {
    cart_of(held).add_one(in.values[0]);
    co_return text_response("added");
  };
  const auto show_cart = [&](const tenure& held, web::request&) -> awaitable<response> {
    const auto items = cart_of(held).items();
    std::vector<std::string> products;
    for (const auto& item : items)
      products.push_back(item.first);
    const auto found = co_await lifering::async_get_many(prices, products, use_awaitable);
    std::string text = cluster.name() + " holds the cart of " + held.key();
    for (auto price = found.begin(); const auto& [product, quantity] : items) {
      text += '\n' + std::to_string(quantity) + ' ' + product;
      if (price->error != lifering::errc::not_found) text += " at " + price->or_throw();
      ++price;
    }
    co_return text_response(text);
  };

  // Turns one of these three into a route that runs it at the holder of the request's tenant.
  const auto for_tenant = [&](auto handle) {
    return [&, handle](web::request& in) {
      const std::string tenant(in["X-Tenant"]);
      if (!web::is_name(tenant)) return refuse_tenant();
      return web::at_holder(tenants, tenant, in, [&](const tenure& held) {
        balancer.count(held.key());
        return handle(held, in);
      });
    };
  };
  const web::server http(cluster.self().service,
                         {{web::verb::put, "/prices/{name}/{number}", put_price},
                          {web::verb::put, "/cart/{name}/{number}", for_tenant(put_item)},
                          {web::verb::post, "/cart/{name}", for_tenant(add_one)},
                          {web::verb::get, "/cart", for_tenant(show_cart)}});

  cluster.serve_when_joined();
  return exit_code(cluster.wait_for_end());
} catch (const std::exception& error) {
  std::cerr << "shop: " << error.what() << '\n';
  return 2;
}
