// The HTTP half of tenant_router.cpp: a server, and a way to forward its requests. It is written on
// Boost.Beast and knows nothing of lifering. Everything runs on one thread, which never waits for a
// peer.
//
// Header values are never decoded, and bodies are never unpacked. The length of each message is
// written anew, so both neighbours agree with us on where it ends. A request is read whole before
// it is forwarded: it can then be repeated, and a slow client occupies no server behind us. A large
// body is kept in a temporary file meanwhile. A response is passed on piece by piece, and may have
// any size.
#pragma once

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <functional>
#include <future>
#include <list>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>  // Boost 1.74 uses std::exchange without including it.
#include <vector>
// Boost comes second for that reason.
#include <boost/asio.hpp>
#include <boost/beast/core.hpp>
#include <boost/beast/http.hpp>

namespace web {

namespace asio = boost::asio;
namespace beast = boost::beast;
namespace http = beast::http;
using asio::awaitable;
using asio::use_awaitable;
using asio::ip::tcp;
using boost::system::system_error;
using std::chrono::steady_clock;
using namespace std::chrono_literals;

using body = http::basic_dynamic_body<beast::flat_buffer>;
using response = http::response<http::string_body>;

inline constexpr std::size_t buffer_size = 16 << 10;  ///< Also the limit for a message's header.
inline constexpr std::ptrdiff_t header_lines_max = 128;
inline constexpr std::size_t body_max = 1 << 20;  ///< Of a request.
inline constexpr std::ptrdiff_t hops_max = 8;     ///< Proxies that a request may pass.

inline constexpr auto header_timeout = 5s;     ///< Includes the idle time before a request.
inline constexpr auto transfer_timeout = 30s;  ///< For a request's body, or a piece of a response.
inline constexpr auto stop_timeout = 20s;      ///< For the requests that are under way at the end.

// Which clients count as stalled. They are disconnected only when others need their connections.
inline constexpr std::size_t rate_min = 32 << 10;  ///< In bytes per second.
inline constexpr auto credit_max = 500ms;          ///< The pause that a faster client can earn.
inline constexpr auto stall_time = 50ms;           ///< How far a client may fall behind.

/// A client needs up to two descriptors, and idle connections to servers a quarter of one. So a
/// quarter of the process's descriptors is always left for other purposes, such as gossip.
inline std::size_t clients_max() {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  return static_cast<std::size_t>(std::min<rlim_t>(files.rlim_cur / 3, 1024));
}

inline awaitable<void> sleep_for(steady_clock::duration time) {
  asio::steady_timer timer(co_await asio::this_coro::executor, time);
  co_await timer.async_wait(use_awaitable);
}

inline response text_response(http::status status, const std::string& text) {
  response result(status, 11, text + '\n');
  result.set(http::field::content_type, "text/plain");
  return result;
}

/// Thrown for a message that breaks a rule or a limit. Its connection can't be used any further.
struct bad_message : std::runtime_error {
  bad_message(http::status code, const std::string& text) : runtime_error(text), status(code) {}
  http::status status;
};

/// Removes the fields that concern one connection only (RFC 9110, section 7.6.1).
inline void remove_hop_by_hop(http::fields& fields) {
  std::string names = "Connection,Keep-Alive,Proxy-Connection,TE,Trailer,Transfer-Encoding,Upgrade";
  for (const auto& field : fields) {
    if (field.name() == http::field::connection) names += ',' + std::string(field.value());
  }
  for (const auto name : http::token_list(names))
    fields.erase(name);
}

/// Reads messages from either side. The caller sets the deadlines on `stream`.
struct connection {
  explicit connection(tcp::socket socket) : stream(std::move(socket)) {}

  template <bool IsRequest>
  awaitable<void> read_header(http::parser<IsRequest, body>& parser) {
    // Beast's own limit misses a header that arrives line by line, so we wait for all of it.
    boost::system::error_code error;
    const std::size_t size = co_await asio::async_read_until(
        stream, input, "\r\n\r\n", asio::redirect_error(use_awaitable, error));
    const auto* text = static_cast<const char*>(input.data().data());
    if (error == asio::error::not_found || std::count(text, text + size, '\n') > header_lines_max) {
      throw bad_message(http::status::request_header_fields_too_large, "the header is too large");
    }
    if (error) throw system_error(error);
    parser.header_limit(buffer_size);
    input.consume(parser.put(input.data(), error));
    if (error) throw system_error(error);

    // Beast rejects contradictory lengths, but ignores a transfer coding that it doesn't know.
    const auto& header = parser.get();
    if (header.count(http::field::transfer_encoding) != 0 &&
        (header.version() < 11 ||
         !beast::iequals(header[http::field::transfer_encoding], "chunked"))) {
      throw bad_message(http::status::bad_request, "Transfer-Encoding must be chunked or absent");
    }
  }

  /// Appends up to `buffer_size` bytes to the body of the parser's message; maybe none.
  template <bool IsRequest>
  awaitable<void> read_piece(http::parser<IsRequest, body>& parser) {
    input.prepare(buffer_size - input.size());  // Beast reads only as much as there is room for.
    co_await http::async_read_some(stream, input, parser, use_awaitable);
  }

  beast::tcp_stream stream;
  asio::streambuf input{buffer_size};
};

/// A client's connection, and what its current request expects of the response.
struct client : connection {
  using connection::connection;

  /// From now on it is the client's turn, and it has this long.
  void start_waiting(steady_clock::duration timeout) {
    waiting_since = steady_clock::now();
    stream.expires_after(timeout);
  }
  void stop_waiting() { waiting_since = steady_clock::time_point::max(); }

  /// Forgives as much waiting as these bytes take at `rate_min`, so a trickle doesn't hide a stall.
  /// The deadline stays.
  void count_progress(std::size_t bytes) {
    const std::chrono::microseconds earned(std::uint64_t{bytes} * 1'000'000 / rate_min);
    waiting_since = std::min(waiting_since + earned, steady_clock::now() + credit_max);
  }

  awaitable<void> send(std::string bytes) {
    start_waiting(transfer_timeout);
    count_progress(bytes.size());
    co_await asio::async_write(stream, asio::buffer(bytes), use_awaitable);
    stop_waiting();
  }

  awaitable<void> reply(response answer) {
    answer.version(version);
    answer.keep_alive(keep_alive);
    answer.prepare_payload();
    std::ostringstream text;
    text << answer.base() << (is_head ? "" : answer.body());
    co_await send(text.str());
  }

  steady_clock::time_point waiting_since = steady_clock::now();
  unsigned version = 11;
  bool is_head = false;
  bool keep_alive = false;
};

/// Disconnects and removes the client that has stalled for longest. False if none has stalled.
/// Without this, a few slow clients could use up a limit and lock all others out.
inline bool displace_stalled(std::vector<client*>& clients) {
  const auto slowest = std::ranges::min_element(clients, {}, &client::waiting_since);
  if ((*slowest)->waiting_since >= steady_clock::now() - stall_time) return false;
  (*slowest)->stream.close();
  clients.erase(slowest);
  return true;
}

/// One temporary file for all large bodies, with a region of `body_max` bytes for each. In memory
/// they would need a common limit, and uploads that stall would keep all others waiting for it.
struct spool {
  struct closer {
    void operator()(std::FILE* file) const { std::fclose(file); }
  };

  /// -1 if there is no folder for temporary files. Requests with large bodies are then refused.
  int descriptor() const { return file ? ::fileno(file.get()) : -1; }

  const std::unique_ptr<std::FILE, closer> file{std::tmpfile()};
  std::vector<off_t> free_regions;
  off_t end = 0;  ///< Of the regions that have ever been used.
};

/// The body of a request. Up to `buffer_size` bytes stay in memory, and the rest goes to the spool.
class stored_body {
 public:
  explicit stored_body(spool& overflow) : spool_(overflow) {}
  stored_body(const stored_body&) = delete;
  ~stored_body() {
    if (!region_) return;
    ::fallocate(spool_.descriptor(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, *region_,
                body_max);
    spool_.free_regions.push_back(*region_);
  }

  std::size_t size() const { return size_; }

  void append(std::string_view piece) {
    if (size_ + piece.size() <= buffer_size) {
      beginning_ += piece;
    } else if (::pwrite(spool_.descriptor(), piece.data(), piece.size(),
                        region() + static_cast<off_t>(size_)) != std::ssize(piece)) {
      throw bad_message(http::status::service_unavailable, "there is no room for the body");
    }
    size_ += piece.size();
  }

  /// Appends the piece that begins at `offset` to `to`, and returns its size. The first piece
  /// begins at 0, and each other where the last has ended.
  std::size_t copy_piece(std::size_t offset, std::string& to) const {
    if (offset < beginning_.size() || size_ == 0) {
      to += beginning_;
      return beginning_.size();
    }
    std::string piece(std::min(size_ - offset, 4 * buffer_size), '\0');
    if (::pread(spool_.descriptor(), piece.data(), piece.size(),
                *region_ + static_cast<off_t>(offset)) != std::ssize(piece))
      throw std::runtime_error("the temporary file can't be read");
    to += piece;
    return piece.size();
  }

 private:
  off_t region() {
    if (region_) return *region_;
    if (spool_.free_regions.empty()) {
      spool_.free_regions.push_back(spool_.end);
      spool_.end += off_t{body_max};
    }
    region_ = spool_.free_regions.back();
    spool_.free_regions.pop_back();
    return *region_;
  }

  spool& spool_;
  std::string beginning_;
  std::optional<off_t> region_;
  std::size_t size_ = 0;
};

struct request : http::request<http::empty_body> {
  explicit request(spool& overflow) : content(overflow) {}
  stored_body content;
};

/// Runs `io` on a thread of its own, and serves from construction on.
class server {
 public:
  /// Must send one response. The request is complete, and has no hop-by-hop fields.
  using handler = std::function<awaitable<void>(client&, request&)>;

  /// Throws if the address can't be had.
  server(asio::io_context& io, const tcp::endpoint& address, handler handle)
      : io_(io), acceptor_(io, address), handle_(std::move(handle)) {
    acceptor_.set_option(tcp::no_delay(true));  // Accepted sockets inherit it.
    asio::co_spawn(io_, accept(), asio::detached);
    running_ = std::async(std::launch::async, [this] { io_.run(); });
  }

  /// Stops listening, and waits until each connection has had its last response or has timed out.
  ~server() {
    asio::post(io_, [this] { acceptor_.close(); });
    if (running_.wait_for(stop_timeout) == std::future_status::ready) return;
    asio::post(io_, [this] {
      for (client* peer : clients_)
        peer->stream.close();
    });
    running_.wait();
  }

 private:
  awaitable<void> accept() {
    while (acceptor_.is_open()) {
      boost::system::error_code error;
      auto socket = co_await acceptor_.async_accept(asio::redirect_error(use_awaitable, error));
      if (error) {  // Most likely the system is out of descriptors.
        co_await sleep_for(50ms);
        continue;
      }
      auto peer = std::make_shared<client>(std::move(socket));
      while (clients_.size() >= clients_max_) {
        if (!displace_stalled(clients_)) co_await sleep_for(stall_time / 10);
      }
      clients_.push_back(peer.get());
      // An exception means that the connection is broken or has timed out. It just ends.
      asio::co_spawn(io_, converse(*peer),
                     [this, peer](const std::exception_ptr&) { std::erase(clients_, peer.get()); });
    }
  }

  awaitable<void> converse(client& peer) {
    do {
      peer.is_head = peer.keep_alive = false;
      request asked(spool_);
      std::optional<response> refusal;
      try {
        co_await read_request(peer, asked);
      } catch (const bad_message& error) {
        refusal = text_response(error.status, error.what());
      } catch (const system_error& error) {
        if (error.code().category() != make_error_code(http::error::bad_field).category()) throw;
        const bool is_large = error.code() == http::error::body_limit;
        refusal =
            text_response(is_large ? http::status::payload_too_large : http::status::bad_request,
                          error.code().message());
      }
      if (refusal) {
        co_await peer.reply(*std::move(refusal));
      } else {
        co_await handle_(peer, asked);
      }
    } while (peer.keep_alive);

    // Closing with unread input would reset the connection, which can destroy the last response.
    peer.stream.socket().shutdown(tcp::socket::shutdown_send);
    peer.start_waiting(1s);
    peer.input.consume(buffer_size);
    for (;;)
      co_await peer.stream.async_read_some(peer.input.prepare(buffer_size), use_awaitable);
  }

  awaitable<void> read_request(client& peer, request& result) {
    http::request_parser<body> parser;
    parser.body_limit(body_max);
    peer.start_waiting(header_timeout);
    co_await peer.read_header(parser);
    // The header is copied now because Beast adds the fields of a chunked body's trailer to it.
    result.base() = parser.get().base();
    peer.version = result.version();
    peer.is_head = result.method() == http::verb::head;
    remove_hop_by_hop(result);

    if (result.version() == 11 && beast::iequals(result[http::field::expect], "100-continue")) {
      co_await peer.send("HTTP/1.1 100 Continue\r\n\r\n");
    }
    result.erase(http::field::expect);

    peer.start_waiting(transfer_timeout);
    for (beast::flat_buffer& piece = parser.get().body(); !parser.is_done(); piece.clear()) {
      co_await peer.read_piece(parser);
      peer.count_progress(piece.size());
      result.content.append({static_cast<const char*>(piece.data().data()), piece.size()});
    }
    peer.stop_waiting();
    peer.keep_alive = parser.keep_alive() && acceptor_.is_open();
    if (parser.chunked() || parser.content_length()) result.content_length(result.content.size());
  }

  asio::io_context& io_;
  tcp::acceptor acceptor_;
  handler handle_;
  std::size_t clients_max_ = clients_max();
  std::vector<client*> clients_;
  spool spool_;
  std::future<void> running_;
};

/// Idle connections to the servers behind us. A connection is used again only under the same key.
class connection_pool {
 public:
  explicit connection_pool(asio::io_context& io) : io_(io) {}

  /// An idle connection, or else a socket that isn't open.
  tcp::socket take(const std::string& key) {
    // Servers keep idle connections for longer, so no request meets one that is just being closed.
    const auto oldest = steady_clock::now() - 1s;
    idle_.remove_if([oldest](const entry& each) { return each.since < oldest; });
    const auto found = std::ranges::find(idle_, key, &entry::key);
    if (found == idle_.end()) return tcp::socket(io_);
    tcp::socket socket = std::move(found->socket);
    idle_.erase(found);
    // If there is anything to read, the server has closed it or has sent what nobody asked for.
    char byte = 0;
    const bool is_quiet =
        ::recv(socket.native_handle(), &byte, 1, MSG_DONTWAIT) < 0 && errno == EAGAIN;
    return is_quiet ? std::move(socket) : tcp::socket(io_);
  }

  void give_back(const std::string& key, tcp::socket socket) {
    idle_.push_front({key, std::move(socket), steady_clock::now()});
    if (idle_.size() > idle_max_) idle_.pop_back();
  }

 private:
  struct entry {
    std::string key;
    tcp::socket socket;
    steady_clock::time_point since;
  };

  asio::io_context& io_;
  std::size_t idle_max_ = clients_max() / 4;
  std::list<entry> idle_;  ///< The newest first.
};

/// Adds our entry to Via. False if the request has passed so many proxies that it must be looping.
inline bool count_hop(request& asked) {
  std::ptrdiff_t hops = 0;
  for (const auto& field : asked) {
    if (field.name() == http::field::via) hops += 1 + std::ranges::count(field.value(), ',');
  }
  asked.insert(http::field::via, asked.version() == 11 ? "1.1 router" : "1.0 router");
  return hops < hops_max;
}

/// One request to a server behind us, and its response. Each step may take up to `timeout`.
class exchange : connection {
 public:
  exchange(connection_pool& pool, std::string key, steady_clock::duration timeout)
      : connection(pool.take(key)), pool_(pool), key_(std::move(key)), timeout_(timeout) {}

  /// Sends the request and reads the beginning of the response. False if that fails.
  awaitable<bool> ask(tcp::endpoint address, const request& asked) {
    try {
      if (!stream.socket().is_open()) {
        stream.expires_after(timeout_);
        co_await stream.async_connect(address, use_awaitable);
        stream.socket().set_option(tcp::no_delay(true));
      }
      was_sent_ = true;
      co_await write_request(address, asked);
      co_await read_beginning(asked.method() == http::verb::head);
      co_return true;
    } catch (const std::runtime_error&) {
      co_return false;
    }
  }

  /// Whether the server may have received the request.
  bool was_sent() const { return was_sent_; }

  /// Passes the response on. If either side fails, this throws, which disconnects the client.
  awaitable<void> relay_to(client& peer) {
    const auto length = parser_->content_length();
    const bool is_chunked = !length && has_body_ && peer.version == 11;
    if (!length && has_body_ && !is_chunked) peer.keep_alive = false;  // Closing marks the end.
    remove_hop_by_hop(header_);
    header_.version(peer.version);
    header_.keep_alive(peer.keep_alive);
    if (length) header_.content_length(length);
    if (is_chunked) header_.chunked(true);

    std::ostringstream text;
    text << header_.base();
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
      pool_.give_back(key_, stream.release_socket());
    }
    co_await peer.send(text.str());
  }

 private:
  awaitable<void> write_request(tcp::endpoint address, const request& asked) {
    // Some servers don't read the body of a GET or the like, and take it for the next request.
    const http::verb method = asked.method();
    is_reusable_ = asked.content.size() == 0 || method == http::verb::post ||
                   method == http::verb::put || method == http::verb::patch;
    std::ostringstream text;
    text << asked.method_string() << ' ' << asked.target() << " HTTP/1.1\r\n";
    for (const auto& field : asked)
      text << field.name_string() << ": " << field.value() << "\r\n";
    if (asked.count(http::field::host) == 0) text << "Host: " << address << "\r\n";
    text << (is_reusable_ ? "\r\n" : "Connection: close\r\n\r\n");
    std::string bytes = std::move(text).str();

    // A server may answer and close before it has read everything, so we read after an error too.
    boost::system::error_code error;
    stream.expires_after(timeout_);
    for (std::size_t sent = 0; !error && (sent < asked.content.size() || !bytes.empty());) {
      sent += asked.content.copy_piece(sent, bytes);
      co_await asio::async_write(stream, asio::buffer(bytes),
                                 asio::redirect_error(use_awaitable, error));
      bytes.clear();
    }
  }

  awaitable<void> read_beginning(bool is_head) {
    stream.expires_after(timeout_);
    do {  // Interim responses, such as 103 Early Hints, are dropped.
      parser_.emplace();
      parser_->body_limit(UINT64_MAX);
      parser_->skip(is_head);
      co_await read_header(*parser_);
    } while (parser_->get().result_int() / 100 == 1);
    header_.base() = parser_->get().base();  // Without the fields that a trailer will add.
    has_body_ = !parser_->is_done();
    if (has_body_) co_await read_piece(*parser_);
  }

  connection_pool& pool_;
  std::string key_;
  steady_clock::duration timeout_;
  std::optional<http::response_parser<body>> parser_;
  http::response<http::empty_body> header_;
  bool was_sent_ = false;
  bool is_reusable_ = false;
  bool has_body_ = false;
};

}  // namespace web
