// Uses a lease store that needs a server, on behalf of servers_test.py.
//
//     store_client STORE          STORE is as tests/support/named_store.hpp reads it
//
// It reads one command a line, and answers each with a line that is "ok" or an error message.
//     check    runs the conformance test
//     write    creates a record, with a timeout of one second
//     hold     lets one member hold a key and leave, and another take it over
#include <iostream>
#include <lifering/testing.hpp>

#include "support/named_store.hpp"

namespace {

using namespace std::chrono_literals;

std::string hold(const std::string& address) {
  lifering::testing::network network;
  std::uint64_t last_token = 0;
  for (const char* name : {"a", "b"}) {
    lifering::cluster member(network.options(name));
    member.start();
    lifering::ownership keys(member, lifering_test::named_store(address),
                             {.pause = [](const lifering::tenure&) {}}, {.lease = 2s});
    const std::uint64_t token = keys.enter("key", 120s).or_throw().guard->fencing_token();
    if (token <= std::exchange(last_token, token)) return "the fencing token has not risen";
    member.leave(120s).or_throw();
  }
  return "ok";
}

}  // namespace

int main(int argc, char** argv) try {
  const std::string address = argc == 2 ? argv[1] : "";
  const auto store = lifering_test::named_store(address);
  for (std::string command; std::cin >> command; std::cout << std::endl) {
    if (command == "hold") {
      std::cout << hold(address);
    } else if (command == "write") {
      const auto now = std::chrono::steady_clock::now().time_since_epoch().count();
      std::cout << store->write("test", {std::to_string(now), "", "value"}, 1s);
    } else {
      const auto faults =
          lifering::testing::check_lease_store([&] { return lifering_test::named_store(address); });
      for (const std::string& fault : faults)
        std::cout << fault << "; ";
      if (faults.empty()) std::cout << "ok";
    }
  }
} catch (const std::exception& error) {
  std::cout << error.what() << std::endl;
  return 1;
}
