// The usual design of a rate limiter, as the peer of the example: an HTTP server without state, and
// counters in Redis.
//
//     redis_limiter PORT REDIS_PORT REPLICAS     Each response waits for that many replicas.
#include <httplib.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <string>
#include <system_error>

namespace {

/// Blocks, and is never closed.
class redis_connection {
 public:
  explicit redis_connection(std::uint16_t port) {
    const sockaddr_in address{AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
    check(connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
  }

  /// Sends lines with commands that each return a number, and returns the first number.
  long run(const std::string& commands) const {
    check(send(socket_, commands.data(), commands.size(), 0) > 0);
    std::string replies;
    while (std::ranges::count(replies, '\n') < std::ranges::count(commands, '\n')) {
      std::array<char, 256> bytes{};
      const ssize_t size = recv(socket_, bytes.data(), bytes.size(), 0);
      check(size > 0);
      replies.append(bytes.data(), static_cast<std::size_t>(size));
    }
    return std::stol(replies.substr(1));
  }

 private:
  static void check(bool has_succeeded) {
    if (!has_succeeded) throw std::system_error(errno, std::system_category());
  }

  int socket_ = socket(AF_INET, SOCK_STREAM, 0);
};

}  // namespace

int main(int argc, char** argv) try {
  if (argc != 4) return 2;
  constexpr long limit = 1'000'000;
  const auto redis_port = static_cast<std::uint16_t>(std::stoi(argv[2]));
  const std::string replicas = argv[3];
  const std::string wait = replicas == "0" ? "" : "WAIT " + replicas + " 0\r\n";
  httplib::Server server;
  server.new_task_queue = [] {
    return new httplib::ThreadPool(32);
  };  // Each client occupies a thread.
  server.set_tcp_nodelay(true).set_keep_alive_max_count(1'000'000);
  server.Post("/take", [&](const httplib::Request& request, httplib::Response& response) {
    thread_local const redis_connection redis(redis_port);
    const auto window = std::chrono::system_clock::now().time_since_epoch() / std::chrono::hours(1);
    const std::string key = request.get_header_value("X-Tenant") + ':' + std::to_string(window);
    const long used = redis.run("INCR " + key + "\r\nEXPIRE " + key + " 3600\r\n" + wait);
    response.status = used <= limit ? 200 : 429;
    response.set_content(std::to_string(std::max(limit - used, 0L)) + " left\n", "text/plain");
  });
  return server.listen("127.0.0.1", std::stoi(argv[1])) ? 0 : 1;
} catch (const std::exception&) {
  return 2;
}
