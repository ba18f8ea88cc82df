// The HTTP client of ring_client, the lease stores and the `lifering` command, on libcurl. It is
// all in this header, because each of its users is linked separately.
#pragma once

#include <curl/curl.h>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "base/address_text.hpp"
#include "base/input.hpp"
#include "base/system/sockets.hpp"
#include "base/threads/thread.hpp"

namespace lifering::http_client {

struct destination {
  std::string url;  ///< `SCHEME://HOST:PORT`.
  /// The IP address to connect to. Without this or `resolved`, libcurl looks up the URL's
  /// name, and the transfer's destructor waits for the lookup.
  std::string address{};
  std::string socket_path{};  ///< A Unix socket to connect to instead.
  // Paths of PEM files, each of which may be empty. Without `ca` the system's authorities apply.
  std::string ca{};
  std::string certificate{};
  std::string key{};
  /// `HOST:PORT:IP,IP...`: the result of a lookup, among which libcurl chooses. May be empty.
  std::string resolved{};

  friend bool operator==(const destination&, const destination&) = default;
};

/// A member's control address, which may lead through a TLS proxy.
struct control_url {
  /// Removes the scheme and a final slash, if the text is a URL. Checks nothing.
  explicit control_url(std::string_view text) : address(text) {
    const std::string lower = base::lower_case(text);
    uses_tls = lower.starts_with("https://");
    if (!uses_tls && !lower.starts_with("http://")) return;
    address.erase(0, address.find('/') + 2);
    if (address.ends_with('/')) address.pop_back();
    const auto parts = base::split_address(address);
    if (uses_tls && parts && !parts->port) address += ":443";
  }

  std::string address;
  bool uses_tls = false;
};

/// `address` is HOST:PORT or [IPV6]:PORT. With TLS, the authorities are those in the file `ca`, or
/// else in $SSL_CERT_FILE, or else the system's.
inline destination at_address(std::string_view address, bool uses_tls = false,
                              std::string ca = {}) {
  const char* const usual_ca = uses_tls && ca.empty() ? std::getenv("SSL_CERT_FILE") : nullptr;
  return {.url = (uses_tls ? "https://" : "http://") +
                 base::percent_encoded(address, [](char c) { return c != '%'; }),
          .ca = usual_ca != nullptr ? usual_ca : std::move(ca)};
}

inline destination at_socket(std::string path) {
  return {.url = "http://localhost", .socket_path = std::move(path)};
}

struct request {
  const char* method = "GET";
  std::string path{};           ///< With the query, percent-encoded.
  std::string body{};           ///< JSON. A request with a body is never resent automatically.
  std::string authorization{};  ///< The value of that header, or empty.
  std::size_t max_response_bytes = std::size_t{64} << 20;
  bool closes_connection = false;
  std::chrono::milliseconds connect_timeout = std::chrono::minutes(10);
};

enum class outcome : std::uint8_t {
  pending,
  complete,
  not_connected,
  timed_out,
  truncated,  ///< The server has closed the connection before the end of its response.
  not_http,
  too_large,
  failed,  ///< Any other error, such as a reset connection or a rejected certificate.
};

struct response {
  outcome ending = outcome::pending;
  long status = 0;      ///< 0 unless the response is complete.
  std::string body{};   ///< What has arrived so far.
  std::string error{};  ///< The reason for a failure.
  std::string content_type{};
  std::chrono::seconds retry_after{};
  bool is_untrusted = false;  ///< The server's certificate could not be verified.
  bool was_sent = false;  ///< If false, the server has seen nothing of the request's body.
};

/// Runs transfers on the caller's thread, and keeps their connections open. It is not thread-safe.
class session {
 public:
  /// Waits for at most `limit` until a transfer can continue, and continues all of them. Returns
  /// false if the descriptor `cancel` is readable.
  bool advance(std::chrono::milliseconds limit, int cancel = -1);

 private:
  friend class transfer;

  static CURLM* open() {
    [[maybe_unused]] static const CURLcode once = curl_global_init(CURL_GLOBAL_DEFAULT);
    return curl_multi_init();
  }

  static void close(CURLM* handle) {
    const base::sigpipe_suppressed no_sigpipe;
    curl_multi_cleanup(handle);
  }

  std::unique_ptr<CURLM, void (*)(CURLM*)> handle_{open(), close};
};

/// One request to one server. The destructor abandons it. Destroy it before its session.
class transfer {
 public:
  /// `timeout` covers everything from connecting to the last byte. With 0, there is no limit.
  transfer(session& owner, const destination& to, const request& sent,
           std::chrono::milliseconds timeout)
      : session_(owner.handle_.get()),
        unsent_(sent.body),
        max_response_bytes_(sent.max_response_bytes) {
    set_destination(to);
    set_request(to.url, sent);
    // Use HTTP/1.1. With HTTP/2, libcurl would keep using a dead server's connection after a
    // timeout.
    set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
    set(CURLOPT_TIMEOUT_MS, static_cast<long>(timeout.count()));
    set(CURLOPT_CONNECTTIMEOUT_MS, static_cast<long>(sent.connect_timeout.count()));
    set(CURLOPT_NOSIGNAL, 1L);
    set(CURLOPT_OPENSOCKETFUNCTION, &open_socket);
    set(CURLOPT_ERRORBUFFER, static_cast<char*>(error_));
    set(CURLOPT_WRITEFUNCTION, &append_response_body);
    set(CURLOPT_WRITEDATA, this);
    set(CURLOPT_PRIVATE, this);
    if (curl_multi_add_handle(session_, handle_) != CURLM_OK) finish(CURLE_FAILED_INIT);
  }

  transfer(const transfer&) = delete;
  transfer& operator=(const transfer&) = delete;

  ~transfer() {
    const base::sigpipe_suppressed no_sigpipe;
    curl_multi_remove_handle(session_, handle_);
    curl_easy_cleanup(handle_);
    curl_slist_free_all(headers_);
    curl_slist_free_all(connect_to_);
    curl_slist_free_all(resolved_);
  }

  bool is_pending() const { return response_.ending == outcome::pending; }

  /// While the transfer is pending, the caller may erase the part of the body that it has handled.
  response& received() { return response_; }

 private:
  friend class session;

  template <class Value>
  void set(CURLoption option, Value value) {
    curl_easy_setopt(handle_, option, value);
  }

  void set_destination(const destination& to) {
    if (!to.address.empty()) {  // The URL still names the host whose certificate we expect.
      const std::string rule = "::" + base::bracketed_if_v6(to.address) + ':';
      connect_to_ = curl_slist_append(nullptr, rule.c_str());
      set(CURLOPT_CONNECT_TO, connect_to_);
    }
    if (!to.resolved.empty()) {
      resolved_ = curl_slist_append(nullptr, to.resolved.c_str());
      set(CURLOPT_RESOLVE, resolved_);
    }
    if (!to.socket_path.empty()) set(CURLOPT_UNIX_SOCKET_PATH, to.socket_path.c_str());
    if (!to.ca.empty()) {
      set(CURLOPT_CAINFO, to.ca.c_str());
      set(CURLOPT_CAPATH, nullptr);
    }
    if (!to.certificate.empty()) set(CURLOPT_SSLCERT, to.certificate.c_str());
    if (!to.key.empty()) set(CURLOPT_SSLKEY, to.key.c_str());
    set(CURLOPT_KEYPASSWD, "");  // Otherwise OpenSSL would prompt at the terminal.
    set(CURLOPT_PROXY, "");
  }

  void set_request(const std::string& url, const request& sent) {
    headers_ = curl_slist_append(nullptr, "Expect:");
    if (!sent.authorization.empty())
      curl_slist_append(headers_, ("Authorization: " + sent.authorization).c_str());
    if (sent.closes_connection) {
      curl_slist_append(headers_, "Connection: close");
      set(CURLOPT_FORBID_REUSE, 1L);
    }
    if (std::string_view(sent.method) != "GET") {
      curl_slist_append(headers_, "Content-Type: application/json");
      // Supply the body through a callback, so that libcurl can't resend it after a reused
      // connection breaks. A write that has succeeded would be rejected when retried.
      set(CURLOPT_POST, 1L);
      set(CURLOPT_POSTFIELDSIZE, static_cast<long>(unsent_.size()));
      set(CURLOPT_READFUNCTION, &supply_request_body);
      set(CURLOPT_READDATA, this);
    }
    set(CURLOPT_URL, (url + sent.path).c_str());
    set(CURLOPT_CUSTOMREQUEST, sent.method);
    set(CURLOPT_HTTPHEADER, headers_);
    set(CURLOPT_USERAGENT, "lifering");
  }

  static outcome outcome_of(CURLcode code) {
    switch (code) {
      case CURLE_OK:
        return outcome::complete;
      case CURLE_URL_MALFORMAT:
      case CURLE_COULDNT_RESOLVE_HOST:
      case CURLE_COULDNT_CONNECT:
        return outcome::not_connected;
      case CURLE_OPERATION_TIMEDOUT:
        return outcome::timed_out;
      case CURLE_GOT_NOTHING:
      case CURLE_PARTIAL_FILE:
        return outcome::truncated;
      case CURLE_UNSUPPORTED_PROTOCOL:  // libcurl takes any other protocol for HTTP/0.9.
      case CURLE_WEIRD_SERVER_REPLY:
        return outcome::not_http;
      case CURLE_WRITE_ERROR:
        return outcome::too_large;
      default:
        return outcome::failed;
    }
  }

  void finish(CURLcode code) {
    response_.ending = outcome_of(code);
    response_.is_untrusted =
        code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE;
    if (code == CURLE_OK) {
      curl_off_t seconds = 0;
      const char* type = nullptr;
      curl_easy_getinfo(handle_, CURLINFO_RESPONSE_CODE, &response_.status);
      curl_easy_getinfo(handle_, CURLINFO_RETRY_AFTER, &seconds);
      curl_easy_getinfo(handle_, CURLINFO_CONTENT_TYPE, &type);
      response_.retry_after = std::chrono::seconds(seconds);
      if (type != nullptr) response_.content_type = type;
    } else if (response_.ending == outcome::too_large) {
      response_.error =
          "the response is larger than " + std::to_string(max_response_bytes_ >> 20) + " MiB";
    } else if (response_.ending == outcome::not_http) {
      response_.error = "the response is not HTTP";
    } else if (code == CURLE_COULDNT_CONNECT) {  // libcurl's own text omits the cause.
      long cause = 0;
      curl_easy_getinfo(handle_, CURLINFO_OS_ERRNO, &cause);
      response_.error = "failed to connect";
      if (cause != 0)
        response_.error += ": " + std::system_category().message(static_cast<int>(cause));
    } else if (code == CURLE_SEND_FAIL_REWIND) {
      response_.error = "connection closed before a response was received";
    } else {
      response_.error = *error_ != '\0' ? error_ : curl_easy_strerror(code);
    }
  }

  static std::size_t supply_request_body(char* into, std::size_t /*one*/, std::size_t room,
                                         void* owner) {
    transfer& self = *static_cast<transfer*>(owner);
    const std::size_t size = self.unsent_.copy(into, room);
    self.unsent_.erase(0, size);
    self.response_.was_sent = true;
    return size;
  }

  static std::size_t append_response_body(char* bytes, std::size_t /*one*/, std::size_t size,
                                          void* owner) {
    transfer& self = *static_cast<transfer*>(owner);
    return self.response_.body.append(bytes, size).size() <= self.max_response_bytes_ ? size : 0;
  }

  static curl_socket_t open_socket(void* /*data*/, curlsocktype /*purpose*/, curl_sockaddr* to) {
    return base::open_socket(to->family, to->socktype);
  }

  CURLM* const session_;
  CURL* const handle_ = curl_easy_init();
  curl_slist* headers_ = nullptr;
  curl_slist* connect_to_ = nullptr;
  curl_slist* resolved_ = nullptr;
  std::string unsent_;  ///< The rest of the request's body.
  const std::size_t max_response_bytes_;
  response response_;
  char error_[CURL_ERROR_SIZE] = "";
};

inline bool session::advance(std::chrono::milliseconds limit, int cancel) {
  const base::sigpipe_suppressed no_sigpipe;
  curl_waitfd canceled{cancel, CURL_WAIT_POLLIN, 0};
  int count = 0;
  curl_multi_poll(handle_.get(), &canceled, cancel < 0 ? 0 : 1, static_cast<int>(limit.count()),
                  nullptr);
  curl_multi_perform(handle_.get(), &count);
  while (const CURLMsg* const ended = curl_multi_info_read(handle_.get(), &count)) {
    void* owner = nullptr;
    curl_easy_getinfo(ended->easy_handle, CURLINFO_PRIVATE, &owner);
    static_cast<transfer*>(owner)->finish(ended->data.result);
  }
  return canceled.revents == 0;
}

}  // namespace lifering::http_client
