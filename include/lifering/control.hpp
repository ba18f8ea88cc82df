// Asking and steering a running member over HTTP. Link lifering::control.
//
//     options.control = "/run/lifering/shop.sock";   // or "127.0.0.1:7947"
//
// That is all it takes; this header is for programs that have an HTTP server of their own.
//
//     GET  /  /members  /ring  /owner?key=  /events  /metrics  /ready  /status  /why?target=  /keys
//     POST /drain  /ready  /leave  /join?seed=  /forget?name=  /log?level=  /keys/rotate  /phase
//
// lib/control/README.md describes all routes, their JSON and the server's limits.
//
// Access to `options::control`:
//   - A Unix socket has mode 0660 less the umask. Whoever can connect may do everything.
//   - On TCP, GET /ready and GET /metrics answer anybody. The rest needs `options::control_token`,
//     or a connection from loopback, which every user of the host can make.
//   - Pages of other sites in a browser can neither read nor change anything.
//   - Other members can drain this one, and rotate its key in encryption mode `require`. In other
//   modes
//     anybody who reaches the gossip port can pose as a member.
//
// Threads: "lifering-http" serves all connections, and starts a short-lived thread for each
// authorised request that may wait. The cluster's destructor cancels such requests and waits for
// their threads.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/config.hpp>
#include <lifering/event.hpp>
#include <lifering/member.hpp>
#include <map>
#include <memory>
#include <string>
#include <string_view>

namespace lifering {

class cluster;  // <lifering/cluster.hpp>

/// One JSON object on one line, as in /members and /events. Bytes that aren't UTF-8 become U+FFFD.
LIFERING_API std::string to_json(const member& subject);
LIFERING_API std::string to_json(const event& change);

/// The status page, with static storage. It fetches `members`, `ring`, `owner` and `events`
/// relative to its own address, so it works under any prefix that ends in a slash.
LIFERING_API std::string_view to_html() noexcept;

namespace control {

struct context;

struct request {
  std::string method;  ///< "GET", "HEAD" or "POST".
  std::string path;    ///< Without your prefix and without the query, such as "/members".
  std::map<std::string, std::string, std::less<>> query{};  ///< Percent-decoded.
  std::string body{};
};

struct response {
  int status = 200;  ///< 503 means "try again", 4xx "give up"; both come with {"error": message}.
  std::string content_type = "application/json";
  std::string body{};

  /// Set for /events, whose body doesn't end. Returns the next part, or an empty one if none came
  /// within `wait`. Call it from one thread at a time, and only while the handler lives.
  std::function<std::string(std::chrono::milliseconds wait)> more{};
};

/// The routes without a server. It checks no permission: that is up to your server.
class LIFERING_API handler {
 public:
  /// Make it before start(), or it misses earlier events. The cluster must outlive it.
  explicit handler(cluster& member);
  ~handler();

  /// Answers one request. Safe from any number of threads. GET /ready and /metrics never wait;
  /// others may wait for the network, and then fail on a thread that runs the cluster's executor.
  response operator()(const request& asked) const;

 private:
  const std::unique_ptr<context> context_;
};

}  // namespace control
}  // namespace lifering
