// Starts three members in one process, and looks up a key before and after its owner leaves.
#include <iostream>
#include <lifering/cluster.hpp>

int main() {
  const std::vector<std::string> seeds{"127.0.0.1:7001"};
  lifering::cluster a({.name = "a", .cluster = "shop", .bind = "127.0.0.1:7001", .seeds = seeds});
  lifering::cluster b({.name = "b", .cluster = "shop", .bind = "127.0.0.1:7002", .seeds = seeds});
  lifering::cluster c({.name = "c", .cluster = "shop", .bind = "127.0.0.1:7003", .seeds = seeds});
  for (lifering::cluster* member : {&a, &b, &c})
    member->serve_when_joined().or_throw();
  c.await_agreement().or_throw();  // Waits until all members have the same ring.

  std::cout << "user:42 belongs to " << a.owner("user:42")->name << '\n';
  c.leave().or_throw();
  std::cout << "user:42 belongs to " << a.owner("user:42")->name << '\n';
}
