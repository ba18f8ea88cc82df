// A member stops, or is destroyed, while its control server has requests in every state.
#include <arpa/inet.h>

#include <atomic>
#include <future>
#include <lifering/cluster.hpp>
#include <thread>

#include "base/system/descriptor.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/members.hpp"
#include "support/members/own_host.hpp"

namespace {

using namespace lifering_test;
using namespace std::chrono_literals;

constexpr std::uint16_t port = 17947;
constexpr timeval patiently{20, 0};
constexpr timeval briefly{0, 20'000};
const std::string token = "0123456789abcdef";

std::string request(const std::string& line, const std::string& rest = "\r\n",
                    const std::string& bearer = token) {
  return line + " HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer " + bearer + "\r\n" + rest;
}

/// Sends the bytes on a new connection, and hangs up at the first response or after the timeout.
/// Returns whether the response reports success.
bool send_once(const std::string& host, const std::string& bytes, const timeval& timeout) {
  const lifering::base::descriptor socket(::socket(AF_INET, SOCK_STREAM, 0));
  const sockaddr_in to{AF_INET, htons(port), {inet_addr(host.c_str())}, {}};
  for (const int option : {SO_RCVTIMEO, SO_SNDTIMEO})
    ::setsockopt(socket.get(), SOL_SOCKET, option, &timeout, sizeof timeout);
  if (::connect(socket.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0) return false;
  ::send(socket.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  char response[64]{};
  ::recv(socket.get(), response, sizeof response - 1, 0);
  return std::string_view(response).starts_with("HTTP/1.1 200");
}

TEST_CASE("stop() responds to POST /leave and closes the control port, so the process can exit") {
  const bool stops_in_listener = GENERATE(false, true);
  const std::string host = own_host();
  lifering::cluster member({.name = "a",
                            .cluster = "test",
                            .bind = host + ":0",
                            .control = host + ':' + std::to_string(port),
                            .control_token = token,
                            .level = lifering::log_level::off});
  if (stops_in_listener) member.on_event([&](const lifering::end_event&) { member.stop(); });
  member.serve();
  auto left = std::async(std::launch::async, send_once, host, request("POST /leave"), patiently);
  CHECK(member.run() == 0);
  member.stop();
  CHECK_FALSE(send_once(host, request("GET /metrics"), patiently));
  CHECK(left.get());
}

TEST_CASE("a member can be destroyed at any moment of any request", "[long]") {
  const std::string host = own_host();
  const std::string bytes = GENERATE(
      request("GET /events"), request("HEAD /events"), request("GET /members"),
      request("GET /metrics"), request("GET /status"), request("GET /why?target=a"),
      request("GET /ring/table"), request("POST /drain"), request("POST /leave"),
      request("GET /events", "\r\n", "a wrong token"), request("GET /events", "Incomplete: "),
      request("POST /log", "Content-Length: 9\r\n\r\npart"),
      request("GET /events", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n"),
      request("GET /members") + request("GET /metrics") + request("GET /events"));
  for (int round = 0; round < 24; ++round) {
    CAPTURE(bytes, round);
    std::atomic<int> sent = 0;
    std::vector<std::jthread> clients;  // They continue until the member is destroyed.
    lifering::cluster member({.name = "a",
                              .cluster = "test",
                              .bind = host + ":0",
                              .control = host + ':' + std::to_string(port),
                              .control_token = token,
                              .level = lifering::log_level::off});
    member.serve();
    REQUIRE(eventually([&] { return send_once(host, request("GET /members"), patiently); }));
    for (int i = 0; i < 4; ++i) {
      clients.emplace_back([&](const std::stop_token& stop) {
        for (; !stop.stop_requested(); ++sent)
          if (!send_once(host, bytes, briefly)) std::this_thread::sleep_for(1ms);
      });
    }
    while (sent < round / 2)
      std::this_thread::sleep_for(100us);
    if (round % 3 == 1) member.stop();
    if (round % 3 == 2) member.leave(ignore_result);
  }
}

}  // namespace
