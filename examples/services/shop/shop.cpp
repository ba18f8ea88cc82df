// A sharded HTTP service on cpp-httplib and PostgreSQL. guide/sharding.md explains it.
//
//   GET  /cart                          Shows the cart of the customer in the header X-Tenant.
//   PUT  /cart/PRODUCT/QUANTITY         Sets the quantity of a product.
//   POST /cart/PRODUCT                  Adds one item.
//   POST /cart/PRODUCT/move/RECIPIENT   Moves one item to the cart of another customer.
//   PUT  /prices/PRODUCT/PRICE          Sets the price for all customers.
//
// lifering decides which member keeps a cart in memory. The database decides whose write counts.
#include <httplib.h>

#include <chrono>
#include <functional>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/http.hpp>
#include <lifering/state_map.hpp>
#include <optional>
#include <regex>
#include <stdexcept>
#include <string>
#include <vector>

#include "database.hpp"
#include "environment.hpp"
#include "local_server.hpp"

namespace {

using namespace std::chrono_literals;
using httplib::Request, httplib::Response;
using std::chrono::milliseconds, std::chrono::steady_clock;

constexpr std::size_t workers = 16;         // Each uses one database connection.
constexpr std::size_t max_products = 1000;  // In one cart.
constexpr milliseconds max_wait = 5s;       // For a cart, for an erasure, and for conflicts to end.
constexpr char name_pattern[] = R"(([\w-]{1,64}))";

// A handler throws these two only if it has changed nothing.
struct rejection {
  int status;
  std::string reason;
};
struct owner_changed {
  std::string customer;
};

// cpp-httplib decodes %XX in a header, so a handler would see another customer than the router.
std::string key_of(const lifering::http_request& request) {
  std::string customer = request.header("X-Tenant");
  if (customer.find('%') != customer.npos) throw std::invalid_argument("X-Tenant contains %");
  return customer;
}

bool has_room(const cart& current, const std::string& product) {
  return current.quantities.size() < max_products || current.quantities.contains(product);
}

class shop {
 public:
  shop(lifering::cluster& cluster, database& db) : cluster_(cluster), db_(db) {}

  void add_routes(httplib::Server& server) {
    const std::string name = name_pattern;
    const std::string number = R"((\d{1,6}))";
    server.Get("/cart", handler(&shop::show_cart));
    server.Put("/cart/" + name + '/' + number, handler(&shop::update_item));
    server.Post("/cart/" + name, handler(&shop::update_item));
    server.Post("/cart/" + name + "/move/" + name, handler(&shop::move_item));
    server.Put("/prices/" + name + '/' + number, handler(&shop::update_price));
  }

 private:
  // Turns a function's text, or its exception, into the response.
  httplib::Server::Handler handler(std::string (shop::*serve)(const Request&)) {
    return [this, serve](const Request& request, Response& response) {
      std::string text;
      try {
        text = std::invoke(serve, this, request);
      } catch (const owner_changed& moved) {
        response.status = 421;  // The router sends the request to the new owner.
        response.set_header("Lifering-Key", moved.customer);
      } catch (const rejection& rejected) {
        response.status = rejected.status;
        text = rejected.reason;
      } catch (const std::exception& error) {
        response.status = 503;
        text = error.what();
      }
      response.set_content(text + '\n', "text/plain");
    };
  }

  std::string show_cart(const Request& request) {
    const std::string customer = customer_of(request);
    auto held = lock_cart(customer);
    const cart shown = *held;
    held.commit();  // Unlocks the cart, and keeps it in memory.

    std::vector<std::string> products;
    for (const auto& item : shown.quantities)
      products.push_back(item.first);
    const auto prices = prices_.get_many(products);
    std::string text = cluster_.name() + " has version " + std::to_string(shown.version) +
                       " of the cart of " + customer;
    for (std::size_t i = 0; i < products.size(); ++i) {
      text += '\n' + std::to_string(shown.quantities.at(products[i])) + ' ' + products[i];
      if (prices[i].error() != lifering::errc::not_found) text += " at " + prices[i].or_throw();
    }
    return text;
  }

  std::string update_item(const Request& request) {
    const std::string customer = customer_of(request);
    const std::string product = request.matches[1];
    return write_cart(customer, [&](cart& current) {
      check_version(request, current);
      if (!has_room(current, product)) throw rejection{409, "the cart is full"};
      long& quantity = current.quantities[product];
      quantity = request.method == "PUT" ? std::stol(request.matches[2]) : quantity + 1;
      return db_.store_item(customer, current.version, product, quantity);
    });
  }

  std::string move_item(const Request& request) {
    const std::string customer = customer_of(request);
    const std::string product = request.matches[1];
    const std::string recipient = request.matches[2];
    if (recipient == customer) throw rejection{400, "the recipient must be another customer"};
    // This check takes no lock, so concurrent writes can exceed the limit by a few products.
    if (!has_room(db_.load_cart(recipient), product))
      throw rejection{409, "the recipient's cart is full"};

    const auto try_move = [&](cart& current) {
      check_version(request, current);
      if (--current.quantities[product] < 0) throw rejection{409, "the cart has no " + product};
      return db_.move_item(customer, current.version, product, recipient);
    };
    try {
      std::string text = write_cart(customer, try_move);  // Locks only the customer's cart.
      erase_from_memory(recipient);
      return text;
    } catch (const std::exception&) {
      erase_from_memory(recipient);  // The database may have committed the move.
      throw;
    }
  }

  std::string update_price(const Request& request) {
    const std::string product = request.matches[1];
    db_.store_price(product, request.matches[2]);
    prices_.remove(product).or_throw();
    return "ok";
  }

  std::string customer_of(const Request& request) const {
    std::string customer = request.get_header_value("X-Tenant");
    if (std::regex_match(customer, valid_name_)) return customer;
    throw rejection{400, "the header X-Tenant must have 1 to 64 letters, digits, _ or -"};
  }

  // With this header, a client can retry a write without applying it twice.
  static void check_version(const Request& request, const cart& current) {
    const std::string expected = request.get_header_value("X-If-Version");
    const std::string actual = std::to_string(current.version);
    if (!expected.empty() && expected != actual)
      throw rejection{412, "the cart has version " + actual};
  }

  lifering::state_lock<cart> lock_cart(const std::string& customer) {
    balancer_.count(customer);
    const bool was_owner = cluster_.owns(customer);
    auto locked = carts_.lock(customer, max_wait);
    // A former owner would have to load the cart again for each request that has waited.
    if (was_owner && !cluster_.owns(customer)) throw owner_changed{customer};
    auto held = std::move(locked).or_throw();
    held.get_or_emplace([&] { return db_.load_cart(customer); });
    return held;
  }

  // `try_write` changes the cart and stores the change, or returns false after a conflict.
  std::string write_cart(const std::string& customer, const std::function<bool(cart&)>& try_write) {
    auto held = lock_cart(customer);  // An exception skips commit(), which discards the cart.
    const auto deadline = steady_clock::now() + max_wait;
    for (bool is_reloaded = false;; is_reloaded = true) {
      try {
        if (try_write(*held)) break;
      } catch (const rejection&) {
        if (is_reloaded) throw;  // A stale cart must not cause a rejection.
      }
      if (!cluster_.owns(customer)) throw owner_changed{customer};  // The owner would keep winning.
      if (steady_clock::now() > deadline) throw std::runtime_error("too many conflicting writes");
      held.emplace(db_.load_cart(customer));
    }
    const long version = ++held->version;
    held.commit();
    // If the cart has moved meanwhile, its new owner may have loaded it before this write.
    if (!cluster_.owns(customer)) erase_from_memory(customer);
    return "version " + std::to_string(version);
  }

  // Makes the owner load the cart again. A failure must not fail a write that has been committed.
  void erase_from_memory(const std::string& customer) {
    if (const auto erased = carts_.erase_on_owner(customer, max_wait); !erased)
      std::cerr << "The cart of " + customer + " may be stale: " + erased.message() + '\n';
  }

  lifering::cluster& cluster_;
  database& db_;
  const std::regex valid_name_{name_pattern};
  const milliseconds expiry_{number_variable("CART_EXPIRY_MS", 60'000)};
  lifering::state_map<cart> carts_{cluster_, {.name = "carts", .expiry = expiry_}};
  lifering::balancer balancer_{cluster_};  // Moves busy customers to less busy members.
  lifering::cache_node caches_{cluster_, {.replicas = number_variable("CACHE_REPLICAS", 1)}};
  lifering::cache prices_{caches_,
                          "prices",
                          std::bind_front(&database::load_price, &db_),
                          {.expiry = 1min, .loaders = 4}};
};

}  // namespace

int main() try {
  lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  database db(variable("DATABASE"));
  shop service(cluster, db);

  httplib::Server server;
  server.set_payload_max_length(64 << 10);
  service.add_routes(server);
  local_server local(server, workers);

  lifering::http_options routing{.server = local.address(), .workers = local.workers()};
  routing.key = key_of;
  routing.response_timeout = milliseconds(number_variable("FORWARD_TIMEOUT_MS", 15'000));
  lifering::http_router router(cluster, routing);
  return cluster.run({.is_healthy = [&db] { return db.is_healthy(); }});
} catch (const std::exception& error) {
  std::cerr << "shop: " << error.what() << '\n';
  return 2;
}
