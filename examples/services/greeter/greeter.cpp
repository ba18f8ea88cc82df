#include <httplib.h>

#include <chrono>
#include <csignal>
#include <iostream>
#include <lifering/cluster.hpp>
#include <string>
#include <thread>

// Answers a request if this member owns the user, and otherwise sends the client to the owner.
void greet(const lifering::cluster& cluster, const httplib::Request& in, httplib::Response& out) {
  const std::string user = in.matches[1];
  const std::string self = cluster.name();
  const auto owner = cluster.owner(user);

  if (!owner) {
    out.status = 503;  // No member owns keys at the moment. The client may try again.
  } else if (owner->name == self || in.has_param("redirected")) {
    out.set_content("Hello " + user + ", this is " + self + "\n", "text/plain");
  } else {
    out.set_redirect("http://" + owner->service + in.path + "?redirected=1", 307);
  }
}

// Opens the HTTP port, with three of cpp-httplib's defaults changed so that it copes with load.
void open_port(httplib::Server& server, int port) {
  server.set_keep_alive_max_count(1);  // An idle connection would occupy one of few threads.
  int listener = -1;
  server.set_socket_options([&listener, on = 1](int socket) {
    listener = socket;
    setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);  // Instead of SO_REUSEPORT.
  });
  if (!server.bind_to_port("127.0.0.1", port))
    throw std::runtime_error("can't listen for HTTP on port " + std::to_string(port));
  listen(listener, SOMAXCONN);  // By default only five connections may wait.
}

int main(int argc, char** argv) try {
  if (argc != 2) throw std::invalid_argument("give the number of this member, from 1 to 9");
  const std::string number = argv[1];

  lifering::options options;
  options.name = "greeter-" + number;                    // Unique, and the same after a restart.
  options.cluster = "tutorial";                          // The same for all members.
  options.bind = "127.0.0.1:710" + number;               // Where the members gossip.
  options.seeds = {"127.0.0.1:7101", "127.0.0.1:7102"};  // Whom to contact first.
  options.service = "127.0.0.1:800" + number;            // Where others send us requests.
  options.control = "127.0.0.1:900" + number;            // The status page.
  options.phase = lifering::member_phase::joining;       // Own no keys at first.
  static lifering::cluster cluster(options);             // Static, for the signal handler.
  for (const int each : {SIGTERM, SIGINT})
    std::signal(each, [](int) { cluster.begin_leave(); });
  cluster.on_event([](const lifering::member_event& event) {
    std::cout << event.subject.name << ' ' << event.kind << std::endl;
  });

  cluster.start();

  httplib::Server server;
  server.Get(R"(/hello/(\w+))", [&](const auto& in, auto& out) { greet(cluster, in, out); });
  open_port(server, 8000 + std::stoi(number));
  std::thread serving([&] { server.listen_after_bind(); });
  cluster.serve_when_joined();  // Our port is open, so take our share of the keys.

  // After a signal, keep serving until the other members know that they own our keys now.
  if (const auto ended = cluster.wait_for_termination(); !ended) std::cerr << ended.message << '\n';
  std::this_thread::sleep_for(std::chrono::seconds(1));  // For clients just redirected here.
  server.stop();
  serving.join();
} catch (const std::exception& error) {
  std::cerr << "greeter: " << error.what() << '\n';
  return 2;
}
