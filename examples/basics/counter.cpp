// Durable counters on several members on one host; guide/tenants.md explains it, and demo.sh ends
// with it. Any member takes `POST /COUNTER/IDEMPOTENCY_KEY`, and answers with the new count and the
// name of the counter's holder. `GET /COUNTER` shows the count.
//
//     counter NAME GOSSIP_ADDRESS SEED HTTP_PORT FOLDER
#include <httplib.h>

#include <iostream>
#include <lifering/tenants.hpp>
#include <lifering/tenants/sqlite.hpp>

std::string own_name;

struct counter final : lifering::tenant {
  explicit counter(std::string_view stored) : count(std::stol('0' + std::string(stored))) {}
  std::string change(std::string_view) override { return std::to_string(++count) + ' ' + own_name; }
  std::string read(std::string_view) const override { return encode(); }
  std::string encode() const override { return std::to_string(count); }
  long count;
};

void respond(httplib::Response& out, const lifering::result<std::string>& answer) {
  out.status = answer ? 200 : 503;
  out.body = (answer ? answer.value : answer.message) + '\n';
}

int main(int argc, char** argv) try {
  if (argc != 6) throw std::invalid_argument("give NAME GOSSIP_ADDRESS SEED HTTP_PORT FOLDER");
  const std::string port = argv[4], folder = argv[5];
  lifering::cluster cluster(
      {.name = own_name = argv[1], .cluster = "counter", .bind = argv[2], .seeds = {argv[3]}});
  lifering::tenants counters(cluster.start(), lifering::file_lease_store(folder + "/leases"),
                             lifering::sqlite_state_store(folder + "/counters.db"),
                             lifering::make_tenant<counter>, {.lease = std::chrono::seconds(2)});

  httplib::Server server;
  server.Post("/(\\w+)/(.+)", [&](const httplib::Request& in, httplib::Response& out) {
    respond(out, counters.change(in.matches.str(1), "", {.idempotency_key = in.matches[2]}));
  });
  server.Get("/(\\w+)", [&](const httplib::Request& in, httplib::Response& out) {
    respond(out, counters.read(in.matches.str(1), ""));
  });
  if (!server.listen("127.0.0.1", std::stoi(port))) throw std::runtime_error("can't open " + port);
} catch (const std::exception& error) {
  std::cerr << "counter: " << error.what() << '\n';
  return 2;
}
