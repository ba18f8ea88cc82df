// A program that is compiled with -fno-exceptions -fno-rtti. It gets results as any other does, and
// terminates with the error's message where lifering throws.
#include <csignal>
#include <cstdlib>
#include <lifering/cluster.hpp>

int main() {
  lifering::cluster member({.name = "a", .cluster = "no exceptions", .bind = "127.0.0.1:0"});
  member.serve();
  if (member.owner("key").value().name != "a" || !member.leave()) return 1;

  std::signal(SIGABRT, [](int) { std::_Exit(0); });
  const lifering::cluster invalid({.name = "b", .cluster = "no exceptions", .bind = "nowhere:x"});
  return 1;
}
