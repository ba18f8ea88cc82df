// Finding a member's control address, and sending HTTP requests to it.
#include <httplib.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/detail/build_version.hpp>

#include "cli.hpp"

namespace cli {
namespace {

constexpr std::size_t max_response_bytes = 64 << 20;
constexpr int max_response_depth =
    16;  ///< How deeply the JSON in a member's response may be nested.

httplib::Client connect_to(std::string address) {
  if (constexpr std::string_view scheme = "http://"; address.starts_with(scheme)) {
    address.erase(0, scheme.size());
    if (address.ends_with('/')) address.pop_back();
  } else if (address.find('/') != address.npos || address.ends_with(".sock")) {
    if (::access(address.c_str(), W_OK) != 0 && errno == EACCES)
      throw failure(exit_failed, "permission denied for socket " + address +
                                     "; run this command as the user that runs the member");
    httplib::Client http(address, 80);
    http.set_address_family(AF_UNIX);
    http.set_default_headers({{"Host", "localhost"}});
    return http;
  }
  const auto colon = std::min(address.rfind(':'), address.size());
  const auto port = lifering::endpoint::parse("0.0.0.0" + address.substr(colon));
  if (!port || port->port == 0 || colon == 0)
    throw failure(exit_usage, "invalid control address \"" + address +
                                  "\": expected HOST:PORT or a Unix socket path");
  const std::size_t bracket = address.starts_with('[') ? 1 : 0;
  httplib::Client http(address.substr(bracket, colon - 2 * bracket), port->port);
  http.set_default_headers({{"Host", address}});
  return http;
}

/// Whether a crashed process has left this socket file behind.
bool is_stale_socket(const std::string& path) {
  sockaddr_un address{AF_UNIX, {}};
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  const int probe = ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
  const bool connection_refused =
      ::connect(probe, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0 &&
      errno == ECONNREFUSED;
  ::close(probe);
  return connection_refused;
}

json parse_response(const std::string& body, const std::string& address) {
  // Copying or printing a JSON value is recursive, so a deep one would overflow the stack.
  const auto limit_depth = [&](int depth, json::parse_event_t, json&) {
    if (depth <= max_response_depth) return true;
    throw failure(exit_failed, "the response from " + address + " is nested too deeply");
  };
  auto response = json::parse(body, limit_depth, false);
  if (response.is_object()) return response;
  throw failure(exit_failed,
                "unexpected response from " + address +
                    ": expected a JSON object; check that this is a member's control address");
}

/// Turns off cpp-httplib's percent-encoding, because our URLs are encoded already. Newer versions
/// of cpp-httplib have renamed this setting.
void disable_url_encoding(auto& http) {
  if constexpr (requires { http.set_path_encode(false); }) {
    http.set_path_encode(false);
  } else {
    http.set_url_encode(false);
  }
}

}  // namespace

std::string default_address() {
  if (const char* value = std::getenv("LIFERING_CONTROL"); value && *value) return value;
  std::set<std::string> directories{"/run/lifering"};
  if (const char* runtime_directory = std::getenv("XDG_RUNTIME_DIR"))
    directories.insert(runtime_directory + std::string("/lifering"));
  std::set<std::string> sockets;
  std::error_code ignored;
  for (const auto& directory : directories) {
    for (const auto& file : std::filesystem::directory_iterator(directory, ignored))
      if (file.is_socket(ignored)) sockets.insert(file.path());
  }
  if (sockets.size() > 1) std::erase_if(sockets, is_stale_socket);
  if (sockets.size() == 1) return *sockets.begin();
  if (!sockets.empty())
    throw failure(exit_usage,
                  "found multiple control sockets; select one with --at: " + joined(sockets));
  throw failure(exit_try_again,
                "no control socket found in " + joined(directories) +
                    "; specify the member's control address with --at or LIFERING_CONTROL");
}

std::string client::send(const char* method, const std::string& target,
                         const std::function<void(std::string&)>& consume) const {
  auto http = connect_to(address_);
  disable_url_encoding(http);
  http.set_connection_timeout(timeout_);
  http.set_read_timeout(timeout_);
  if (!bearer_token_.empty()) http.set_bearer_token_auth(bearer_token_.c_str());
  std::string body;
  httplib::Request request;
  request.method = method;
  request.path = target;
  request.content_receiver = [&](const char* data, std::size_t size, auto, auto) {
    consume(body.append(data, size));
    return body.size() <= max_response_bytes;
  };
  const auto result = http.send(request);
  if (body.size() > max_response_bytes)
    throw failure(exit_failed, "the response from " + address_ + " is too large");
  if (!result && result.error() == httplib::Error::Read)
    throw failure(exit_try_again, "no response from " + address_ +
                                      ": the request timed out or the connection was closed");
  if (!result)
    throw failure(exit_try_again, "failed to connect to " + address_ + "; is the member running?");
  if (result->status == 200) return body;
  // The server may repeat our request in its response, and our error message must not show the
  // bearer token.
  for (std::size_t at = 0;
       !bearer_token_.empty() && (at = body.find(bearer_token_, at)) != body.npos; at += 7)
    body.replace(at, bearer_token_.size(), "[token]");
  if (result->status == 401) {
    throw failure(
        exit_failed,
        address_ +
            (bearer_token_.empty() ? " requires a bearer token" : " rejected the bearer token") +
            "; specify the token with --control-token-file or LIFERING_CONTROL_TOKEN");
  }
  const auto response = parse_response(body, address_);
  throw failure(result->status == 503   ? exit_try_again
                : result->status == 400 ? exit_usage
                                        : exit_failed,
                response.value("error", "status " + std::to_string(result->status)), response);
}

json client::request_json(const char* method, const std::string& path, const query& values) const {
  const auto target = httplib::append_query_params(path.c_str(), {values.begin(), values.end()});
  return parse_response(send(method, target, [](std::string&) {}), address_);
}

failure client::unexpected_response(const json::exception& error) const {
  const std::string ours = lifering::detail::build_version();
  std::string theirs;
  try {
    const json view = get("/members");
    for (const json& each : view.at("members"))
      if (each.at("name") == view.at("self")) theirs = each.at("version");
  } catch (const std::exception&) {  // Then we can't name its version.
  }
  const std::string_view detail = error.what();  // It begins with the exception's id in brackets.
  std::string text = "failed to parse the member's response (" +
                     std::string(detail.substr(detail.find(' ') + 1)) + ')';
  if (theirs != ours) {
    text += ". The client version is " + ours + ", but the member's version is " +
            (theirs.empty() ? "unknown" : theirs) +
            "; use the lifering command from the same build as the member";
  }
  return {exit_failed, text};
}

void client::watch(const std::function<void(const json&)>& on_event) const {
  send("GET", "/events?last=0", [&](std::string& body) {
    constexpr std::string_view field = "data: ";
    for (auto end = body.find("\n\n"); end != body.npos; end = body.find("\n\n")) {
      if (body.starts_with(field))
        on_event(parse_response(body.substr(field.size(), end - field.size()), address_));
      body.erase(0, end + 2);
    }
  });
  throw failure(exit_try_again, "the member at " + address_ + " has stopped");
}

}  // namespace cli
