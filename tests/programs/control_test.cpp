// The basic cases of the control address, on agents. tests/components/control has all others.
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cinttypes>
#include <cstdio>
#include <filesystem>
#include <fstream>

#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/skipped.hpp"
#include "support/processes/agent.hpp"
#include "support/processes/key_file.hpp"

namespace control_test {
namespace {

using namespace lifering_test;
using Catch::Matchers::ContainsSubstring;

/// An agent with its own key file and control socket.
struct controlled_agent {
  controlled_agent(const std::string& name, const std::string& key, const agent::words& seeds = {},
                   const std::string& more = "--missing-time=60000")
      : file(key),
        socket(file.path() + ".sock"),
        member(name, seeds,
               {"--key-file", file.path(), "--control", socket, "--segment-bits=10", more}) {}

  /// Sends a request such as "GET /ready", and returns the whole response.
  std::string send_request(const std::string& line,
                           const std::string& header = "Accept: */*") const {
    sockaddr_un address{AF_UNIX, {}};
    socket.copy(address.sun_path, sizeof address.sun_path - 1);
    const int connection = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    REQUIRE(::connect(connection, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
    const std::string request = line + " HTTP/1.0\r\nHost: localhost\r\n" + header + "\r\n\r\n";
    ::send(connection, request.data(), request.size(), MSG_NOSIGNAL);
    std::string response;
    char chunk[4096];
    for (ssize_t size = 0; (size = ::recv(connection, chunk, sizeof chunk, 0)) > 0;)
      response.append(chunk, static_cast<std::size_t>(size));
    ::close(connection);
    return response;
  }

  int status_of(const std::string& line) const { return std::stoi(send_request(line).substr(9)); }

  bool becomes_healthy() const {
    return eventually(
        [this] { return send_request("GET /status").find(R"("well":true)") != socket.npos; });
  }

  /// A cluster is healthy even while some of its members are still joining.
  bool sees_serving(double count) {
    return eventually([&] { return member.stat("ring_nodes") == count; });
  }

  std::string key_in_file() const {
    std::string key;
    std::ifstream(file.path()) >> key;
    return key;
  }

  const key_file file;
  const std::string socket;
  agent member;
};

/// The writable memory of a process that a core dump would have. Empty if we may not read it.
std::string dumpable_memory(pid_t process) {
  const std::string directory = "/proc/" + std::to_string(process);
  const int memory = ::open((directory + "/mem").c_str(), O_RDONLY | O_CLOEXEC);
  std::ifstream regions(directory + "/smaps");
  std::string all;
  std::uint64_t from = 0, to = 0;
  for (std::string line; memory >= 0 && std::getline(regions, line);) {
    if (std::uint64_t a = 0, b = 0; std::sscanf(line.c_str(), "%" SCNx64 "-%" SCNx64, &a, &b) == 2)
      from = a, to = b;
    if (!line.starts_with("VmFlags:") || line.find(" wr") == line.npos ||
        line.find(" dd") != line.npos)
      continue;
    std::string chunk(to - from, '\0');
    if (::pread(memory, chunk.data(), chunk.size(), static_cast<off_t>(from)) > 0) all += chunk;
  }
  ::close(memory);
  return all;
}

std::string from_base64(const std::string& text) {
  const std::string digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  std::string bytes;
  std::size_t bits = 0, count = 0;
  for (const char digit : text.substr(0, text.find('='))) {
    bits = bits << 6 | digits.find(digit);
    if ((count += 6) >= 8) bytes += static_cast<char>(bits >> (count -= 8));
  }
  return bytes;
}

TEST_CASE("the control address reports the cluster's state, and can pin a key and drain a member",
          "[control]") {
  const std::string key = new_key();
  controlled_agent a("a", key);
  controlled_agent b("b", key, {a.member.address()});
  for (controlled_agent* each : {&a, &b})
    REQUIRE(each->sees_serving(2));
  REQUIRE(a.becomes_healthy());
  CHECK(b.status_of("GET /ready") == 200);
  CHECK_THAT(a.send_request("GET /members"), ContainsSubstring(b.member.address()));
  CHECK_THAT(a.send_request("GET /metrics"), ContainsSubstring("\nlifering_members_alive 2\n"));
  CHECK(a.status_of("GET /nothing") == 404);

  const std::string other = a.member.owner("acme") == "a" ? "b" : "a";
  CHECK(a.status_of("POST /pin?key=acme&member=" + other) == 200);
  CHECK(b.member.owner("acme") == other);

  CHECK(a.status_of("GET /ring/table") == 200);
  b.member.run_command("set-service moved:80");  // Changes the table, but not the ring checksum.
  CHECK(eventually(
      [&] { return a.send_request("GET /ring/table").find("moved:80") != std::string::npos; }));

  CHECK(b.status_of("POST /drain?wait") == 200);
  CHECK(b.status_of("GET /ready") == 503);
  CHECK(a.member.owner("acme") == "a");
}

TEST_CASE("control requests leak no file descriptors, on the target member or on a peer",
          "[control]") {
  const std::string key = new_key();
  controlled_agent a("a", key);
  controlled_agent b("b", key, {a.member.address()});
  REQUIRE(a.becomes_healthy());
  const auto descriptors = [&] {
    std::ptrdiff_t sum = 0;
    for (controlled_agent* each : {&a, &b}) {
      const auto directory = "/proc/" + std::to_string(each->member.child().pid()) + "/fd";
      sum += std::distance(std::filesystem::directory_iterator(directory), {});
    }
    return sum;
  };
  const auto request_all_routes = [&] {
    for (const std::string path :
         {"", "members", "ring", "ring/table", "owner?key=k", "metrics", "services", "ready",
          "status", "why?target=b", "keys", "pins", "held"})
      CHECK(a.status_of("GET /" + path) != 404);
    for (const std::string path : {"drain", "uncordon?wait", "pin?key=k&member=b", "unpin?key=k",
                                   "log?level=off", "keys/rotate", "balancer/pause", "nothing"})
      a.send_request("POST /" + path);
  };
  request_all_routes();
  const auto before = descriptors();
  constexpr int ends_of_watches = 4;  // They may open only now.
  for (int round = 0; round < 2 * ends_of_watches; ++round)
    request_all_routes();
  CHECK(eventually([&] { return descriptors() <= before + ends_of_watches; }));
}

TEST_CASE("a POST that came through a proxy is rejected, whichever forwarding header it has",
          "[control]") {
  const controlled_agent a("a", new_key());
  for (const char* header :
       {"X-Forwarded-For: 192.0.2.1", "X-Real-IP: 192.0.2.1", "Forwarded: for=192.0.2.1"})
    CHECK_THAT(a.send_request("POST /drain", header), ContainsSubstring("HTTP/1.1 403"));
}

TEST_CASE("a failed member blocks a rotation, however long ago, until it is force-left",
          "[control]") {
  const std::string key = new_key();
  const std::string short_memory = "--missing-time=0";
  controlled_agent a("a", key, {}, short_memory);
  controlled_agent b("b", key, {a.member.address()}, short_memory);
  controlled_agent c("c", key, {a.member.address()}, short_memory);
  for (controlled_agent* each : {&a, &b, &c})
    REQUIRE(each->sees_serving(3));
  REQUIRE(c.becomes_healthy());
  if (GENERATE(false, true)) REQUIRE(c.status_of("POST /drain?wait") == 200);
  c.member.kill();
  a.member.wait_for_event("failed", "c");
  REQUIRE(a.becomes_healthy());
  CHECK_THAT(a.send_request("POST /keys/rotate"), ContainsSubstring(R"(absent: \"c\" (failed).)"));
  CHECK(b.key_in_file() == key);
  REQUIRE(a.status_of("POST /force-leave?name=c") == 200);
  CHECK(eventually([&] { return a.status_of("POST /keys/rotate") == 200; }));
  CHECK(b.key_in_file() != key);
  CHECK(content_of(b.file.path()).find(key) == std::string::npos);
}

TEST_CASE("after a key rotation, a core dump would contain neither the old nor the new key",
          "[control]") {
  if (is_sanitized) return note_skipped("a sanitizer maps terabytes");
  const std::string old_key = new_key();
  controlled_agent a("a", old_key);
  controlled_agent b("b", old_key, {a.member.address()});
  REQUIRE(a.becomes_healthy());
  REQUIRE(a.status_of("POST /keys/rotate") == 200);
  for (controlled_agent* each : {&a, &b}) {
    const std::string memory = dumpable_memory(each->member.child().pid());
    if (memory.empty()) return note_skipped("this process may not read its children's memory");
    const auto holds = [&memory](const std::string& bytes) {
      return memory.find(bytes) != memory.npos;
    };
    CHECK(holds(each->socket));
    for (const std::string& key : {old_key, each->key_in_file()}) {
      // The allocator overwrites the first bytes of what is freed, so we look for the last.
      CHECK_FALSE(holds(key.substr(20)));
      CHECK_FALSE(holds(from_base64(key).substr(16)));
    }
  }
}

}  // namespace
}  // namespace control_test
