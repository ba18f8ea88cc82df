// A minimal HTTP client for ring_client, which sends each GET request on a new connection. The
// request says HTTP/1.0, so the response is never chunked, and ends when the server closes the
// connection.
#pragma once

#include <chrono>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <string>
#include <string_view>
#include <variant>

namespace lifering::client_detail {

/// A TCP address, or the path of a Unix socket.
using http_server = std::variant<endpoint, std::string>;

struct http_request {
  std::string target;        ///< The path and the query, percent-encoded.
  std::string bearer_token;  ///< Not sent if it is empty.
  std::chrono::milliseconds connect_timeout;
  std::chrono::milliseconds response_timeout;  ///< From the request to the last byte.
  int cancel_descriptor;  ///< A descriptor that cancels the request by becoming readable.
};

struct http_response {
  int status = 0;
  std::string body{};
  /// The id of the server's cluster, percent-encoded, from the parameter `cluster` of the
  /// Content-Type header. Empty if that is missing.
  std::string cluster{};
};

/// The beginning of what a server has sent, for an error message. A server may repeat our request,
/// so the bearer token is replaced by a placeholder.
std::string redacted_first_line(std::string_view text, std::string_view bearer_token);

/// Sends a GET request and blocks until the response is complete. It fails with errc::unreachable,
/// timed_out or canceled, or with not_a_member if the response is not HTTP or is larger than any
/// ring table can be.
result<http_response> http_get(const http_server& server, const http_request& request);

}  // namespace lifering::client_detail
