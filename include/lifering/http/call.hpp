// What the functions of http_options get and return. <lifering/http.hpp> includes this header.
#pragma once

#include <functional>
#include <lifering/detail/config.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering {

namespace http_detail {
class open_call;
struct call_access;
}  // namespace http_detail

/// A request as the key function and the handler see it. Nothing is decoded or authenticated.
struct LIFERING_API http_request {
  std::string method;  ///< For example, "GET".
  std::string target;  ///< The path and the query, such as "/carts/acme?page=2".

  /// The names and values in their order, without hop-by-hop headers and `Content-Length`.
  std::vector<std::pair<std::string, std::string>> headers;

  std::string body;  ///< The first http_options::max_buffered_body bytes of the body.
  bool is_body_truncated =
      false;  ///< Whether the body is longer than `body`. Never so in a handler.

  /// The value of the header with this name, ignoring case. Empty if there is none. If the key
  /// function reads a name that is repeated, the client gets status 400, because your server might
  /// pick another line.
  std::string header(std::string_view name) const;

  /// The target without its query.
  std::string_view path() const noexcept {
    return std::string_view(target).substr(0, target.find('?'));
  }
};

/// The response of a handler. If it is invalid, the client gets status 500, and the log says why.
struct http_response {
  int status = 200;  ///< 200 to 599.

  /// At most 128, with 16 KiB together. A name must be an HTTP token, and a value must have no
  /// control character but a tab. The router replaces `Content-Length` and the hop-by-hop headers.
  /// The default `Content-Type` is text/plain.
  std::vector<std::pair<std::string, std::string>> headers{};

  std::string body{};  ///< It is not sent after HEAD, or with status 204 or 304.
};

/// One request that awaits the response of http_options::handler. Copies refer to the same request.
/// They are thread-safe, and may outlive the router.
///
/// Only the first respond() or route_again() counts. Without either, the client gets status 500
/// when the last copy is destroyed, or 504 after http_options::response_timeout.
class LIFERING_API http_call {
 public:
  /// Both are valid while a copy of this call exists.
  const http_request& request() const noexcept;
  const std::string& key() const noexcept;

  /// Doesn't block.
  void respond(http_response response) const;

  /// Declares that the request has had no effect, because its key has moved. The router sends it to
  /// the key's owner.
  void route_again() const;

 private:
  friend http_detail::call_access;
  friend http_detail::open_call;
  explicit http_call(std::shared_ptr<http_detail::open_call> state) noexcept
      : state_(std::move(state)) {}

  std::shared_ptr<http_detail::open_call> state_;
};

namespace http_detail {

/// What http_dispatch() needs beyond the public functions.
struct LIFERING_API call_access {
  /// Runs `work` on the router's thread as a part of the handler, if the client still waits by
  /// then. If runs_inline(), it runs inside this call.
  static void run(const http_call& call, std::function<void()> work);
  static bool runs_inline(const http_call& call) noexcept;
  /// `cancel` runs on the router's thread when the client stops waiting. Only the handler may call
  /// this.
  static void on_cancel(const http_call& call, std::function<void()> cancel);
  /// Responds that the request has not been executed.
  static void reject(const http_call& call, int status, const std::string& cause);
};

}  // namespace http_detail
}  // namespace lifering
