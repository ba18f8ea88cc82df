#include "client/http.hpp"

#include <poll.h>
#include <sys/socket.h>

#include <cerrno>

#include "base/percent_encoding.hpp"
#include "base/system/descriptor.hpp"
#include "base/system/socket_address.hpp"
#include "base/system/sockets.hpp"
#include "base/text.hpp"

namespace lifering::client_detail {
namespace {

using std::chrono::steady_clock;

/// The largest ring table has 2^22 segments with a two-byte owner each, which is 8 MiB. The other
/// 8 MiB leave room for the list of members.
constexpr std::size_t max_response_bytes = 16 << 20;

/// Waits until the socket is ready for `events`. Throws errc::timed_out or errc::canceled.
void await_socket(int socket, short events, steady_clock::time_point deadline, int cancel) {
  pollfd waits[] = {{socket, events, 0}, {cancel, POLLIN, 0}};
  while (waits[0].revents == 0) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - steady_clock::now());
    if (left.count() <= 0) throw std::system_error(errc::timed_out);
    if (::poll(waits, 2, static_cast<int>(left.count())) < 0 && errno != EINTR) base::checked(-1);
    if (waits[1].revents != 0) throw std::system_error(errc::canceled);
  }
}

/// Sends the request, and returns all bytes of the response. Throws std::system_error.
std::string exchange(const http_server& server, const http_request& request) {
  const auto* tcp = std::get_if<endpoint>(&server);
  auto text = "GET " + request.target + " HTTP/1.0\r\nHost: ";
  text += tcp ? tcp->to_string() : "localhost";
  if (!request.bearer_token.empty()) text += "\r\nAuthorization: Bearer " + request.bearer_token;
  text += "\r\n\r\n";

  const auto address = std::visit([](const auto& at) { return base::socket_address(at); }, server);
  const base::descriptor socket(base::open_socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK));
  if (::connect(socket.get(), address.get(), address.size()) != 0 && errno != EINPROGRESS)
    base::checked(-1);
  // We don't wait here for the non-blocking connect() to finish. If it fails, send() reports why.
  auto deadline = steady_clock::now() + request.connect_timeout;
  for (std::size_t sent = 0; sent < text.size();) {
    await_socket(socket.get(), POLLOUT, deadline, request.cancel_descriptor);
    sent += static_cast<std::size_t>(
        base::checked(::send(socket.get(), &text[sent], text.size() - sent, MSG_NOSIGNAL)));
  }

  deadline = steady_clock::now() + request.response_timeout;
  std::string response;
  for (char buffer[1 << 16]; response.size() <= max_response_bytes;) {
    await_socket(socket.get(), POLLIN, deadline, request.cancel_descriptor);
    const auto size = base::checked(::recv(socket.get(), buffer, sizeof buffer, 0));
    if (size == 0) return response;
    response.append(buffer, static_cast<std::size_t>(size));
  }
  throw std::system_error(errc::not_a_member, "the response is larger than 16 MiB");
}

/// Extracts the cluster id from the content type. It takes only characters that are safe to send
/// back in a request.
std::string cluster_id_in(std::string_view headers) {
  constexpr std::string_view prefix = "application/octet-stream; cluster=";
  constexpr std::size_t max_length = 3 * 64;
  const auto found = headers.find(prefix);
  if (found == headers.npos) return {};
  const auto rest = headers.substr(found + prefix.size(), max_length);
  const std::string allowed = std::string(base::unreserved_characters) + '%';
  return std::string(rest.substr(0, rest.find_first_not_of(allowed)));
}

}  // namespace

std::string redacted_first_line(std::string_view text, std::string_view bearer_token) {
  constexpr std::size_t max_line = 300;
  std::string line;
  while (!text.empty() && text.front() != '\n' && line.size() < max_line) {
    const bool is_secret = !bearer_token.empty() && text.starts_with(bearer_token);
    line += is_secret ? "[token]" : text.substr(0, 1);
    text.remove_prefix(is_secret ? bearer_token.size() : 1);
  }
  return line;
}

result<http_response> http_get(const http_server& server, const http_request& request) try {
  constexpr std::string_view version = "HTTP/1.x ";
  constexpr std::string_view end_of_headers = "\r\n\r\n";
  http_response response{.body = exchange(server, request)};
  const std::string_view text = response.body;
  const auto end = text.find(end_of_headers);
  if (end == text.npos || end < version.size() || !text.starts_with("HTTP/1.") ||
      !base::parse_number(text.substr(version.size(), 3), response.status)) {
    return failure(errc::not_a_member,
                   "the response is truncated or not HTTP: " +
                       base::quoted_start(redacted_first_line(text, request.bearer_token)));
  }
  response.cluster = cluster_id_in(text.substr(0, end));
  response.body.erase(0, end + end_of_headers.size());
  return response;
} catch (const std::system_error& error) {
  const bool is_lifering_error = error.code().category() == error_category();
  return failure(is_lifering_error ? error.code() : make_error_code(errc::unreachable),
                 error.what());
}

}  // namespace lifering::client_detail
