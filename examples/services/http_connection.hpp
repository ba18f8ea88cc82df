// One connection of http_server.hpp, with limits for every size and every wait. Only the server,
// streams and proxies need this header.
//
// Header values are never decoded, and bodies are never decompressed. The server computes the
// length of each outgoing message itself, so the client and the backend cannot disagree on where it
// ends.
#pragma once

#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <functional>
#include <list>
#include <stdexcept>
#include <string>
#include <string_view>

#include "http_server.hpp"
// Boost 1.74 needs <utility>, which the header above includes, so Boost's headers come after it.
#include <boost/asio/read_until.hpp>
#include <boost/asio/redirect_error.hpp>
#include <boost/asio/streambuf.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <boost/beast/http/basic_dynamic_body.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/read.hpp>

namespace web {

namespace beast = boost::beast;
using asio::ip::tcp;
using boost::system::system_error;
using std::chrono::steady_clock;

using body = http::basic_dynamic_body<beast::flat_buffer>;

inline constexpr std::size_t buffer_size = 16 << 10;  ///< Also the limit for a message's header.
inline constexpr std::ptrdiff_t max_header_lines = 128;

/// Thrown for a message that breaks a rule or a limit. The client receives `code`.
struct bad_message : std::runtime_error {
  bad_message(status given, const std::string& text) : runtime_error(text), code(given) {}
  status code;
};

/// Parses IP:PORT or [IPV6]:PORT. Throws if the address is invalid.
tcp::endpoint parse_endpoint(const std::string& address);

awaitable<void> sleep_for(steady_clock::duration time);

/// Removes the fields that concern one connection only (RFC 9110, section 7.6.1).
void remove_hop_by_hop(http::fields& fields);

/// Appends each header field to `to`, as a line of HTTP.
void append_fields(const http::fields& fields, std::string& to);

/// Reads HTTP messages from a client or a backend. The caller sets the deadlines on `stream`.
struct connection {
  explicit connection(tcp::socket socket) : stream(std::move(socket)) {}

  template <bool IsRequest>
  awaitable<void> read_header(http::parser<IsRequest, body>& parser) {
    // Read the whole header and check its size before parsing it. Beast's own size limit doesn't
    // catch a header that arrives line by line.
    boost::system::error_code error;
    const std::size_t size = co_await asio::async_read_until(
        stream, input, "\r\n\r\n", asio::redirect_error(use_awaitable, error));
    const auto* text = static_cast<const char*>(input.data().data());
    if (error == asio::error::not_found || std::count(text, text + size, '\n') > max_header_lines)
      throw bad_message(status::request_header_fields_too_large, "the header is too large");
    if (error) throw system_error(error);
    parser.header_limit(buffer_size);
    input.consume(parser.put(input.data(), error));
    if (error) throw system_error(error);

    // Beast rejects contradictory lengths, but ignores a transfer coding that it doesn't know.
    const auto& header = parser.get();
    if (header.count(http::field::transfer_encoding) != 0 &&
        (header.version() < 11 ||
         !beast::iequals(header[http::field::transfer_encoding], "chunked"))) {
      throw bad_message(status::bad_request, "Transfer-Encoding must be chunked or absent");
    }
  }

  /// Appends up to `buffer_size` bytes to the body of the parser's message; maybe none.
  template <bool IsRequest>
  awaitable<void> read_piece(http::parser<IsRequest, body>& parser) {
    input.prepare(buffer_size - input.size());  // Beast reads only as much as there is room for.
    co_await http::async_read_some(stream, input, parser, use_awaitable);
  }

  beast::tcp_stream stream;
  asio::streambuf input{buffer_size};
};

/// A client's connection, and what its current request expects of the response.
struct client : connection {
  using connection::connection;

  /// Reads a whole request, and passes its body to `append` piece by piece. The header then has no
  /// hop-by-hop fields. Throws bad_message, which the server turns into an error response.
  awaitable<void> read_request(http::request_header<>& header, std::size_t max_body,
                               std::function<void(std::string_view)> append);

  /// Formats the status line and the header of a response, with the version and the Connection
  /// field that suit this client. The header must say how the body ends.
  std::string begin_response(response& outgoing);

  awaitable<void> send(std::string bytes);
  awaitable<void> reply(response outgoing);

  /// Sends the header of a response whose body follows through send(), and ends with the
  /// connection. The client counts as idle meanwhile, so that streams can't lock new clients out.
  awaitable<void> begin_stream(response outgoing);

  /// Records that the server is waiting for the client to send or read, and allows it `timeout` for
  /// that.
  void start_waiting(steady_clock::duration timeout);
  void stop_waiting() { waiting_since = steady_clock::time_point::max(); }

  /// Credits the client for transferred bytes: moves `waiting_since` forward by the time that they
  /// would take at the lowest acceptable rate. A slower client therefore falls behind, and counts
  /// as stalled. The deadline of the stream doesn't change.
  void count_progress(std::size_t bytes);

  /// When the server started waiting for this client, or max() if it is not waiting.
  steady_clock::time_point waiting_since = steady_clock::now();
  unsigned version = 11;  ///< The request's HTTP version: 11 is HTTP/1.1.
  bool is_head = false;   ///< The request's method is HEAD, so the response has no body.
  bool keep_alive = false;
  bool is_streaming = false;
  bool is_idle = true;      ///< The header of its next request has not arrived.
  bool must_close = false;  ///< The server is shutting down, so the next response is the last.
};

/// Idle connections to the backends. A connection is reused only under the same key. This is an
/// Asio service, so each io_context has one pool, which is destroyed with it.
class connection_pool : public asio::execution_context::service {
 public:
  static inline asio::execution_context::id id;
  explicit connection_pool(asio::execution_context& context) : service(context) {}

  /// Returns an idle connection with this key, or else a socket that isn't open.
  tcp::socket take(const std::string& key, const asio::any_io_executor& executor) {
    // Drop connections that have been idle for 1 s. Backends wait longer before they close one, so
    // a request is never sent on a connection that the backend is just closing.
    const auto oldest = steady_clock::now() - std::chrono::seconds(1);
    idle_.remove_if([oldest](const entry& each) { return each.idle_since < oldest; });
    const auto found = std::ranges::find(idle_, key, &entry::key);
    if (found == idle_.end()) return tcp::socket(executor);
    tcp::socket socket = std::move(found->socket);
    idle_.erase(found);
    // An idle socket must have nothing to read. Otherwise the backend has closed the connection or
    // has sent stray bytes.
    char byte = 0;
    const bool is_usable =
        ::recv(socket.native_handle(), &byte, 1, MSG_DONTWAIT) < 0 && errno == EAGAIN;
    return is_usable ? std::move(socket) : tcp::socket(executor);
  }

  void give_back(const std::string& key, tcp::socket socket) {
    idle_.push_front({key, std::move(socket), steady_clock::now()});
    if (idle_.size() > max_idle_) idle_.pop_back();
  }

 private:
  struct entry {
    std::string key;
    tcp::socket socket;
    steady_clock::time_point idle_since;
  };

  void shutdown() override { idle_.clear(); }

  std::size_t max_idle_ = clients_allowed(1024) / 4;
  std::list<entry> idle_;  ///< The newest first.
};

}  // namespace web
