// The HTTP interface through which operators inspect and control a member. Link lifering::control,
// and set an address:
//
//     options.control = "/run/lifering/shop.sock";   // or "127.0.0.1:7947"
//
// The built-in server then serves a status page at /, a readiness probe at /ready, Prometheus
// metrics at /metrics, and the routes that the `lifering` command uses. You need this header only
// to serve those routes from your own HTTP server.
//
// Anyone with access to one member's control interface can drain any member and rotate the
// encryption key. Behind a sidecar or a reverse proxy, always set `options::control_token`, because
// they make remote clients look like a local user.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/callback.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <map>
#include <memory>
#include <string>
#include <string_view>

namespace lifering {

class cluster;  // <lifering/cluster.hpp>

namespace control {

struct context;  ///< The implementation of `handler`.

/// An HTTP request, as your server has parsed it.
struct request {
  std::string method;  ///< "GET", "HEAD" or "POST".
  /// The route, such as "/members", without the query or your server's prefix.
  std::string path;
  /// The parameters of the query, already percent-decoded.
  std::map<std::string, std::string, std::less<>> query{};
  std::string body{};

  /// The caller's identity, such as the client's address or user name.
  /// Every POST is logged with it.
  std::string caller{};

  /// Whether you have verified that the caller may see your keys. Only then does GET /metrics
  /// include the series that name tenants and pinned keys.
  bool is_authenticated = false;
};

/// The response that your server should send.
struct response {
  /// The HTTP status. 503 means that a later attempt may succeed, and 4xx that it will not. In
  /// both cases, the body is {"error": message}.
  int status = 200;
  std::string content_type = "application/json";
  std::string body{};

  /// Set only for /events, an unbounded stream. After `body`, call it repeatedly and send what it
  /// returns: new events, or an empty string after `wait`. Call it from one thread at a time, while
  /// the handler exists.
  std::function<std::string(std::chrono::milliseconds wait)> more{};
};

/// Handles the control routes in your own HTTP server. It performs no authorization, so your server
/// must restrict access.
class LIFERING_API handler {
 public:
  /// Construct it before the member starts, or /events misses the first events. The cluster must
  /// outlive it.
  explicit handler(cluster& member);
  ~handler();

  /// Handles one request and reports any error in the response. Thread-safe. GET /ready and
  /// GET /metrics never block, unless the query has the parameter `wait`. Other routes can block,
  /// so don't handle them on an event loop's thread.
  response operator()(const request& req) const;

 private:
  std::unique_ptr<context> context_;
};

inline std::string to_string(const request& req) {
  return req.method + ' ' + req.path;
}
inline std::string to_string(const response& resp) {
  return std::to_string(resp.status) + ' ' + resp.body;
}
using lifering::is_lifering_type;
using lifering::operator<<;

/// Reads a bearer token from a file that contains a single word. The file requires the same
/// permissions as for keyring::add_file(). Errors: invalid_option.
LIFERING_API result<std::string> read_token_file(const std::string& path);

}  // namespace control
}  // namespace lifering
