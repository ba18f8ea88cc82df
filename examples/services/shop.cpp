// A shop with durable carts, a shared cache of prices and a balancer. guide/shop.md explains it.
#include <libpq-fe.h>

#include <chrono>
#include <csignal>
#include <iostream>
#include <map>
#include <memory>
#include <optional>
#include <semaphore>
#include <sstream>
#include <string>
#include <vector>

#include "environment.hpp"
#include "http_server.hpp"
// These come after Boost, so that <lifering/asio.hpp> uses it.
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/thread_pool.hpp>
#include <lifering/asio.hpp>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/ownership/postgres.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/postgres.hpp>

using namespace std::chrono_literals;
using web::awaitable, web::response, web::text_response, web::use_awaitable;

// A tenant's cart. It needs no mutex and no SQL, because lifering::tenants serializes and persists
// its writes.
class cart final : public lifering::tenant {
 public:
  cart(std::string title, std::string_view stored) : title_(std::move(title)) {
    std::istringstream lines{std::string(stored)};
    std::string product;
    long quantity = 0;
    while (lines >> quantity >> product)
      quantities_[product] = quantity;
    if (!lines.eof()) throw std::runtime_error("failed to parse the stored cart");
  }

  // "PRODUCT QUANTITY" sets a quantity, and "PRODUCT" adds one.
  lifering::result<std::string> change(std::string_view request) override {
    const std::size_t space = request.find(' ');
    const std::string product(request.substr(0, space));
    if (space == std::string_view::npos) {
      ++quantities_[product];
      return "added";
    }
    std::istringstream number{std::string(request.substr(space + 1))};
    if (!(number >> quantities_[product]))
      return reject(std::errc::invalid_argument, "the quantity is out of range");
    return "ok";
  }

  lifering::result<std::string> read(std::string_view) const override { return title_ + encode(); }

  std::string encode() const override {
    std::string lines;
    for (const auto& [product, quantity] : quantities_)
      lines += '\n' + std::to_string(quantity) + ' ' + product;
    return lines;
  }

 private:
  std::string title_;
  std::map<std::string, long> quantities_;
};

// Runs an SQL statement on the prices table, and returns the first value of the result. Each call
// opens a new connection, which is acceptable because the cache makes calls rare.
std::optional<std::string> query(const char* statement, std::vector<const char*> values) {
  const std::string address = variable("DATABASE");
  static std::counting_semaphore<> connections(4);  // Limits concurrent database connections.
  connections.acquire();
  const char* const names[] = {"connect_timeout", "tcp_user_timeout", "dbname", nullptr};
  const char* const settings[] = {"2", "4000", address.c_str(), nullptr};
  const std::shared_ptr<PGconn> link(PQconnectdbParams(names, settings, 1), PQfinish);
  const std::shared_ptr<PGresult> rows(
      PQexecParams(link.get(), statement, static_cast<int>(values.size()), nullptr, values.data(),
                   nullptr, nullptr, 0),
      PQclear);
  connections.release();
  if (PQresultStatus(rows.get()) != PGRES_TUPLES_OK)
    throw std::runtime_error(PQerrorMessage(link.get()));
  if (PQntuples(rows.get()) == 0) return std::nullopt;
  return PQgetvalue(rows.get(), 0, 0);
}

int main() try {
  static lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.start();

  // Each cart is in the memory of one member. The balancer moves hot tenants to less busy members.
  lifering::balancer balancer(cluster);
  const auto make_cart = [](const std::string& tenant, std::string_view stored) {
    return std::make_unique<cart>(cluster.name() + " holds the cart of " + tenant, stored);
  };
  const std::chrono::milliseconds lease(number_variable("LEASE_MS", 4000));
  lifering::tenants carts(
      cluster, lifering::postgres_lease_store(variable("DATABASE")),
      lifering::postgres_state_store(variable("DATABASE")), make_cart,
      {.on_request = [&](const std::string& key) { balancer.count(key); }, .lease = lease});

  // All members share one cache of prices.
  lifering::cache_node caches(cluster, {.replicas = number_variable("CACHE_REPLICAS", 1)});
  const auto query_price = [](const std::string& product) {
    return query("SELECT price FROM prices WHERE product = $1", {product.c_str()});
  };
  lifering::cache prices(caches, "prices", query_price, {.expiry = 1h});

  boost::asio::thread_pool writers(4);  // libpq blocks, so it must not run on the server's threads.
  const auto put_price = [&](web::request& request) -> awaitable<response> {
    const auto write_row = [&]() -> awaitable<void> {
      query(
          "INSERT INTO prices VALUES ($1, $2) ON CONFLICT (product) "
          "DO UPDATE SET price = $2 RETURNING price",
          {request.values[0].c_str(), request.values[1].c_str()});
      co_return;
    };
    co_await boost::asio::co_spawn(writers, write_row(), use_awaitable);
    const auto removed = co_await lifering::async_remove(prices, request.values[0], use_awaitable);
    removed.or_throw();
    co_return text_response("ok");
  };

  const response no_tenant = text_response(
      "the header X-Tenant must have 1 to 64 letters, digits, _ or -", web::status::bad_request);
  const auto change_cart = [&](web::request& request) -> awaitable<response> {
    const std::string tenant(request["X-Tenant"]);
    if (!web::is_name(tenant)) co_return no_tenant;
    std::string command = request.values[0];
    if (request.values.size() > 1) command += ' ' + request.values[1];
    const std::string idempotency_key(request["Idempotency-Key"]);
    const lifering::request_options options{.idempotency_key = idempotency_key};
    const auto done =
        co_await lifering::async_change(carts, tenant, command, options, use_awaitable);
    if (lifering::tenants::is_rejection(done.error()) ||
        done.error() == lifering::errc::idempotency_key_reused ||
        done.error() == lifering::errc::message_too_large)
      co_return text_response(done.message(), web::status::bad_request);
    co_return text_response(done.or_throw());  // The server turns an exception into 503.
  };
  const auto show_cart = [&](web::request& request) -> awaitable<response> {
    const std::string tenant(request["X-Tenant"]);
    if (!web::is_name(tenant)) co_return no_tenant;
    const auto shown = co_await lifering::async_read(carts, tenant, "", use_awaitable);
    std::istringstream lines(shown.or_throw());
    std::string text;
    std::getline(lines, text);
    std::vector<std::string> quantities;
    std::vector<std::string> products;
    std::string quantity;
    std::string product;
    while (lines >> quantity >> product) {
      quantities.push_back(quantity);
      products.push_back(product);
    }

    const auto found = co_await lifering::async_get_many(prices, products, use_awaitable);
    for (std::size_t i = 0; i < products.size(); ++i) {
      text += '\n' + quantities[i] + ' ' + products[i];
      if (found[i].error() != lifering::errc::not_found) text += " at " + found[i].or_throw();
    }
    co_return text_response(text);
  };

  const web::server http(cluster.self().service,
                         {{web::verb::put, "/prices/{name}/{number}", put_price},
                          {web::verb::put, "/cart/{name}/{number}", change_cart},
                          {web::verb::post, "/cart/{name}", change_cart},
                          {web::verb::get, "/cart", show_cart}});

  cluster.serve_when_joined();
  return exit_code(cluster.wait_for_termination());
} catch (const std::exception& error) {
  std::cerr << "shop: " << error.what() << '\n';
  return 2;
}
