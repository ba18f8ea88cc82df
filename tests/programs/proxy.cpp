#include "programs/proxy.hpp"

#include <arpa/inet.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>

#include "support/assertions/catch.hpp"
#include "support/processes/key_file.hpp"

namespace lifering_test {
namespace {

sockaddr_in loopback(int port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  address.sin_port = htons(static_cast<std::uint16_t>(port));
  return address;
}

int port_of(int socket) {
  sockaddr_in address{};
  socklen_t length = sizeof address;
  getsockname(socket, reinterpret_cast<sockaddr*>(&address), &length);
  return ntohs(address.sin_port);
}

/// A listener on a port that the system chooses.
int listen_anywhere() {
  const int listener = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const auto address = loopback(0);
  REQUIRE(::bind(listener, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
  REQUIRE(::listen(listener, 64) == 0);
  return listener;
}

/// Reads until `end` or the end of the connection.
std::string read_until(int socket, std::string_view end) {
  std::string text;
  char buffer[4096];
  while (end.empty() || text.find(end) == std::string::npos) {
    const auto length = ::recv(socket, buffer, sizeof buffer, 0);
    if (length <= 0) break;
    text.append(buffer, static_cast<std::size_t>(length));
  }
  return text;
}

void send_all(int socket, std::string_view text) {
  while (!text.empty()) {
    const auto length = ::send(socket, text.data(), text.size(), MSG_NOSIGNAL);
    if (length <= 0) return;
    text.remove_prefix(static_cast<std::size_t>(length));
  }
}

}  // namespace

std::optional<std::string> find_program(const std::string& name) {
  const char* path = std::getenv("PATH");
  std::string directories =
      (path != nullptr ? path : "") + std::string(":/usr/sbin:/usr/local/sbin");
  while (!directories.empty()) {
    const std::string directory = directories.substr(0, directories.find(':'));
    directories.erase(0, directory.size() + 1);
    const std::string program = directory + '/' + name;
    if (access(program.c_str(), X_OK) == 0) return program;
  }
  return std::nullopt;
}

int free_port() {
  const int listener = listen_anywhere();
  const int port = port_of(listener);
  ::close(listener);
  return port;
}

backend::backend(const std::string& placement, const std::vector<std::string>& seeds)
    : listener_(listen_anywhere()), name_("127.0.0.1:" + std::to_string(port_of(listener_))) {
  thread_ = std::thread([this] { serve(); });
  agent_ = std::make_unique<agent>(name_, seeds, agent::words{"--placement", placement});
}

backend::~backend() {
  kill();
}

void backend::kill() {
  if (is_killed_.exchange(true)) return;
  if (agent_) agent_->kill();
  ::shutdown(listener_, SHUT_RDWR);  // Ends the thread's accept.
  thread_.join();
  ::close(listener_);
}

void backend::serve() const {
  for (;;) {
    const int connection = ::accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC);
    if (connection < 0) return;
    read_until(connection, "\r\n\r\n");
    send_all(connection, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: " +
                             std::to_string(name_.size()) + "\r\n\r\n" + name_);
    ::close(connection);
  }
}

std::string request(int port, const std::string& key) {
  const int connection = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const timeval patience{10, 0};
  ::setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
  const auto address = loopback(port);
  std::string response;
  if (::connect(connection, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0) {
    send_all(connection,
             "GET / HTTP/1.1\r\nHost: test\r\nConnection: close\r\nX-Key: " + key + "\r\n\r\n");
    response = read_until(connection, "");
  }
  ::close(connection);
  const auto body = response.find("\r\n\r\n");
  return body == std::string::npos ? "" : response.substr(body + 4);
}

std::vector<std::string> requested_keys() {
  std::vector<std::string> keys;
  for (int i = 0; i < 500; ++i)
    keys.push_back("user:" + std::to_string(i * 7919));
  return keys;
}

bool all_reach_their_owner(int port, backends& all) {
  for (const auto& key : requested_keys()) {
    if (request(port, key) != all.front()->member().owner(key)) return false;
  }
  return true;
}

proxy::~proxy() {
  process_.signal(SIGTERM);
  process_.wait(std::chrono::seconds(20));
}

void check_routing_through(const proxy_setup& setup) {
  const key_file secret;
  ::setenv("LIFERING_KEY_FILE", secret.path().c_str(), 1);  // For the agents and the writer.
  const scratch_directory directory;
  const std::string servers = directory.path + "/servers";
  const std::string pid_file = directory.path + "/pid";
  backends all;
  for (int i = 0; i < 5; ++i) {
    const auto seeds = i == 0 ? agent::words{} : agent::words{all[0]->member().address()};
    all.push_back(std::make_unique<backend>(setup.placement, seeds));
  }

  // The writer starts before the proxy, so its reload command does nothing until the pid file
  // exists.
  process writer({PROXY_UPSTREAMS, setup.kind, "writer", "127.0.0.1:0", "test", servers,
                  "! test -e " + pid_file + " || kill -" + std::to_string(setup.reload_signal) +
                      " $(cat " + pid_file + ")",
                  all[0]->member().address()});
  const auto is_complete = [](const std::string& line) { return line == "5 servers"; };
  const bool wrote_five = writer.wait_for_line(is_complete, agent_patience).has_value();
  INFO(writer.errors());
  REQUIRE(wrote_five);

  const int port = free_port();
  proxy front(setup.configure(directory.path, port));
  std::ofstream(pid_file) << front.child().pid();
  const bool all_reached = eventually([&] { return all_reach_their_owner(port, all); });
  INFO(front.child().errors());
  REQUIRE(all_reached);
  std::set<std::string> responders;
  for (const auto& key : requested_keys())
    responders.insert(request(port, key));
  CHECK(responders.size() == 5);

  // Members whose name the proxy can't accept are omitted, and later changes are still written.
  std::vector<std::unique_ptr<agent>> unusable;
  for (const char* name :
       {"127.0.0.1:1 down; include /etc/passwd", "127.0.0.1", "[::ffff:127.0.0.1]:1"}) {
    unusable.push_back(
        std::make_unique<agent>(name, agent::words{all[0]->member().address()},
                                agent::words{"--placement", setup.placement, "--weight", "0"}));
    unusable.back()->run_command("set-weight 1");
    const std::string report =
        "omitting the member at " + unusable.back()->address() + " from the proxy configuration";
    CHECK(eventually([&] { return writer.errors().find(report) != std::string::npos; }));
  }
  // The writer must not follow a symbolic link that an attacker has planted beside the file.
  std::filesystem::create_symlink(directory.path + "/victim", servers + ".next");

  const std::string gone = all.back()->name();
  CHECK(content_of(servers).find(gone) != std::string::npos);
  all.back()->kill();
  all.pop_back();
  all.front()->member().wait_for_event("failed", gone);
  CHECK(eventually([&] { return content_of(servers).find(gone) == std::string::npos; }));
  CHECK(!std::filesystem::exists(directory.path + "/victim"));
  unusable.clear();
  // The proxy takes a moment to reload the list.
  CHECK(eventually([&] { return all_reach_their_owner(port, all); }));
  CHECK(all_reach_their_owner(port, all));
}

}  // namespace lifering_test
