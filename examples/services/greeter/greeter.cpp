#include <httplib.h>

#include <csignal>
#include <iostream>
#include <lifering/http.hpp>
#include <stdexcept>
#include <string>
#include <thread>

// Returns "alice" for "/hello/alice?language=en". The router and the handler must agree on the key.
std::string user_in(const std::string& target) {
  const std::string path = target.substr(0, target.find('?'));
  return path.substr(path.rfind('/') + 1);
}

int main(int argc, char** argv) try {
  if (argc != 2) {
    std::cerr << "usage: greeter MEMBER_NUMBER (1 to 9)\n";
    return 2;
  }
  const std::string number = argv[1];

  lifering::options options;
  options.name = "greeter-" + number;                    // Unique, and stable across restarts.
  options.cluster = "tutorial";                          // The same on all members.
  options.bind = "127.0.0.1:710" + number;               // The gossip address.
  options.seeds = {"127.0.0.1:7101", "127.0.0.1:7102"};  // The members to contact first.
  options.service = "127.0.0.1:800" + number;            // The HTTP address for clients and peers.
  options.control = "127.0.0.1:900" + number;            // The address of the status page.

  // Never destroyed, so that signal handlers and other threads can use it even during exit().
  static auto& cluster = *new lifering::cluster(options);
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.on_event([](const lifering::member_event& event) {
    std::cout << event.subject.name << ' ' << event.kind << std::endl;
  });
  cluster.start();

  // An ordinary HTTP server, on a port that only the router uses.
  httplib::Server server;
  server.Get(R"(/hello/\w+)", [](const httplib::Request& request, httplib::Response& response) {
    const std::string user = user_in(request.target);
    response.set_content("Hello " + user + ", this is " + cluster.name() + "\n", "text/plain");
  });
  // Older versions of cpp-httplib would parse the rest of a rejected request as another request.
  server.set_keep_alive_max_count(1);
  const int port = server.bind_to_any_port("127.0.0.1");
  if (port < 0) throw std::runtime_error("failed to open a port for the HTTP server");

  // The router listens at options.service, and passes each request to the owner of its key.
  lifering::http_options routing;
  routing.server = "127.0.0.1:" + std::to_string(port);
  routing.workers = CPPHTTPLIB_THREAD_POOL_COUNT;
  routing.key = [](const lifering::http_request& request) { return user_in(request.target); };
  lifering::http_router router(cluster, routing);

  std::thread server_thread([&] { server.listen_after_bind(); });
  while (!server.is_running())  // Until then, server.stop() would have no effect.
    std::this_thread::yield();

  // Returns after a signal, when the peers have taken over the keys and all requests are complete.
  const auto outcome = router.serve();
  if (!outcome) std::cerr << "greeter: " << outcome.message() << '\n';

  server.stop();
  server_thread.join();
  cluster.stop();  // Delivers the last events and log lines.
  return outcome ? 0 : 1;
} catch (const std::exception& error) {
  std::cerr << "greeter: " << error.what() << '\n';
  return 2;
}
