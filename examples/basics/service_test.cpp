// Tests an application through a partition and a crash, on an in-memory network.
#include <functional>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <stdexcept>
#include <string>

// The application under test. Its options are a constructor parameter, so that a test can inject
// them.
class shop {
 public:
  explicit shop(const lifering::options& options) : cluster_(options) {
    cluster_.start().or_throw();
  }

  // The name of the member that handles this customer, or "" if there is none.
  std::string route(const std::string& customer) const {
    const auto owner = cluster_.owner(customer);
    return owner ? owner->name : "";
  }

 private:
  lifering::cluster cluster_;
};

// In Catch2 or GoogleTest, write REQUIRE(eventually(...)) or ASSERT_TRUE(eventually(...)).
void expect(const std::string& what, const std::function<bool()>& condition) {
  if (!lifering::testing::eventually(condition)) throw std::runtime_error("FAILED: " + what);
  std::cout << "ok: " << what << '\n';
}

int main() {
  lifering::testing::network network;
  const shop a(network.options("a"));
  const shop b(network.options("b"));
  auto c = std::make_unique<shop>(network.options("c"));

  // The ring depends only on the members' names, so this customer belongs to c in every run.
  const std::string customer = "alice";
  const auto all_route_to_c = [&] {
    return a.route(customer) == "c" && b.route(customer) == "c" && c->route(customer) == "c";
  };
  const auto a_and_b_take_over = [&] {
    return a.route(customer) != "c" && a.route(customer) == b.route(customer);
  };
  expect("all members route the customer to c", all_route_to_c);

  network.partition({"c"});
  expect("a and b take over while c is partitioned", a_and_b_take_over);
  network.heal();
  expect("c gets the customer back after the partition", all_route_to_c);

  c.reset();  // Destroying a member without leave() is a crash.
  expect("a and b take over after c has crashed", a_and_b_take_over);
  c = std::make_unique<shop>(network.options("c"));
  expect("c gets the customer back after its restart", all_route_to_c);
}
