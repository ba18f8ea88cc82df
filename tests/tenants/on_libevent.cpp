// A whole durable service on an event loop, which attack_test.py runs and attacks. `POST /TENANT`
// adds one of the product in its body, and responds with the quantity. `GET /TENANT` shows the
// cart.
//
//     on_libevent IP PORT PROXY      with DATABASE and lifering's variables in the environment
//
// A line that ends in "// +" is glue: a server of one process without lifering would not have it.
#include <event2/buffer.h>
#include <event2/event.h>
#include <event2/http.h>
#include <event2/keyvalq_struct.h>
#include <event2/thread.h>

#include <csignal>
#include <iostream>
#include <lifering/ownership/postgres.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/postgres.hpp>
#include <map>
#include <sstream>

namespace {

class cart final : public lifering::tenant {
 public:
  explicit cart(std::string_view stored) {
    std::istringstream lines{std::string(stored)};
    for (std::string product; lines >> product;)
      lines >> quantities_[product];
  }
  lifering::result<std::string> change(std::string_view product) override {
    const long quantity = ++quantities_[std::string(product)];
    if (product == "trouble") return reject(std::errc::invalid_argument, "we don't sell trouble");
    return std::to_string(quantity);
  }
  lifering::result<std::string> read(std::string_view) const override { return encode(); }
  std::string encode() const override {
    std::string lines;
    for (const auto& [product, quantity] : quantities_)
      lines += product + ' ' + std::to_string(quantity) + '\n';
    return lines;
  }

 private:
  std::map<std::string, long> quantities_;
};

event_base* loop = nullptr;
using handler = std::function<void(evhttp_request*)>;

std::string body_of(evhttp_request* message) {
  evbuffer* const body = evhttp_request_get_input_buffer(message);
  std::string text(evbuffer_get_length(body), 0);
  evbuffer_remove(body, text.data(), text.size());
  return text;
}

void respond(evhttp_request* in, int status, const std::string& body) {
  evbuffer_add(evhttp_request_get_output_buffer(in), body.data(), body.size());
  evhttp_send_reply(in, status, nullptr, nullptr);
}

// clang-format off
void post(std::function<void()> work) {                                                             // +
  using job = std::function<void()>;                                                                // +
  const auto run = [](int, short, void* it) { (*std::unique_ptr<job>(static_cast<job*>(it)))(); };  // +
  event_base_once(loop, -1, EV_TIMEOUT, run, new job(std::move(work)), nullptr);                    // +
}                                                                                                   // +

}  // namespace

int main(int, char** arguments) try {
  evthread_use_pthreads();                                                                          // +
  loop = event_base_new();
  std::signal(SIGPIPE, SIG_IGN);
  static lifering::cluster cluster(lifering::options_from_environment());                           // +
  std::signal(SIGTERM, [](int) { cluster.begin_leave(); });                                         // +
  const std::string database = std::getenv("DATABASE");
  lifering::tenants carts(cluster.start(), lifering::postgres_lease_store(database),                // +
                          lifering::postgres_state_store(database), lifering::make_tenant<cart>,    // +
                          {.advertise = arguments[3], .lease = std::chrono::seconds(2)});           // +

  handler route = [&](evhttp_request* in) {
    const std::string tenant = evhttp_request_get_uri(in) + 1;
    const auto reply = [in](int status, auto text) { post([=] { respond(in, status, text); }); };   // +
    const auto done = [reply](const lifering::result<std::string>& response) {                        // +
      reply(response ? 200 : 503, response ? *response : response.message());                            // +
    };                                                                                              // +
    const char* key = evhttp_find_header(evhttp_request_get_input_headers(in), "Idempotency-Key");  // +
    if (evhttp_request_get_command(in) == EVHTTP_REQ_GET) carts.read(tenant, "", done);             // +
    else carts.change(tenant, body_of(in), {.idempotency_key = key ? key : ""}, done);              // +
  };
  evhttp* const server = evhttp_new(loop);
  evhttp_set_gencb(server, [](auto* in, void* it) { (*static_cast<handler*>(it))(in); }, &route);
  if (evhttp_bind_socket(server, arguments[1], static_cast<std::uint16_t>(std::stoi(arguments[2]))) != 0) return 2;

  cluster.serve_when_joined([](const auto&) {});                                                    // +
  cluster.wait_for_termination([](const auto&) { const timeval late{1, 0}; event_base_loopexit(loop, &late); });  // +
  event_base_dispatch(loop);
  cluster.wait_for_termination().or_throw();                                                                // +
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 1;
}
