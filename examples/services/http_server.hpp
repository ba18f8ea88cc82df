// An HTTP server on Boost.Beast, in which every request is a coroutine. A few threads serve
// thousands of keep-alive connections, and shutdown is graceful. This code is independent of
// lifering, so you can replace it with the server that you already use.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>  // Boost 1.74 uses std::exchange without including it.
#include <vector>
// Boost's headers therefore come after the standard ones.
#include <boost/asio/awaitable.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/beast/http/message.hpp>
#include <boost/beast/http/string_body.hpp>

namespace web {

namespace asio = boost::asio;
namespace http = boost::beast::http;
using asio::awaitable;
using asio::use_awaitable;
using http::status;
using http::verb;
using response = http::response<http::string_body>;

/// A whole request, without the fields that concern only its connection.
struct request : http::request<http::string_body> {
  /// The parts of the path that match `{name}` and `{number}` in the route's pattern, in order.
  std::vector<std::string> values;
};

/// Creates a plain-text response, and appends a line feed to the text.
response text_response(std::string text, status code = status::ok);

/// Whether the text has 1 to 64 letters, digits, _ or -.
bool is_name(std::string_view text);

/// The server adds this field to a route's response with a status of 500 or above, which
/// distinguishes it from an error that a proxy has generated.
inline constexpr char application_error_field[] = "X-Application-Error";

struct client;  // Defined in http_connection.hpp.

/// Maps requests to a handler coroutine. In the pattern, `{name}` matches a string that is_name()
/// accepts, and `{number}` matches 1 to 6 digits. A handler must not block its thread, which also
/// serves other requests. If it throws, the client gets 503 with the exception's text.
struct route {
  verb method;
  std::string_view pattern;
  std::function<awaitable<response>(request&)> handle;
  /// Replaces `handle` for a long-lived response. It calls client::begin_stream(), and should
  /// return soon after `client::must_close` is set.
  std::function<awaitable<void>(request&, client&)> stream{};
};

struct server_options {
  /// Each thread runs a separate io_context for the connections that it has accepted.
  unsigned threads = 2;
  /// The maximum number of concurrent clients; clients_allowed() may lower it. Beyond this number,
  /// a new client takes the place of one that is idle or has stalled, or else it waits.
  std::size_t max_clients = 16384;
  /// How long a client may take to send a request's header, including the idle time before it. A
  /// proxy in front must close an idle connection sooner, or it may send a request on a connection
  /// that the server is closing.
  std::chrono::seconds header_timeout{75};
};

/// Raises the process's limit of file descriptors as far as allowed, and returns how many clients
/// to accept: `wanted`, but at most a third of that limit. A client needs up to two descriptors, so
/// some are always left for gossip.
std::size_t clients_allowed(std::size_t wanted);

/// Serves from construction on, in the background.
class server {
 public:
  /// Reads one request from the client, and sends one response.
  using handler = std::function<awaitable<void>(client&)>;

  /// The address is IP:PORT or [IPV6]:PORT. Throws std::runtime_error if it can't be bound. Request
  /// bodies are limited to 64 KiB.
  server(const std::string& address, std::vector<route> routes, server_options options = {});

  /// For a proxy, which streams bodies of any size.
  server(const std::string& address, handler handle, server_options options);

  /// Shuts down gracefully. The server closes the port and adds "Connection: close" to every
  /// response, so that active connections close after their next response. Idle connections are
  /// closed after 2 s, and all remaining connections after 20 s.
  void stop();

  /// Calls stop().
  ~server();

 private:
  class worker;
  std::vector<std::unique_ptr<worker>> workers_;
};

}  // namespace web
