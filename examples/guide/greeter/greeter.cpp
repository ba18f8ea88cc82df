#include <httplib.h>

#include <csignal>
#include <iostream>
#include <lifering/cluster.hpp>
#include <string>
#include <thread>

// Answers a request here if this instance owns the user, and otherwise forwards it to the owner.
void greet(const lifering::cluster& cluster, const httplib::Request& in, httplib::Response& out) {
  const std::string user = in.matches[1];
  const std::string self = cluster.name();
  const auto owner = cluster.owner(user);

  if (!owner) {
    out.status = 503;  // No instance owns keys at the moment. The client may try again.
  } else if (owner->name == self || in.has_header("X-Forwarded-Once")) {
    out.set_content("Hello " + user + ", this is " + self + "\n", "text/plain");
  } else if (auto reply =
                 httplib::Client(owner->service).Get(in.path, {{"X-Forwarded-Once", "1"}})) {
    out.status = reply->status;
    out.set_content(reply->body, "text/plain");
  } else {
    out.status = 503;  // The owner has just crashed, and the cluster doesn't know it yet.
  }
}

int main(int argc, char** argv) try {
  if (argc != 2) throw std::invalid_argument("give the number of this instance, from 1 to 9");
  const std::string number = argv[1];

  // Block Ctrl-C and SIGTERM in all threads, so that we can wait for them below.
  sigset_t stop_signals;
  sigemptyset(&stop_signals);
  sigaddset(&stop_signals, SIGINT);
  sigaddset(&stop_signals, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &stop_signals, nullptr);

  lifering::options options;
  options.name = "greeter-" + number;                    // Unique, and the same after a restart.
  options.cluster = "tutorial";                          // The same for all instances.
  options.bind = "127.0.0.1:700" + number;               // Where the instances gossip.
  options.seeds = {"127.0.0.1:7001", "127.0.0.1:7002"};  // Whom to contact first.
  options.service = "127.0.0.1:800" + number;            // Where others send us requests.
  options.control = "127.0.0.1:900" + number;            // The status page.
  lifering::cluster cluster(options);
  cluster.on_event([](const lifering::member_event& event) {
    std::cout << event.subject.name << ' ' << event.kind << std::endl;
  });

  // Open our own port first, because requests arrive as soon as we have joined.
  httplib::Server server;
  server.Get(R"(/hello/(\w+))", [&](const auto& in, auto& out) { greet(cluster, in, out); });
  if (!server.bind_to_port("127.0.0.1", 8000 + std::stoi(number)))
    throw std::runtime_error("can't listen on " + options.service);
  cluster.start();
  std::thread serving([&] { server.listen_after_bind(); });

  int received = 0;
  sigwait(&stop_signals, &received);

  // Keep serving until the others know that our keys are theirs now.
  if (const auto left = cluster.leave(); !left) std::cerr << left.message << '\n';
  server.stop();
  serving.join();
} catch (const std::exception& error) {
  std::cerr << "greeter: " << error.what() << '\n';
  return 2;
}
