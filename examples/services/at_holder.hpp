// The glue between HTTP and lifering::ownership. It knows nothing about carts, so you can copy it.
#pragma once

#include <chrono>
#include <cstddef>
#include <lifering/ownership.hpp>
#include <optional>
#include <regex>
#include <semaphore>
#include <stdexcept>
#include <string>
#include <thread>

#include "http_server.hpp"

// Lets a request wait for another instance. If all threads could do so, none might be left to
// answer that instance, or the tenants that are here. Throws if half of them are waiting already.
class permit_to_wait {
 public:
  permit_to_wait() {
    if (!free_.try_acquire()) throw std::runtime_error("too many requests are being forwarded");
  }
  permit_to_wait(const permit_to_wait&) = delete;
  ~permit_to_wait() { free_.release(); }

 private:
  static inline std::counting_semaphore<> free_{http_server::threads / 2};
};

// Passes the request on. Returns false if there is no answer, or if the answer is "try again".
inline bool forward(const std::string& address, const httplib::Request& in,
                    httplib::Response& out) {
  httplib::Request onward;
  onward.method = in.method;
  onward.path = in.target;
  onward.body = in.body;
  onward.set_header("X-Tenant", in.get_header_value("X-Tenant"));
  for (std::size_t hop = 0; hop <= in.get_header_value_count("X-Hop"); ++hop)
    onward.set_header("X-Hop", "1");
  httplib::Client client(address);
  client.set_tcp_nodelay(true);
  client.set_connection_timeout(std::chrono::seconds(1));
  client.set_read_timeout(std::chrono::seconds(3));  // A frozen holder never answers.

  const auto answer = client.send(onward);
  if (!answer || answer->status == 503) return false;
  out.status = answer->status;
  out.set_content(answer->body, answer->get_header_value("Content-Type"));
  return true;
}

// Returns an HTTP handler that runs `handle(tenure, in, out)` on the instance that holds the tenant
// of the header X-Tenant. The request must be idempotent, since it is repeated if that one fails.
httplib::Server::Handler at_holder(lifering::ownership& tenants, auto handle) {
  return [&tenants, handle](const httplib::Request& in, httplib::Response& out) {
    static const std::regex name(R"([\w-]{1,64})");
    const std::string tenant = in.get_header_value("X-Tenant");
    if (!std::regex_match(tenant, name))
      return reply(out, "the header X-Tenant must have 1 to 64 letters, digits, _ or -", 400);

    const std::size_t hops = in.get_header_value_count("X-Hop");
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(15);
    std::optional<permit_to_wait> permit;
    for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
      const auto entered = tenants.enter(tenant);  // Waits while the tenant is moving.
      const auto& [guard, holder] = entered.value;
      if (guard) {
        handle(*guard, in, out);
        if (guard->valid()) return;
      }
      if (!permit) permit.emplace();
      if (holder && hops < 4 && forward(holder->service, in, out)) return;
      // Only the instance that the client has called repeats, so that attempts don't multiply.
      if (hops > 0 || std::chrono::steady_clock::now() > deadline)
        return reply(out, entered ? "the tenant's holder is changing" : entered.message, 503);
    }
  };
}
