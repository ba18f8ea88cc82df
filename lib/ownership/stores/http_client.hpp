// JSON over HTTP or HTTPS, by libcurl, for the stores in Kubernetes and in etcd. It is all in this
// header, because each of those is a library of its own.
#pragma once

#include <curl/curl.h>

#include <algorithm>
#include <chrono>
#include <list>
#include <memory>
#include <nlohmann/json.hpp>
#include <span>
#include <string>
#include <vector>

#include "base/sockets.hpp"
#include "base/text.hpp"
#include "base/thread.hpp"
#include "ownership/stores/support.hpp"

namespace lifering::ownership_detail {

/// Paths of PEM files, each of which may be empty. Without `ca` the system's authorities apply.
struct tls_files {
  std::string ca{};
  std::string certificate{};
  std::string key{};
};

struct http_request {
  const char* method = "GET";
  std::string path{};
  std::string body{};
  std::string authorization{};  ///< The value of that header, or empty.
};

struct http_response {
  std::string server{};
  long status = 0;  ///< 0 if there is no answer. Then `body` says why.
  std::string body{};
  std::chrono::seconds retry_after{};
  errc code = errc::unreachable;  ///< What to report if this is not the answer that was wanted.
  bool was_sent = false;          ///< If not, the server has seen nothing of the request's body.

  /// What has gone wrong. Both servers explain an error in the field "message", and a proxy in
  /// front of them in any way that it likes.
  std::string explanation() const {
    if (status == 0) return body;
    const auto verdict = nlohmann::json::parse(body, nullptr, false);
    const auto message = verdict.find("message");
    return "status " + std::to_string(status) + ", " +
           (message != verdict.end() && message->is_string()
                ? base::in_one_line(message->get<std::string>())
                : base::quoted_start(first_line(body)));
  }
};

/// Keeps its connections between requests. It is not thread-safe.
class http_client {
 public:
  explicit http_client(tls_files files) : files_(std::move(files)) {
    [[maybe_unused]] static const CURLcode once = curl_global_init(CURL_GLOBAL_DEFAULT);
  }

  ~http_client() {
    const base::sigpipe_suppressed while_tls_says_goodbye;
    connections_.reset();
  }

  /// `server` is `SCHEME://HOST:PORT`. A request that has a body is sent at most once.
  http_response send(const std::string& server, const http_request& request, deadline_type limit) {
    return race({&server, 1}, request, limit, [](const http_response&) { return true; }).back();
  }

  /// Sends the request to all servers at once. Returns the responses in the order in which they
  /// have come, up to the first that `wins`.
  std::vector<http_response> race(std::span<const std::string> servers, const http_request& request,
                                  deadline_type limit, bool (*wins)(const http_response&)) {
    const base::sigpipe_suppressed while_we_send;
    const bool must_connect = !connections_;
    if (must_connect) connections_.reset(curl_multi_init());
    std::list<transfer> running;
    for (const std::string& server : servers)
      running.emplace_back(connections_.get(), files_, server, request, limit, must_connect);
    std::vector<http_response> responses;
    while (!running.empty()) {
      int count = 0;
      if (const CURLMcode error = curl_multi_perform(connections_.get(), &count))
        throw store_error{errc::unreachable, std::string("libcurl: ") + curl_multi_strerror(error)};
      const CURLMsg* const ended = curl_multi_info_read(connections_.get(), &count);
      if (ended == nullptr) {
        curl_multi_poll(connections_.get(), nullptr, 0, 1000, nullptr);  // Less, if time runs out.
        continue;
      }
      const auto done = std::ranges::find(running, ended->easy_handle, &transfer::handle);
      responses.push_back(done->finish(ended->data.result));
      running.erase(done);
      if (wins(responses.back())) running.clear();
    }
    // After a failure we start afresh. libcurl would go on using the authorities and the addresses
    // that it has cached, and the connection to a server that can only answer with errors.
    if (responses.back().status == 0 || responses.back().status >= 500) connections_.reset();
    return responses;
  }

 private:
  /// One request to one server. The destructor abandons it.
  class transfer {
   public:
    transfer(CURLM* connections, const tls_files& files, const std::string& server,
             const http_request& request, deadline_type limit, bool must_connect)
        : connections_(connections), response_{server}, unsent_(request.body) {
      headers_ = curl_slist_append(nullptr, "Content-Type: application/json");
      curl_slist_append(headers_, "Expect:");
      if (!request.authorization.empty())
        curl_slist_append(headers_, ("Authorization: " + request.authorization).c_str());
      set(CURLOPT_URL, (server + request.path).c_str());
      set(CURLOPT_CUSTOMREQUEST, request.method);
      set(CURLOPT_HTTPHEADER, headers_);
      set(CURLOPT_USERAGENT, "lifering");
      if (!request.body.empty()) {
        // When a used connection breaks, libcurl repeats the request, and a write that has
        // succeeded would seem refused. It can't do that if the body comes from a function.
        set(CURLOPT_POST, 1L);
        set(CURLOPT_POSTFIELDSIZE, static_cast<long>(request.body.size()));
        set(CURLOPT_READFUNCTION, &give_body);
        set(CURLOPT_READDATA, this);
      }
      if (!files.ca.empty()) {
        set(CURLOPT_CAINFO, files.ca.c_str());
        set(CURLOPT_CAPATH, nullptr);
      }
      if (!files.certificate.empty()) set(CURLOPT_SSLCERT, files.certificate.c_str());
      if (!files.key.empty()) set(CURLOPT_SSLKEY, files.key.c_str());
      set(CURLOPT_KEYPASSWD, "");  // Otherwise OpenSSL would ask at the terminal.
      set(CURLOPT_PROXY, "");
      // After a timeout, HTTP/2 would go on using a connection to a server that has vanished.
      set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
      // On a slow path a handshake takes as long as the request, so it has a timeout of its own.
      const long timeout = std::max(milliseconds_until(limit), 1);
      set(CURLOPT_CONNECTTIMEOUT_MS, timeout);
      set(CURLOPT_TIMEOUT_MS, must_connect && server.starts_with("https:") ? 2 * timeout : timeout);
      set(CURLOPT_NOSIGNAL, 1L);
      set(CURLOPT_OPENSOCKETFUNCTION, &open_socket);
      set(CURLOPT_ERRORBUFFER, error_);
      set(CURLOPT_WRITEFUNCTION, &take_body);
      set(CURLOPT_WRITEDATA, this);
      if (curl_multi_add_handle(connections_, handle_) != CURLM_OK) throw std::bad_alloc();
    }

    transfer(const transfer&) = delete;
    transfer& operator=(const transfer&) = delete;

    ~transfer() {
      curl_multi_remove_handle(connections_, handle_);
      curl_easy_cleanup(handle_);
      curl_slist_free_all(headers_);
    }

    CURL* handle() const { return handle_; }

    http_response finish(CURLcode outcome) {
      if (outcome == CURLE_OK) {
        curl_off_t seconds = 0;
        curl_easy_getinfo(handle_, CURLINFO_RESPONSE_CODE, &response_.status);
        curl_easy_getinfo(handle_, CURLINFO_RETRY_AFTER, &seconds);
        response_.retry_after = std::chrono::seconds(seconds);
      } else if (outcome == CURLE_SEND_FAIL_REWIND) {
        response_.body = "the connection was closed before the answer came";
      } else {
        response_.body = *error_ != '\0' ? error_ : curl_easy_strerror(outcome);
      }
      if (outcome == CURLE_OPERATION_TIMEDOUT) response_.code = errc::timed_out;
      return std::move(response_);
    }

   private:
    /// About 30,000 members. It keeps a broken server from filling our memory.
    static constexpr std::size_t response_max = std::size_t{64} << 20;

    template <class Value>
    void set(CURLoption option, Value value) {
      curl_easy_setopt(handle_, option, value);
    }

    static std::size_t give_body(char* into, std::size_t, std::size_t room, void* owner) {
      transfer& self = *static_cast<transfer*>(owner);
      const std::size_t size = self.unsent_.copy(into, room);
      self.unsent_.remove_prefix(size);
      self.response_.was_sent = true;
      return size;
    }

    static std::size_t take_body(char* bytes, std::size_t, std::size_t size, void* owner) {
      std::string& body = static_cast<transfer*>(owner)->response_.body;
      return body.append(bytes, size).size() <= response_max ? size : 0;
    }

    static curl_socket_t open_socket(void*, curlsocktype, curl_sockaddr* to) {
      return base::open_socket(to->family, to->socktype);
    }

    CURLM* const connections_;
    CURL* const handle_ = curl_easy_init();
    curl_slist* headers_ = nullptr;
    http_response response_;
    std::string_view unsent_;
    char error_[CURL_ERROR_SIZE] = "";
  };

  const tls_files files_;
  std::unique_ptr<CURLM, decltype(&curl_multi_cleanup)> connections_{nullptr, curl_multi_cleanup};
};

/// As as_result(), for work that reads the JSON of a server with that name.
template <class Work>
auto reading_json(const std::string& server, Work work) -> result<decltype(work())> try {
  return as_result(work);
} catch (const nlohmann::json::exception& error) {
  return {{errc::unreachable, server + ": its answer is unreadable: " + error.what()}, {}};
}

}  // namespace lifering::ownership_detail
