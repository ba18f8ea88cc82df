#include <chrono>
#include <iostream>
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
  lifering::ownership tenants(
      cluster, lifering::postgres_lease_store(variable("DATABASE")), cart_handlers(db),
      {.lease = 1ms * number_variable("LEASE_MS", 4000), .idle_timeout = 10min});

  const auto put_item = [](const lifering::tenure& held, const auto& in, auto& out) {
    cart_of(held).set(in.matches.str(1), std::stoi(in.matches.str(2)));
    reply(out, "ok");
  };
  const auto show_cart = [&](const lifering::tenure& held, const auto&, auto& out) {
    std::string text = cluster.name() + " holds the cart of " + held.key();
    for (const auto& [product, quantity] : cart_of(held).items())
      text += '\n' + std::to_string(quantity) + ' ' + product;
    reply(out, text);
  };
  http_server http;
  http.Put(R"(/cart/(\w{1,64})/(\d{1,6}))", at_holder(tenants, put_item));
  http.Get("/cart", at_holder(tenants, show_cart));
  http.start(cluster.self().service);

  join_seeds(cluster);
  cluster.serve();
  wait_for_stop(signals, cluster);
  return exit_code_of(cluster.leave());  // Stores the carts, and hands the tenants over.
} catch (const std::exception& error) {
  std::cerr << "hold_tenants: " << error.what() << '\n';
  return 2;
}
