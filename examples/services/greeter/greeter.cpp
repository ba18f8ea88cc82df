#include <httplib.h>
#include <sys/socket.h>

#include <csignal>
#include <iostream>
#include <lifering/cluster.hpp>
#include <stdexcept>
#include <string>
#include <thread>

// Handles the request if this member owns the user. Otherwise, redirects the client to the owner.
void greet(const lifering::cluster& cluster, const httplib::Request& request,
           httplib::Response& response) {
  const std::string user = request.matches[1];
  const std::string self = cluster.name();
  const auto owner = cluster.owner(user);

  if (!owner) {
    response.status = 503;  // No member currently owns keys. The client can retry.
  } else if (owner->name == self || request.has_param("redirected")) {
    response.set_content("Hello " + user + ", this is " + self + "\n", "text/plain");
  } else {
    response.set_redirect("http://" + owner->service + request.path + "?redirected=1", 307);
  }
}

// Opens the HTTP port. Overrides three cpp-httplib defaults that cause problems under load.
void open_port(httplib::Server& server, int port) {
  // Disable keep-alive, because each idle connection would occupy a worker thread.
  server.set_keep_alive_max_count(1);

  // Use SO_REUSEADDR instead of SO_REUSEPORT, so that two processes cannot share the port.
  int listener = -1;
  server.set_socket_options([&listener](int socket) {
    listener = socket;
    const int enable = 1;
    setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &enable, sizeof enable);
  });
  if (!server.bind_to_port("127.0.0.1", port))
    throw std::runtime_error("failed to listen on HTTP port " + std::to_string(port));

  // Increase the listen backlog from the default of 5.
  listen(listener, SOMAXCONN);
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
  options.service = "127.0.0.1:800" + number;            // The HTTP address advertised to peers.
  options.control = "127.0.0.1:900" + number;            // The address of the status page.

  // The cluster is static so that the signal handler can access it.
  static lifering::cluster cluster(options);
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.on_event([](const lifering::member_event& event) {
    std::cout << event.subject.name << ' ' << event.kind << std::endl;
  });
  cluster.start();

  httplib::Server server;
  server.Get(R"(/hello/(\w+))", [](const httplib::Request& request, httplib::Response& response) {
    greet(cluster, request, response);
  });
  open_port(server, 8000 + std::stoi(number));
  std::thread server_thread([&] { server.listen_after_bind(); });
  while (!server.is_running())  // Until then, server.stop() would have no effect.
    std::this_thread::yield();

  // The HTTP port is open, so this member can start owning keys.
  if (const auto serving = cluster.serve_when_joined(); !serving)
    std::cerr << "Not serving: " << serving.message() << '\n';

  // After a signal, keep serving requests until the peers have taken over this member's keys.
  const auto outcome = cluster.wait_for_termination();
  if (!outcome) std::cerr << "greeter: " << outcome.message() << '\n';

  server.stop();
  server_thread.join();
  return outcome ? 0 : 1;
} catch (const std::exception& error) {
  std::cerr << "greeter: " << error.what() << '\n';
  return 2;
}
