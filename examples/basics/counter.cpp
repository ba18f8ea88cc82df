// A durable counter on several members on one host, as the last part of demo.sh runs it. Any member
// takes `POST /steps/IDEMPOTENCY_KEY`, and answers with the new count and the name of the counter's
// holder.
//
//     counter NAME GOSSIP_ADDRESS SEED HTTP_PORT FOLDER
#include <httplib.h>

#include <iostream>
#include <lifering/tenants.hpp>
#include <lifering/tenants/sqlite.hpp>
#include <thread>

std::string own_name;

struct counter final : lifering::tenant {
  explicit counter(std::string_view stored) : count(std::stol('0' + std::string(stored))) {}
  std::string change(std::string_view) override { return std::to_string(++count) + ' ' + own_name; }
  std::string read(std::string_view) const override { return encode(); }
  std::string encode() const override { return std::to_string(count); }
  long count;
};

// Carries a message of lifering to another member. cpp-httplib blocks, so each message gets a
// thread.
void post_to_member(const std::string& address, const std::string& message,
                    const lifering::tenants_options::reply_handler& on_reply) {
  std::thread([=] {
    const auto response =
        httplib::Client(address).Post("/lifering", message, "application/octet-stream");
    on_reply(response ? response->body : httplib::to_string(response.error()));
  }).detach();
}

int main(int argc, char** argv) try {
  if (argc != 6) throw std::invalid_argument("give NAME GOSSIP_ADDRESS SEED HTTP_PORT FOLDER");
  const std::string port = argv[4], folder = argv[5];
  lifering::cluster cluster({.name = own_name = argv[1],
                             .cluster = "counter",
                             .bind = argv[2],
                             .seeds = {argv[3]},
                             .service = "127.0.0.1:" + port});
  lifering::tenants counters(cluster.start(), lifering::file_lease_store(folder + "/leases"),
                             lifering::sqlite_state_store(folder + "/counters.db"),
                             lifering::make_tenant<counter>,
                             {.send = post_to_member, .lease = std::chrono::seconds(2)});

  httplib::Server server;
  server.Post("/lifering", [&](const httplib::Request& in, httplib::Response& out) {
    out.body = counters.receive(in.body);
  });
  server.Post("/steps/(.+)", [&](const httplib::Request& in, httplib::Response& out) {
    const auto answer = counters.change("steps", "", {.idempotency_key = in.matches[1]});
    out.status = answer ? 200 : 503;
    out.body = (answer ? answer.value : answer.message) + '\n';
  });
  if (!server.listen("127.0.0.1", std::stoi(port))) throw std::runtime_error("can't open " + port);
} catch (const std::exception& error) {
  std::cerr << "counter: " << error.what() << '\n';
  return 2;
}
