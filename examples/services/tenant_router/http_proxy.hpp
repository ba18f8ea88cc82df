// The HTTP half of tenant_router.cpp: it forwards the requests of ../http_server.hpp to backends.
// It is written on Boost.Beast and knows nothing of lifering. Everything runs on one thread, which
// never blocks on the network.
//
// A request is buffered completely before it is forwarded, so it can be retried and a slow client
// does not occupy a backend. Large request bodies are buffered in a temporary file. Responses are
// streamed and can be of any size.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "http_connection.hpp"
// Boost 1.74 needs <utility>, which the header above includes, so Boost's headers come after it.
#include <boost/asio/write.hpp>
#include <boost/beast/core/make_printable.hpp>
#include <boost/beast/http/chunk_encode.hpp>

namespace web {

using namespace std::chrono_literals;

inline constexpr std::size_t max_request_body = 1 << 20;
inline constexpr std::ptrdiff_t max_hops = 8;  ///< The most proxies that a request may pass.

/// A proxy accepts fewer clients than a plain server, because it stores each client's request body
/// in memory or in a temporary file.
inline constexpr server_options proxy_options{
    .threads = 1, .max_clients = 1024, .header_timeout = 5s};

/// One temporary file for all large bodies, with a region of `max_request_body` bytes for each. A
/// file is used because memory would need a total limit, which a few stalled uploads could use up.
struct spool {
  struct closer {
    void operator()(std::FILE* opened) const { std::fclose(opened); }
  };

  /// -1 if there is no temporary directory. Requests with large bodies are then rejected.
  int descriptor() const { return file ? ::fileno(file.get()) : -1; }

  const std::unique_ptr<std::FILE, closer> file{std::tmpfile()};
  std::vector<off_t> free_regions;
  off_t end = 0;  ///< The end of the regions that have ever been used.
};

/// The body of a request. Up to `buffer_size` bytes stay in memory, and the rest goes to a
/// temporary file (the spool).
class stored_body {
 public:
  explicit stored_body(spool& overflow) : spool_(overflow) {}
  stored_body(const stored_body&) = delete;
  ~stored_body() {
    if (!region_) return;
    ::fallocate(spool_.descriptor(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, *region_,
                max_request_body);
    spool_.free_regions.push_back(*region_);
  }

  std::size_t size() const { return size_; }

  void append(std::string_view piece) {
    if (size_ + piece.size() <= buffer_size) {
      in_memory_ += piece;
    } else if (::pwrite(spool_.descriptor(), piece.data(), piece.size(),
                        region() + static_cast<off_t>(size_)) != std::ssize(piece)) {
      throw bad_message(http::status::service_unavailable, "failed to buffer the request body");
    }
    size_ += piece.size();
  }

  /// Appends the piece that begins at `offset` to `to`, and returns its size. The first piece
  /// begins at 0, and each other where the last has ended.
  std::size_t copy_piece(std::size_t offset, std::string& to) const {
    if (offset < in_memory_.size() || size_ == 0) {
      to += in_memory_;
      return in_memory_.size();
    }
    std::string piece(std::min(size_ - offset, 4 * buffer_size), '\0');
    if (::pread(spool_.descriptor(), piece.data(), piece.size(),
                *region_ + static_cast<off_t>(offset)) != std::ssize(piece))
      throw std::runtime_error("failed to read the request body from the temporary file");
    to += piece;
    return piece.size();
  }

 private:
  /// The offset of this body's region in the temporary file. The first call reserves the region.
  off_t region() {
    if (region_) return *region_;
    if (spool_.free_regions.empty()) {
      spool_.free_regions.push_back(spool_.end);
      spool_.end += off_t{max_request_body};
    }
    region_ = spool_.free_regions.back();
    spool_.free_regions.pop_back();
    return *region_;
  }

  spool& spool_;
  std::string in_memory_;
  std::optional<off_t> region_;
  std::size_t size_ = 0;
};

struct stored_request : http::request_header<> {
  explicit stored_request(spool& overflow) : content(overflow) {}

  awaitable<void> read_from(client& peer) {
    return peer.read_request(*this, max_request_body,
                             [this](auto piece) { content.append(piece); });
  }

  stored_body content;
};

/// Adds this proxy to Via. False if the request has passed so many proxies that it must be looping.
inline bool count_hop(stored_request& incoming) {
  std::ptrdiff_t hops = 0;
  for (const auto& field : incoming) {
    if (field.name() == http::field::via) hops += 1 + std::ranges::count(field.value(), ',');
  }
  incoming.insert(http::field::via, incoming.version() == 11 ? "1.1 router" : "1.0 router");
  return hops < max_hops;
}

/// One request to a backend, and its response. Each step may take up to `timeout`.
class exchange : connection {
 public:
  exchange(client& peer, std::string key, steady_clock::duration timeout)
      : connection(pool_of(peer).take(key, peer.stream.get_executor())),
        key_(std::move(key)),
        timeout_(timeout) {}

  /// Sends the request and reads the beginning of the response. False if that fails.
  awaitable<bool> send_request(tcp::endpoint address, const stored_request& incoming) {
    try {
      if (!stream.socket().is_open()) {
        stream.expires_after(timeout_);
        co_await stream.async_connect(address, use_awaitable);
        stream.socket().set_option(tcp::no_delay(true));
      }
      was_sent_ = true;
      co_await write_request(address, incoming);
      co_await read_response_start(incoming.method() == http::verb::head);
      co_return true;
    } catch (const std::runtime_error&) {
      co_return false;
    }
  }

  /// Whether the server may have received the request.
  bool was_sent() const { return was_sent_; }

  /// Relays the response to the client. If either side fails, this throws, which disconnects the
  /// client.
  awaitable<void> relay_to(client& peer) {
    const auto length = parser_->content_length();
    const bool is_chunked = !length && has_body_ && peer.version == 11;
    // With neither a length nor chunks, only closing the connection can mark the end of the body.
    if (!length && has_body_ && !is_chunked) peer.keep_alive = false;
    remove_hop_by_hop(header_);
    if (length) header_.content_length(length);
    if (is_chunked) header_.chunked(true);

    std::ostringstream text;
    text << peer.begin_response(header_);
    for (beast::flat_buffer& piece = parser_->get().body();;) {
      if (!is_chunked) {
        text << beast::make_printable(piece.data());
      } else if (piece.size() != 0) {
        text << beast::make_printable(http::make_chunk(piece.data()));
      }
      if (parser_->is_done()) break;
      co_await peer.send(text.str());
      text.str("");
      piece.clear();
      stream.expires_after(timeout_);
      co_await read_piece(*parser_);
    }
    if (is_chunked) text << beast::make_printable(http::make_chunk_last());
    if (is_reusable_ && parser_->keep_alive() && input.size() == 0) {
      pool_of(peer).give_back(key_, stream.release_socket());
    }
    co_await peer.send(text.str());
  }

 private:
  static connection_pool& pool_of(client& peer) {
    return asio::use_service<connection_pool>(peer.stream.get_executor().context());
  }

  awaitable<void> write_request(tcp::endpoint address, const stored_request& incoming) {
    // Don't reuse the connection after a GET or the like that has a body. Some backends don't read
    // such a body, and would parse it as the next request.
    const http::verb method = incoming.method();
    is_reusable_ = incoming.content.size() == 0 || method == http::verb::post ||
                   method == http::verb::put || method == http::verb::patch;
    std::string bytes = std::string(incoming.method_string()) + ' ' +
                        std::string(incoming.target()) + " HTTP/1.1\r\n";
    append_fields(incoming, bytes);
    if (incoming.count(http::field::host) == 0)
      bytes += (std::ostringstream() << "Host: " << address << "\r\n").str();
    bytes += is_reusable_ ? "\r\n" : "Connection: close\r\n\r\n";

    // A write error only ends this loop, and the caller still reads the response. A backend may
    // respond and close before it has read the whole request.
    boost::system::error_code error;
    stream.expires_after(timeout_);
    for (std::size_t sent = 0; !error && (sent < incoming.content.size() || !bytes.empty());) {
      sent += incoming.content.copy_piece(sent, bytes);
      co_await asio::async_write(stream, asio::buffer(bytes),
                                 asio::redirect_error(use_awaitable, error));
      bytes.clear();
    }
  }

  awaitable<void> read_response_start(bool is_head) {
    stream.expires_after(timeout_);
    do {  // Interim responses, such as 103 Early Hints, are dropped.
      parser_.emplace();
      parser_->body_limit(UINT64_MAX);
      parser_->skip(is_head);
      co_await read_header(*parser_);
    } while (parser_->get().result_int() / 100 == 1);
    // Copy the header now, because the parser later adds the fields of a trailer to its own.
    header_.base() = parser_->get().base();
    has_body_ = !parser_->is_done();
    if (has_body_) co_await read_piece(*parser_);
  }

  std::string key_;  ///< The key of this connection in the connection_pool.
  steady_clock::duration timeout_;
  std::optional<http::response_parser<body>> parser_;
  response header_;
  bool was_sent_ = false;
  bool is_reusable_ = false;  ///< The connection may go back to the pool after the response.
  bool has_body_ = false;
};

}  // namespace web
