// One request on its way through the router. This class decides which bytes are a valid request,
// and produces all bytes that are sent for it. It performs no I/O, so a fuzzer can drive it.
#pragma once

#include <lifering/http/call.hpp>
#include <memory>

#include "http/wire/parser.hpp"

namespace lifering::http_detail {

/// What the requests of one connection share. The texts must outlive the requests.
struct request_context {
  /// What a peer must send as `Lifering-Forwarded`. It is read when the head has arrived.
  const std::string& recipient;
  std::string_view sender_ip;     ///< For `X-Forwarded-For`.
  std::string_view default_host;  ///< For a request of HTTP/1.0 that has no `Host`.
  std::size_t max_buffered_body;
};

enum class sender {
  client,
  peer,             ///< A router that knows this router's secret or channel ID.
  misdirected_peer  ///< A router that meant another process, or a client that poses as a member.
};

/// What becomes of the client's connection after a response.
enum class persistence { close, keep_alive };

/// What a router tells the owner about a request that it forwards.
struct forwarding {
  std::string key{};        ///< Empty in a probe.
  bool may_resend = false;  ///< See retry_rule::may_resend().
};

class incoming_request {
 public:
  explicit incoming_request(const request_context& context) : context_(context) {}

  // Receiving.

  /// As parser::feed(). Once the request is routable, alternate with take_more_body().
  std::size_t feed(std::string_view bytes);

  const std::optional<http_error>& error() const noexcept { return parser_->error; }
  bool has_head() const noexcept { return parser_->has_head; }
  bool is_received() const noexcept { return parser_->is_done && !error(); }

  /// Whether the head and the buffered part of the body have arrived.
  bool is_routable() const noexcept { return parser_->is_done || buffered_.is_body_truncated; }

  /// Returns true once if the client waits for status 100 before it sends the body.
  bool take_expectation() noexcept { return std::exchange(expects_continue_, false); }

  // Properties.

  const http_request& buffered() const noexcept { return buffered_; }
  /// The same for a handler, which may keep it. Requires is_routable().
  std::shared_ptr<const http_request> share() const noexcept { return shared_; }
  sender from() const noexcept { return from_; }
  const forwarding& forwarded() const noexcept { return forwarded_; }
  bool is_read() const noexcept;
  bool is_head() const noexcept { return buffered_.method == std::string_view("HEAD"); }
  bool has_body() const noexcept { return !buffered_.body.empty() || buffered_.is_body_truncated; }
  bool is_websocket() const noexcept;
  bool keeps_alive() const noexcept { return parser_->parsed.keeps_alive; }

  // Passing it on.

  /// The head and the buffered part of the body.
  std::string format_for_server(bool keep_alive) const;
  std::string format_for_peer(std::string_view recipient, const forwarding& how) const;

  /// What has arrived of the body beyond its buffered part since the last call, ready to be sent.
  std::string take_more_body();
  bool has_more_body() const noexcept { return has_more_body_; }

  // Responding.

  /// Whether the response's body is sent to this client in chunks.
  bool is_chunked(const message& response) const noexcept;
  std::string format_response_head(const message& response, persistence next) const;

 private:
  void on_head();
  void identify_sender();
  std::optional<http_error> check_target_and_host();
  void buffer_body();
  std::string format(const auto& add_headers) const;

  const request_context context_;
  std::unique_ptr<parser> parser_ = parser::for_request(router_limits);
  std::shared_ptr<http_request> shared_ = std::make_shared<http_request>();
  http_request& buffered_ = *shared_;
  sender from_ = sender::client;
  forwarding forwarded_;
  bool expects_continue_ = false;
  bool has_more_body_ = false;
};

/// Whether http_request::header() has read a repeated name on this thread since the last call.
bool take_repeated_header_flag() noexcept;

/// The request with which a router checks its server, or, with a recipient, another router.
std::string format_probe(std::string_view host, std::string_view recipient = {});

}  // namespace lifering::http_detail
