// Any bytes to the control address of a running member, through a socket to the real server, its
// access rules and its routes. The first byte of the input selects the client that sends the rest.
#include <arpa/inet.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <string>

#include "base/system/descriptor.hpp"
#include "fuzz/fuzz_target.hpp"

namespace lifering::fuzz {
namespace {

using namespace std::chrono_literals;

// Each kind of client has a separate loopback address, which identifies it in the log.
constexpr char operator_host[] = "127.0.0.2";
constexpr char reader_host[] = "127.0.0.3";
constexpr char intruder_host[] = "127.0.0.4";

/// Differs between processes, so that several can fuzz concurrently.
const in_addr server_host{htonl(0x7f800000U | static_cast<std::uint32_t>(::getpid()))};
constexpr std::uint16_t server_port = 17949;

/// Excludes the routes that would stop the member, or make it contact a host from the input.
constexpr std::array routes{"GET /",       "GET /members",    "GET /ring",         "GET /owner",
                            "GET /events", "GET /status",     "GET /keys",         "HEAD /events",
                            "POST /drain", "POST /uncordon",  "POST /force-leave", "POST /log",
                            "POST /phase", "GET /ring/table", "GET /overview"};
constexpr std::array topics{"lifering.view",  "lifering.phase",      "lifering.keys",
                            "lifering.reach", "lifering.rejections", "lifering.confirmed"};

std::string random_token() {
  std::array<char, key_text_size> text{};
  generate_key(text);
  return {text.data(), text.size()};
}

cluster& running_member() {
  static cluster* const member = [] {
    options settings{.name = "a", .cluster = "fuzz", .bind = "127.0.0.1:0"};
    settings.placement.segment_bits = 10;
    settings.control = ::inet_ntoa(server_host) + (':' + std::to_string(server_port));
    settings.control_token = random_token();
    settings.control_read_token = random_token();
    settings.log = [](log_level, std::string_view line) {
      // Every change is logged, and only the operator may make one.
      const std::string change = "Control request from ";
      LIFERING_CHECK(!line.starts_with(change + "127.") ||
                     line.starts_with(change + operator_host));
    };
    auto* result = new cluster(settings);
    result->serve();
    return result;
  }();
  return *member;
}

/// Sends the bytes, and returns the server's response, up to a disconnect or a pause.
std::string exchange(const char* from, std::string_view bytes) {
  const base::descriptor client(::socket(AF_INET, SOCK_STREAM, 0));
  const linger reset{1, 0};  // Otherwise the ports would run out.
  ::setsockopt(client.get(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
  const sockaddr_in source{AF_INET, 0, {::inet_addr(from)}, {}};
  const sockaddr_in server{AF_INET, htons(server_port), server_host, {}};
  if (::bind(client.get(), reinterpret_cast<const sockaddr*>(&source), sizeof source) != 0)
    return "";
  LIFERING_CHECK(
      ::connect(client.get(), reinterpret_cast<const sockaddr*>(&server), sizeof server) == 0);
  ::send(client.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  std::string response;
  pollfd readable{client.get(), POLLIN, 0};
  for (int wait_ms = 10; ::poll(&readable, 1, wait_ms) > 0; wait_ms = 0) {
    char chunk[16384];
    const auto size = ::recv(client.get(), chunk, sizeof chunk, 0);
    if (size <= 0) break;
    response.append(chunk, static_cast<std::size_t>(size));
  }
  return response;
}

/// The first line of `text` is the query. The rest is further headers, and the body.
std::string with_token(const char* route, std::string_view text, const std::string& token) {
  const auto query = text.substr(0, text.find_first_of("\r\n "));
  return route + ('?' + std::string(query)) + " HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " +
         token + std::string(text.substr(query.size())) + "\r\n\r\n";
}

}  // namespace

void run(bytes_view input) {
  if (input.empty()) return;
  cluster& member = running_member();
  const options& settings = monitor(member).settings();
  const std::size_t choice = input[0] / 4U;
  const char* const route = routes[choice % routes.size()];
  const std::string text(as_text(input.subspan(1)));
  switch (input[0] % 4) {
    case 0: {  // A client without a token learns nothing about the members.
      const auto response = exchange(intruder_host, text + "\r\n\r\n");
      LIFERING_CHECK(response.find(R"("name":"a")") == response.npos);
      break;
    }
    case 1:
      exchange(reader_host, with_token(route, text, settings.control_read_token));
      break;
    case 2:
      exchange(operator_host, with_token(route, text, settings.control_token));
      monitor(member).set_log_level(log_level::info);
      break;
    default:  // The query of a peer.
      if (text.size() < 900)
        (void)messenger(member).query({topics[choice % topics.size()], text}, 20ms);
  }
}

}  // namespace lifering::fuzz
