// An HTTP interface through which operators inspect and control a running member. Link
// lifering::control, and give the member an address to listen on:
//
//     options.control = "/run/lifering/shop.sock";   // or "127.0.0.1:7947"
//
// That starts a built-in server, and needs nothing from this header. It serves a status page at /,
// a readiness probe at /ready, Prometheus' metrics at /metrics, the ring's table for clients and
// proxies, and all that the command `lifering` asks. examples/guide/http.md describes the routes,
// their JSON and the server's limits. Include this header only to serve the same routes from an
// HTTP server of your own; see control::handler.
//
// Whoever controls one member can drain any other, and rotate the cluster's key. So use a Unix
// socket, whose file mode decides who may connect, or set `options::control_token`. Without a
// token, other hosts get only /ready and /metrics, but every user of this host may do everything.
// examples/guide/security.md says exactly who may ask what.
//
// Threads: the thread "lifering-http" serves all connections, and starts a short-lived thread for
// each authorised request that may have to wait, and for each health check. The cluster's
// destructor cancels such requests and waits for their threads.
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

/// The HTML of the status page. The text stays valid until the program ends. In the browser, the
/// page fetches `overview`, `services`, `owner` and `events` relative to its own URL, so you can
/// serve it under any path that ends in a slash.
LIFERING_API std::string_view to_html() noexcept;

namespace control {

struct context;

/// An HTTP request, as your server has parsed it.
struct request {
  std::string method;  ///< "GET", "HEAD" or "POST".
  /// The route, such as "/members": without the query, and without any prefix that your server
  /// mounts the routes under.
  std::string path;
  /// The parameters of the query, already percent-decoded.
  std::map<std::string, std::string, std::less<>> query{};
  std::string body{};

  /// Who is asking, such as the client's address or user name. Every POST is logged with it.
  std::string caller{};
};

/// The answer that your server should send.
struct response {
  /// The HTTP status. 503 means that a later attempt may succeed, and 4xx that it will not. With
  /// both, the body is {"error": message}.
  int status = 200;
  std::string content_type = "application/json";
  std::string body{};

  /// Empty, except in the response to /events, which is an endless stream. Send `body` first, then
  /// call this function repeatedly and send what it returns: the events since the last call, or an
  /// empty string if none came within `wait`. Call it from one thread at a time, and only while the
  /// handler exists.
  std::function<std::string(std::chrono::milliseconds wait)> more{};
};

/// Answers the control routes, for use in an HTTP server of your own. It checks no permission, so
/// your server must decide who may call it.
class LIFERING_API handler {
 public:
  /// Construct the handler before the cluster is started; otherwise /events lacks the events that
  /// came before. The cluster must outlive the handler.
  explicit handler(cluster& member);
  ~handler();

  /// Answers one request, and reports errors in the response instead of throwing. May be called
  /// from any number of threads at once.
  ///
  /// GET /ready and GET /metrics never block. The other routes, and /metrics?wait, may. For those
  /// the callback form takes a thread, "lifering-http", and answers 503 if 64 are at work. A call
  /// that is canceled gets 503 too. The destructor waits for the requests that have begun.
  response operator()(const request& asked) const;
  pending_call operator()(request asked, callback<response> done) const;

 private:
  std::unique_ptr<context> context_;
};

inline std::string to_string(const request& asked) {
  return asked.method + ' ' + asked.path;
}
inline std::string to_string(const response& answer) {
  return std::to_string(answer.status) + ' ' + answer.body;
}
using lifering::operator<<;

/// Reads a value for `options::control_token` or `control_read_token` from a file that holds one
/// word. Like a key file, it must belong to this user or to root, and be closed to other users.
/// Errors: invalid_option, with a message that names the file and never its content.
LIFERING_API result<std::string> read_token_file(const std::string& path);

}  // namespace control
}  // namespace lifering
