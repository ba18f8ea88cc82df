// A tenant that rejects requests with its own error codes. See guide/tenants.md.
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/testing.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>

enum class seat_error { already_booked = 1 };  // Start at 1, because 0 means success.

class seat_error_category final : public std::error_category {
 public:
  const char* name() const noexcept override { return "seat"; }
  std::string message(int value) const override { return "seat error " + std::to_string(value); }
};
const seat_error_category seat_category{};

std::error_code make_error_code(seat_error error) {
  return {static_cast<int>(error), seat_category};
}

template <>
struct std::is_error_code_enum<seat_error> : std::true_type {};

// A seat that can be booked once. A request and the state are both a customer's name.
class seat final : public lifering::tenant {
 public:
  explicit seat(std::string_view stored) : customer_(stored) {}

  lifering::result<std::string> change(std::string_view customer) override {
    if (!customer_.empty()) return reject(seat_error::already_booked, "booked by " + customer_);
    customer_ = customer;
    return "";
  }

  lifering::result<std::string> read(std::string_view /*request*/) const override {
    return customer_;
  }

  std::string encode() const override { return customer_; }

 private:
  std::string customer_;
};

int main() {
  // The network and the stores are in memory, so this program requires no setup.
  lifering::testing::network network;
  const auto leases = std::make_shared<lifering::testing::memory_lease_store>();
  const auto states = std::make_shared<lifering::testing::memory_state_store>();
  lifering::cluster cluster(network.options("a"));
  cluster.start();

  lifering::tenants seats(cluster, leases, states, lifering::make_tenant<seat>,
                          {.error_categories = {&seat_category}});
  seats.change("12A", "alice").or_throw();
  const auto booking = seats.change("12A", "bob");
  if (booking.error() == seat_error::already_booked) std::cout << booking.message() << '\n';
}
