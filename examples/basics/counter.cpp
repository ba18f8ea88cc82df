// Durable counters, served by several members on one host. See guide/tenants.md.
//
//     counter NAME GOSSIP_ADDRESS SEED HTTP_PORT DATA_DIR
//
// Any member accepts these requests:
//
//     POST /COUNTER/IDEMPOTENCY_KEY   increments the counter; returns the count and its holder
//     GET /COUNTER                    returns the count
//
// On SIGTERM or SIGINT, the member hands off its counters, leaves the cluster and exits.
#include <httplib.h>

#include <charconv>
#include <chrono>
#include <csignal>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/sqlite.hpp>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

namespace {

class counter final : public lifering::tenant {
 public:
  // `stored` is the last result of encode(). It is empty for a new counter.
  counter(std::string holder_name, std::string_view stored) : holder_name_(std::move(holder_name)) {
    if (stored.empty()) return;
    // Decode all of it. A field that a newer version has added would be deleted by our next save.
    const auto [end, error] = std::from_chars(stored.data(), stored.data() + stored.size(), count_);
    if (error != std::errc() || end != stored.data() + stored.size())
      throw std::runtime_error("expected a number and nothing else");
  }

  lifering::result<std::string> change(std::string_view request) override {
    if (request != "increment") return reject(std::errc::not_supported, "unknown request");
    ++count_;
    return std::to_string(count_) + ' ' + holder_name_;
  }

  lifering::result<std::string> read(std::string_view /*request*/) const override {
    return std::to_string(count_);
  }

  std::string encode() const override { return std::to_string(count_); }

 private:
  std::string holder_name_;
  long count_ = 0;
};

void respond(httplib::Response& response, const lifering::result<std::string>& result) {
  if (result) {
    response.set_content(*result + '\n', "text/plain");
  } else {
    response.status = lifering::tenants::is_rejection(result.error()) ? 400 : 503;
    response.set_content(result.message() + '\n', "text/plain");
  }
}

void add_routes(httplib::Server& server, lifering::tenants& counters) {
  server.Post(R"(/(\w+)/(.+))", [&](const httplib::Request& request, httplib::Response& response) {
    const std::string key = request.matches[1];
    const std::string idempotency_key = request.matches[2];
    respond(response, counters.change(key, "increment", {.idempotency_key = idempotency_key}));
  });
  server.Get(R"(/(\w+))", [&](const httplib::Request& request, httplib::Response& response) {
    const std::string key = request.matches[1];
    respond(response, counters.read(key, "get"));
  });
}

}  // namespace

int main(int argc, char** argv) try {
  if (argc != 6) {
    std::cerr << "usage: counter NAME GOSSIP_ADDRESS SEED HTTP_PORT DATA_DIR\n";
    return 2;
  }
  const std::string name = argv[1];
  const std::string gossip_address = argv[2];
  const std::string seed = argv[3];
  const int http_port = std::stoi(argv[4]);
  const std::string data_dir = argv[5];

  // The cluster is static so that the signal handler can access it.
  static lifering::cluster cluster({
      .name = name,
      .cluster = "counter",
      .bind = gossip_address,
      .seeds = {seed},
      .phase = lifering::member_phase::joining,  // Own no keys until serve_when_joined().
  });
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.start();

  const auto make_counter = [name](const std::string& /*key*/, std::string_view stored) {
    return std::make_unique<counter>(name, stored);
  };
  lifering::tenants counters(cluster, lifering::file_lease_store(data_dir + "/leases"),
                             lifering::sqlite_state_store(data_dir + "/counters.db"), make_counter,
                             {.lease = std::chrono::seconds(2)});

  httplib::Server server;
  add_routes(server, counters);
  if (!server.bind_to_port("127.0.0.1", http_port))
    throw std::runtime_error("failed to listen on HTTP port " + std::to_string(http_port));
  std::thread server_thread([&] { server.listen_after_bind(); });
  // Wait for the server to start, because stop() has no effect before then.
  while (!server.is_running())
    std::this_thread::sleep_for(std::chrono::milliseconds(1));

  cluster.serve_when_joined();

  // After a signal, keep serving requests until the handoff is complete.
  const auto outcome = cluster.wait_for_termination();
  server.stop();
  server_thread.join();
  outcome.or_throw();
  return 0;
} catch (const std::exception& error) {
  std::cerr << "counter: " << error.what() << '\n';
  return 2;
}
