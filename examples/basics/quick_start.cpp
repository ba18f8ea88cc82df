// Starts three members in one process, and looks up a key before and after its owner leaves.
#include <iostream>
#include <lifering/cluster.hpp>

int main() {
  lifering::cluster a({.name = "a", .cluster = "shop", .bind = "127.0.0.1:7001"});
  lifering::cluster b({.name = "b", .cluster = "shop", .bind = "127.0.0.1:7002"});
  lifering::cluster c({.name = "c", .cluster = "shop", .bind = "127.0.0.1:7003"});
  a.start();
  b.start().join({"127.0.0.1:7001"}).or_throw();
  c.start().join({"127.0.0.1:7001"}).or_throw();
  c.await_agreement().or_throw();  // Waits until all members have the same ring.

  std::cout << "user:42 belongs to " << a.owner("user:42")->name << '\n';
  c.leave().or_throw();
  std::cout << "user:42 belongs to " << a.owner("user:42")->name << '\n';
}
