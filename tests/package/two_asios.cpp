// A program that uses another version of Asio than the library: members with threads of their own
// know nothing of it.
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>

bool asio_works();  // other_asio.cpp

int main() {
  auto options = lifering::options::local();
  options.cluster = "two asios";
  options.bind = "127.0.0.1:0";
  options.level = lifering::log_level::warning;
  options.name = "a";
  lifering::cluster first(options);
  options.name = "b";
  lifering::cluster second(options);
  first.start();
  second.start();
  bool fine = asio_works();
  fine =
      second.join({lifering::monitor(first).local_address().to_string()}).or_throw() == 1 && fine;
  fine = asio_works() && fine;
  fine = second.leave().or_throw().acknowledged == 1 && fine;
  return fine ? 0 : 1;
}
