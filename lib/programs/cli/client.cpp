// Finding a member's control address, and sending HTTP requests to it.
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <lifering/cluster/endpoint.hpp>

#include "base/system/socket_address.hpp"
#include "cli.hpp"
#include "http_client/session.hpp"
#include "internal/build_version.hpp"
#include "net/dns/name_lookup.hpp"

namespace cli {
namespace {

namespace base = lifering::base;
namespace http_client = lifering::http_client;

constexpr int max_response_depth =
    16;  ///< How deeply the JSON in a member's response may be nested.

using std::chrono::milliseconds, std::chrono::steady_clock;

/// A shorter timeout is meant for the member's work, and not for its first sign of life.
constexpr milliseconds min_probe_timeout{1000};

/// The name's addresses, as destination::resolved. libcurl's own lookup can't be abandoned.
std::string look_up(const std::string& host, std::uint16_t port, milliseconds timeout) {
  lifering::net::name_lookup lookup({.host = host, .port = port},
                                    {.includes_unconfigured_families = true});
  lookup.begin();
  const auto found = lookup.wait(timeout);
  if (!found || found->error) {
    throw failure(exit_try_again, "failed to look up " + host + ": " +
                                      (found ? found->error.message() : "the request timed out"));
  }
  std::string list;
  for (const lifering::endpoint& each : found->addresses)
    list += (list.empty() ? ':' : ',') + base::bracketed_if_v6(base::host_part(each.to_string()));
  return host + ':' + std::to_string(port) + list;
}

http_client::destination destination_of(const client::settings& given) {
  if (base::is_socket_path(given.address)) {
    if (::access(given.address.c_str(), W_OK) != 0 && errno == EACCES)
      throw failure(exit_failed, "permission denied for socket " + given.address +
                                     "; run this command as the user that runs the member");
    return http_client::at_socket(given.address);
  }
  const auto [address, uses_tls] = http_client::control_url(given.address);
  const auto parts = base::split_address(address);
  // libcurl checks an IPv6 address, whose zone may be the name of an interface.
  const bool is_ip = address.starts_with('[') || lifering::endpoint::parse(address);
  if (!parts || parts->port.value_or(0) == 0 || !(is_ip || base::is_host_name(parts->host))) {
    throw failure(exit_usage,
                  "invalid control address \"" + address +
                      "\": expected HOST:PORT, https://HOST[:PORT] or a Unix socket path");
  }
  http_client::destination to = http_client::at_address(address, uses_tls, given.ca_file);
  if (!is_ip) to.resolved = look_up(std::string(parts->host), *parts->port, given.timeout);
  return to;
}

/// Returns a response that is still pending after a timeout.
http_client::response exchange(const client::settings& given, const http_client::request& request,
                               const std::function<void(std::string&)>& consume) {
  auto began = steady_clock::now();
  const http_client::destination to = destination_of(given);
  http_client::session session;
  http_client::transfer transfer(session, to, request, {});
  // A second request tells a member that works on a slow command from one that is silent.
  std::optional<http_client::transfer> probe;
  http_client::response& received = transfer.received();
  while (transfer.is_pending()) {
    const bool is_running = probe && probe->received().ending == http_client::outcome::complete;
    const bool needs_probe = !probe && given.grace.count() > 0;
    const auto limit = needs_probe  ? given.timeout / 2
                       : is_running ? given.timeout + given.grace
                       : probe      ? std::max(given.timeout, min_probe_timeout)
                                    : given.timeout;
    const auto left = std::chrono::ceil<milliseconds>(began + limit - steady_clock::now());
    if (left.count() <= 0 && !needs_probe) break;
    if (left.count() <= 0) {
      probe.emplace(session, to, http_client::request{.path = "/ready"}, milliseconds{});
      continue;
    }
    const std::size_t size_before = received.body.size();
    session.advance(left);
    if (!consume || received.body.size() == size_before) continue;
    consume(received.body);
    began = steady_clock::now();
  }
  return std::move(received);
}

/// Whether a crashed process has left this socket file behind.
bool is_stale_socket(const std::string& path) {
  const base::socket_address address(path);
  const int probe = ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
  const bool connection_refused =
      ::connect(probe, address.get(), address.size()) != 0 && errno == ECONNREFUSED;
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

}  // namespace

std::string default_address() {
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
  using enum http_client::outcome;
  auto received = exchange(
      given_,
      {method, target, "", given_.bearer_token.empty() ? "" : "Bearer " + given_.bearer_token},
      consume);
  if (received.is_untrusted) {
    throw failure(exit_failed, "failed to verify the certificate of " + given_.address + ": " +
                                   received.error + "; name its authority with --ca-file");
  }
  if (received.ending == failed && http_client::control_url(given_.address).uses_tls)
    throw failure(exit_try_again, "no response from " + given_.address + ": " + received.error);
  if (received.ending == too_large)
    throw failure(exit_failed, "the response from " + given_.address + " is too large");
  if (received.ending == not_connected)
    throw failure(exit_try_again,
                  "failed to connect to " + given_.address + "; is the member running?");
  if (received.ending != complete)
    throw failure(exit_try_again, "no response from " + given_.address +
                                      ": the request timed out or the connection was closed");
  std::string& body = received.body;
  if (received.status == 200) return std::move(body);
  // The server may repeat our request in its response, and our error message must not show the
  // bearer token.
  for (std::size_t at = 0;
       !given_.bearer_token.empty() && (at = body.find(given_.bearer_token, at)) != body.npos;
       at += 7)
    body.replace(at, given_.bearer_token.size(), "[token]");
  if (received.status == 401) {
    throw failure(exit_failed,
                  given_.address +
                      (given_.bearer_token.empty() ? " requires a bearer token"
                                                   : " rejected the bearer token") +
                      "; specify the token with --control-token-file or LIFERING_CONTROL_TOKEN");
  }
  if ((received.status >= 502 && received.status <= 504) && !body.starts_with('{')) {
    throw failure(exit_try_again, "the proxy at " + given_.address + " responded with status " +
                                      std::to_string(received.status) + "; is the member running?");
  }
  const auto response = parse_response(body, given_.address);
  throw failure(received.status == 503   ? exit_try_again
                : received.status == 400 ? exit_usage
                                         : exit_failed,
                response.value("error", "status " + std::to_string(received.status)), response);
}

json client::request_json(const char* method, const std::string& path, const query& values) const {
  std::string target = path;
  for (const auto& [name, value] : values)
    target += (target == path ? '?' : '&') + name + '=' + base::percent_encoded(value);
  return parse_response(send(method, target), given_.address);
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
        on_event(parse_response(body.substr(field.size(), end - field.size()), given_.address));
      body.erase(0, end + 2);
    }
  });
  throw failure(exit_try_again, "the member at " + given_.address + " has stopped");
}

}  // namespace cli
