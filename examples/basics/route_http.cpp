// Usage: route_http NAME IP SEED. Every member accepts any tenant's requests at IP:8080.
#include <httplib.h>

#include <csignal>
#include <iostream>
#include <lifering/http.hpp>

int main(int argc, char** argv) {
  if (argc != 4) return 2;
  const std::string ip = argv[2];
  // Never destroyed, so that signal handlers and other threads can use it even during exit().
  static auto& cluster = *new lifering::cluster({
      .name = argv[1],  // Unique, and stable across restarts.
      .cluster = "shop",
      .bind = ip + ":7946",     // Gossip, over UDP and TCP.
      .seeds = {argv[3]},       // The gossip addresses or DNS names of some members.
      .service = ip + ":8080",  // The router listens here.
      .control = ip + ":7947",  // Your load balancer checks /ready here.
  });
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });

  httplib::Server server;
  server.set_keep_alive_max_count(1);  // Older versions misread what follows a rejected request.
  server.Get("/", [](const httplib::Request&, httplib::Response& response) {
    response.set_content("served by " + cluster.name() + '\n', "text/plain");
  });

  const lifering::http_options routing{
      .server = "127.0.0.1:" + std::to_string(server.bind_to_any_port("127.0.0.1")),
      .workers = CPPHTTPLIB_THREAD_POOL_COUNT,
      .key = [](const lifering::http_request& request) { return request.header("X-Tenant"); },
  };
  lifering::http_router router(cluster.start(), routing);
  const std::jthread listening([&] { server.listen_after_bind(); });
  while (!server.is_running())
    std::this_thread::yield();

  const auto outcome = router.serve();  // Returns after the leave and the last response.
  if (!outcome) std::cerr << outcome.message() << '\n';
  server.stop();
  cluster.stop();
  return outcome ? 0 : 1;
}
