// JSON over HTTP or HTTPS, by libcurl, for the stores in Kubernetes and in etcd. It is all in this
// header, because each of those is a separate library.
#pragma once

#include <curl/curl.h>

#include <algorithm>
#include <chrono>
#include <list>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "base/system/sockets.hpp"
#include "base/text.hpp"
#include "base/threads/thread.hpp"
#include "ownership/stores/host_lookups.hpp"

namespace lifering::ownership_detail {

/// The servers of one store, any of which can take any request, and the TLS files for them.
struct http_servers {
  std::vector<std::string> urls;  ///< Each is `SCHEME://HOST:PORT`.
  // Paths of PEM files, each of which may be empty. Without `ca` the system's authorities apply.
  std::string ca{};
  std::string certificate{};
  std::string key{};
  host_lookups lookups{};
};

struct http_request {
  const char* method = "GET";
  std::string path{};
  std::string body{};
  std::string authorization{};  ///< The value of that header, or empty.
};

struct http_response {
  std::string server{};   ///< The server's URL.
  std::string address{};  ///< The IP address to connect to. Empty if the URL contains it.
  long status = 0;        ///< 0 if there is no response. Then `body` has the reason.
  std::string body{};
  std::chrono::seconds retry_after{};
  errc code = errc::unreachable;  ///< The error to report if this response is a failure.
  bool was_sent = false;          ///< If false, the server has seen nothing of the request's body.

  /// Whether there is no response, or the server or a proxy reports an internal error.
  bool is_broken() const { return status == 0 || status >= 500; }

  /// Describes the error. etcd and Kubernetes explain it in the JSON field "message", but a proxy
  /// in front of them may send any text.
  std::string explanation() const {
    if (status == 0) return body;
    const auto parsed = nlohmann::json::parse(body, nullptr, false);
    const auto message = parsed.find("message");
    return "status " + std::to_string(status) + ", " +
           (message != parsed.end() && message->is_string()
                ? base::in_one_line(message->get<std::string>())
                : base::quoted_start(first_line(body)));
  }
};

/// Thrown with the responses that have ended a call. There is at least one.
struct http_failure {
  std::vector<http_response> responses;
};

/// A connection to one address of one server, for a connection_pool. It is not thread-safe.
class http_connection {
 public:
  /// Connects by sending the request `probe` to all addresses of all servers concurrently, and
  /// keeps the first server whose response `is_good`. Trying them in turn would cost a timeout for
  /// each dead one, and a connection alone proves nothing, since it may end at a proxy. If there is
  /// only one address, no probe is sent. Throws an http_failure if no server is good.
  http_connection(http_servers& servers, const http_request& probe,
                  bool (*is_good)(const http_response&), deadline_type deadline)
      : servers_(servers) {
    const base::sigpipe_suppressed no_sigpipe;
    std::vector<std::string> unresolved = servers.urls;
    std::list<transfer> running;
    http_failure failure;
    while (!unresolved.empty() || !running.empty()) {
      for (const std::string& url : std::exchange(unresolved, {})) {
        const std::optional<host_addresses> found = addresses_of(url);
        if (!found && milliseconds_until(deadline) > 0) {
          unresolved.push_back(url);
        } else if (!found) {
          failure.responses.push_back(
              {.server = url, .body = host_lookups::timeout_text, .code = errc::timed_out});
        } else if (found->addresses.empty()) {
          failure.responses.push_back({.server = url, .body = found->error});
        } else if (found->addresses.size() == 1 && servers.urls.size() == 1) {
          chosen_ = {url, found->addresses.front()};
          return;
        } else {
          for (const std::string& address : found->addresses)
            running.emplace_back(*this, http_response{url, address}, probe, deadline);
        }
      }
      const bool is_waiting_for_dns = !unresolved.empty() || running.empty();
      const auto response =
          advance(running, is_waiting_for_dns ? host_lookups::poll_interval : long_wait);
      if (!response) continue;
      if (is_good(*response)) {
        chosen_ = {response->server, response->address};
        return;
      }
      failure.responses.push_back(*response);
    }
    throw failure;
  }

  /// libcurl reconnects automatically if the server has closed the connection.
  static bool is_open() { return true; }

  /// Sends the request and waits for the response. A request with a body is never resent
  /// automatically.
  http_response send(const http_request& request, deadline_type deadline) {
    const base::sigpipe_suppressed no_sigpipe;
    std::list<transfer> running;
    running.emplace_back(*this, chosen_, request, deadline);
    for (;;) {
      if (std::optional<http_response> response = advance(running, long_wait))
        return std::move(*response);
    }
  }

 private:
  /// How long to wait for socket events. libcurl returns earlier if a transfer times out.
  static constexpr std::chrono::milliseconds long_wait{1000};

  /// One request to one server. The destructor abandons it.
  class transfer {
   public:
    transfer(const http_connection& owner, http_response to, const http_request& request,
             deadline_type deadline)
        : connections_(owner.connections_.get()), response_(std::move(to)), unsent_(request.body) {
      const http_servers& files = owner.servers_;
      const std::string& address = response_.address;
      if (!address.empty()) {  // The URL still names the host whose certificate we expect.
        const bool is_v6 = address.find(':') != address.npos;
        connect_to_ = curl_slist_append(
            nullptr, ("::" + (is_v6 ? '[' + address + ']' : address) + ':').c_str());
        set(CURLOPT_CONNECT_TO, connect_to_);
      }
      headers_ = curl_slist_append(nullptr, "Content-Type: application/json");
      curl_slist_append(headers_, "Expect:");
      if (!request.authorization.empty())
        curl_slist_append(headers_, ("Authorization: " + request.authorization).c_str());
      set(CURLOPT_URL, (response_.server + request.path).c_str());
      set(CURLOPT_CUSTOMREQUEST, request.method);
      set(CURLOPT_HTTPHEADER, headers_);
      set(CURLOPT_USERAGENT, "lifering");
      if (!request.body.empty()) {
        // Supply the body through a callback, so that libcurl can't resend it after a reused
        // connection breaks. A write that has succeeded would be rejected when retried.
        set(CURLOPT_POST, 1L);
        set(CURLOPT_POSTFIELDSIZE, static_cast<long>(request.body.size()));
        set(CURLOPT_READFUNCTION, &supply_request_body);
        set(CURLOPT_READDATA, this);
      }
      if (!files.ca.empty()) {
        set(CURLOPT_CAINFO, files.ca.c_str());
        set(CURLOPT_CAPATH, nullptr);
      }
      if (!files.certificate.empty()) set(CURLOPT_SSLCERT, files.certificate.c_str());
      if (!files.key.empty()) set(CURLOPT_SSLKEY, files.key.c_str());
      set(CURLOPT_KEYPASSWD, "");  // Otherwise OpenSSL would prompt at the terminal.
      set(CURLOPT_PROXY, "");
      // Use HTTP/1.1. With HTTP/2, libcurl would keep using a dead server's connection after a
      // timeout.
      set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
      set(CURLOPT_TIMEOUT_MS, static_cast<long>(std::max(milliseconds_until(deadline), 1)));
      set(CURLOPT_NOSIGNAL, 1L);
      set(CURLOPT_OPENSOCKETFUNCTION, &open_socket);
      set(CURLOPT_ERRORBUFFER, error_);
      set(CURLOPT_WRITEFUNCTION, &append_response_body);
      set(CURLOPT_WRITEDATA, this);
      if (curl_multi_add_handle(connections_, handle_) != CURLM_OK) throw std::bad_alloc();
    }

    transfer(const transfer&) = delete;
    transfer& operator=(const transfer&) = delete;

    ~transfer() {
      curl_multi_remove_handle(connections_, handle_);
      curl_easy_cleanup(handle_);
      curl_slist_free_all(headers_);
      curl_slist_free_all(connect_to_);
    }

    CURL* handle() const { return handle_; }

    http_response finish(CURLcode outcome) {
      if (outcome == CURLE_OK) {
        curl_off_t seconds = 0;
        curl_easy_getinfo(handle_, CURLINFO_RESPONSE_CODE, &response_.status);
        curl_easy_getinfo(handle_, CURLINFO_RETRY_AFTER, &seconds);
        response_.retry_after = std::chrono::seconds(seconds);
      } else if (outcome == CURLE_SEND_FAIL_REWIND) {
        response_.body = "connection closed before a response was received";
      } else {
        response_.body = *error_ != '\0' ? error_ : curl_easy_strerror(outcome);
      }
      if (outcome == CURLE_OPERATION_TIMEDOUT) response_.code = errc::timed_out;
      return std::move(response_);
    }

   private:
    /// The size limit of a response, so that a broken server can't fill our memory. It is enough
    /// for a listing of about 30,000 members.
    static constexpr std::size_t max_response = std::size_t{64} << 20;

    template <class Value>
    void set(CURLoption option, Value value) {
      curl_easy_setopt(handle_, option, value);
    }

    static std::size_t supply_request_body(char* into, std::size_t, std::size_t room, void* owner) {
      transfer& self = *static_cast<transfer*>(owner);
      const std::size_t size = self.unsent_.copy(into, room);
      self.unsent_.remove_prefix(size);
      self.response_.was_sent = true;
      return size;
    }

    static std::size_t append_response_body(char* bytes, std::size_t, std::size_t size,
                                            void* owner) {
      std::string& body = static_cast<transfer*>(owner)->response_.body;
      return body.append(bytes, size).size() <= max_response ? size : 0;
    }

    static curl_socket_t open_socket(void*, curlsocktype, curl_sockaddr* to) {
      return base::open_socket(to->family, to->socktype);
    }

    CURLM* const connections_;  ///< libcurl's multi handle, which keeps the open connections.
    CURL* const handle_ = curl_easy_init();
    curl_slist* headers_ = nullptr;
    /// The value of CURLOPT_CONNECT_TO, which selects the server's IP address.
    curl_slist* connect_to_ = nullptr;
    http_response response_;
    std::string_view unsent_;  ///< The rest of the request body.
    char error_[CURL_ERROR_SIZE] = "";
  };

  std::optional<host_addresses> addresses_of(const std::string& url) {
    const std::size_t host = url.find("://") + 3;
    if (url[host] == '[') return host_addresses{{""}};
    return servers_.lookups.take(url.substr(host, url.find_first_of(":/", host) - host));
  }

  /// Returns the response of a transfer that has ended. If there is none, waits for at most
  /// `timeout`.
  std::optional<http_response> advance(std::list<transfer>& running,
                                       std::chrono::milliseconds timeout) {
    int count = 0;
    if (const CURLMcode error = curl_multi_perform(connections_.get(), &count))
      throw store_error{errc::unreachable, std::string("libcurl: ") + curl_multi_strerror(error)};
    const CURLMsg* const ended = curl_multi_info_read(connections_.get(), &count);
    if (ended == nullptr) {
      curl_multi_poll(connections_.get(), nullptr, 0, static_cast<int>(timeout.count()), nullptr);
      return std::nullopt;
    }
    const auto done = std::ranges::find(running, ended->easy_handle, &transfer::handle);
    http_response response = done->finish(ended->data.result);
    running.erase(done);
    return response;
  }

  /// Creates a libcurl multi handle, which runs the transfers and keeps their connections open.
  static CURLM* open_connections() {
    [[maybe_unused]] static const CURLcode once = curl_global_init(CURL_GLOBAL_DEFAULT);
    return curl_multi_init();
  }

  static void close_connections(CURLM* connections) {
    const base::sigpipe_suppressed no_sigpipe;
    curl_multi_cleanup(connections);
  }

  http_servers& servers_;
  const std::unique_ptr<CURLM, void (*)(CURLM*)> connections_{open_connections(),
                                                              close_connections};
  /// The server that this connection uses. Only `server` and `address` are set.
  http_response chosen_;
};

/// Like as_result(), and also returns an error that names `server` if its JSON is malformed.
template <class Work>
auto as_json_result(const std::string& server, Work work) -> result<decltype(work())> try {
  return as_result(work);
} catch (const nlohmann::json::exception& error) {
  return failure(errc::unreachable, server + ": failed to parse the response: " + error.what());
}

}  // namespace lifering::ownership_detail
