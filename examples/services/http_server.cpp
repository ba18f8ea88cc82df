// The code of http_server.hpp and http_connection.hpp. Beast is slow to compile, so the services
// link this file instead of including it.
#include "http_server.hpp"

#include <fcntl.h>
#include <sys/resource.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <cstdint>
#include <future>
#include <optional>

#include "http_connection.hpp"
// Boost 1.74 needs <utility>, which the header above includes, so Boost's headers come after it.
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/write.hpp>

namespace web {
namespace {

using namespace std::chrono_literals;

/// How long a request's body, or a piece of a response, may take.
constexpr auto transfer_timeout = 30s;

// The steps of a shutdown; see ~server() in http_server.hpp.
constexpr auto last_idle_time = 2s;  ///< From closing the port to dropping idle clients.
constexpr auto stop_timeout = 20s;   ///< From closing the port to dropping all clients.

// These decide which clients count as stalled. Such clients are disconnected only when new ones
// need their place.
constexpr std::size_t min_rate = 32 << 10;  ///< The lowest acceptable rate, in bytes per second.
constexpr auto max_credit = 500ms;          ///< The longest pause that a faster client can earn.
constexpr auto stall_time = 50ms;           ///< How far a client may fall behind that rate.

/// Disconnects and removes the client that has stalled for longest. False if none has stalled.
/// Without this, a few slow clients could use up a limit and lock all others out.
bool disconnect_stalled(std::vector<client*>& clients) {
  const auto slowest = std::ranges::min_element(clients, {}, &client::waiting_since);
  if ((*slowest)->waiting_since >= steady_clock::now() - stall_time) return false;
  (*slowest)->stream.close();
  clients.erase(slowest);
  return true;
}

/// Removes the first segment of a path, with the slash before it. Returns it without the slash.
std::string_view take_segment(std::string_view& path) {
  const std::string_view segment = path.substr(1, path.find('/', 1) - 1);
  path.remove_prefix(1 + segment.size());
  return segment;
}

/// Whether the request's path fits the pattern. Also fills in the request's `values`.
bool matches(std::string_view pattern, request& incoming) {
  std::string_view path(incoming.target().data(), incoming.target().size());
  path = path.substr(0, path.find('?'));
  incoming.values.clear();
  while (pattern.starts_with('/') && path.starts_with('/')) {
    const std::string_view wanted = take_segment(pattern);
    const std::string_view given = take_segment(path);
    const bool is_number = given.size() <= 6 && given.find_first_not_of("0123456789") == given.npos;
    if (wanted == "{name}" || (wanted == "{number}" && is_number)) {
      if (!is_name(given)) return false;
      incoming.values.emplace_back(given);
    } else if (wanted != given || wanted == "{number}") {
      return false;
    }
  }
  return pattern.empty() && path.empty();
}

/// Reads one request from the client, and dispatches it to the first matching route.
awaitable<void> serve_routes(const std::vector<route>& routes, client& peer) {
  request incoming;
  co_await peer.read_request(incoming, 64 << 10, [&](auto piece) { incoming.body() += piece; });
  const auto found = std::ranges::find_if(routes, [&](const route& each) {
    return each.method == incoming.method() && matches(each.pattern, incoming);
  });
  response outgoing;
  try {
    if (found == routes.end()) {
      outgoing = text_response("no route matches this method and path", status::not_found);
    } else if (found->stream) {
      co_await found->stream(incoming, peer);
    } else {
      outgoing = co_await found->handle(incoming);
    }
  } catch (const bad_message& error) {
    outgoing = text_response(error.what(), error.code);
  } catch (const std::exception& error) {
    outgoing = text_response(error.what(), status::service_unavailable);
  }
  if (outgoing.result_int() >= 500) outgoing.set(application_error_field, "1");
  if (!peer.is_streaming) co_await peer.reply(std::move(outgoing));
}

}  // namespace

response text_response(std::string text, status code) {
  response result(code, 11, std::move(text) + '\n');
  result.set(http::field::content_type, "text/plain");
  return result;
}

bool is_name(std::string_view text) {
  const auto is_allowed = [](unsigned char c) { return std::isalnum(c) || c == '_' || c == '-'; };
  return !text.empty() && text.size() <= 64 && std::ranges::all_of(text, is_allowed);
}

std::size_t clients_allowed(std::size_t wanted) {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  const rlimit raised{files.rlim_max, files.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  return static_cast<std::size_t>(std::min<rlim_t>(files.rlim_cur / 3, wanted));
}

tcp::endpoint parse_endpoint(const std::string& address) {
  const std::size_t colon = address.rfind(':');
  const std::size_t bracket = address.starts_with('[') ? 1 : 0;
  return tcp::endpoint(asio::ip::make_address(address.substr(bracket, colon - 2 * bracket)),
                       static_cast<std::uint16_t>(std::stoul(address.substr(colon + 1))));
}

awaitable<void> sleep_for(steady_clock::duration time) {
  asio::steady_timer timer(co_await asio::this_coro::executor, time);
  co_await timer.async_wait(use_awaitable);
}

void remove_hop_by_hop(http::fields& fields) {
  using enum http::field;
  constexpr std::array hop_by_hop{connection, keep_alive,        proxy_connection, te,
                                  trailer,    transfer_encoding, upgrade};
  std::string connection_options;
  for (auto field = fields.begin(); field != fields.end();) {
    if (field->name() == connection) connection_options += ',' + std::string(field->value());
    field =
        std::ranges::count(hop_by_hop, field->name()) != 0 ? fields.erase(field) : std::next(field);
  }
  for (const auto name : http::token_list(connection_options))
    fields.erase(name);
}

void append_fields(const http::fields& fields, std::string& to) {
  for (const auto& field : fields) {
    to.append(field.name_string().data(), field.name_string().size()).append(": ");
    to.append(field.value().data(), field.value().size()).append("\r\n");
  }
}

awaitable<void> client::read_request(http::request_header<>& header, std::size_t max_body,
                                     std::function<void(std::string_view)> append) {
  http::request_parser<body> parser;
  parser.body_limit(max_body);
  std::size_t size = 0;
  try {
    co_await read_header(parser);
    is_idle = false;
    // Take the header before reading the body, or Beast would add a chunked body's trailer to it.
    header = std::move(parser.get().base());
    version = header.version();
    is_head = header.method() == verb::head;
    remove_hop_by_hop(header);

    if (version == 11 && beast::iequals(header[http::field::expect], "100-continue"))
      co_await send("HTTP/1.1 100 Continue\r\n\r\n");
    header.erase(http::field::expect);

    if (!parser.is_done()) start_waiting(transfer_timeout);
    for (beast::flat_buffer& piece = parser.get().body(); !parser.is_done(); piece.clear()) {
      co_await read_piece(parser);
      count_progress(piece.size());
      append({static_cast<const char*>(piece.data().data()), piece.size()});
      size += piece.size();
    }
  } catch (const system_error& error) {
    if (error.code().category() != make_error_code(http::error::bad_field).category()) throw;
    const bool is_large = error.code() == http::error::body_limit;
    throw bad_message(is_large ? status::payload_too_large : status::bad_request,
                      error.code().message());
  }
  stop_waiting();
  keep_alive = parser.keep_alive();
  if (parser.chunked() || parser.content_length())
    header.set(http::field::content_length, std::to_string(size));
}

std::string client::begin_response(response& outgoing) {
  keep_alive = keep_alive && !must_close;
  outgoing.version(version);
  outgoing.keep_alive(keep_alive);
  std::string text = version == 11 ? "HTTP/1.1 " : "HTTP/1.0 ";
  text += std::to_string(outgoing.result_int()) + ' ' + std::string(outgoing.reason()) + "\r\n";
  append_fields(outgoing, text);
  return std::move(text) + "\r\n";
}

awaitable<void> client::send(std::string bytes) {
  // Try a non-blocking write first. Most responses fit into the socket's buffer, and then need no
  // timer and no asynchronous write.
  boost::system::error_code error;
  bytes.erase(0, stream.socket().write_some(asio::buffer(bytes), error));
  if (bytes.empty()) co_return;
  start_waiting(transfer_timeout);
  count_progress(bytes.size());
  co_await asio::async_write(stream, asio::buffer(bytes), use_awaitable);
  if (!is_streaming) stop_waiting();
}

awaitable<void> client::reply(response outgoing) {
  outgoing.prepare_payload();
  std::string text = begin_response(outgoing);
  if (!is_head) text += outgoing.body();
  return send(std::move(text));
}

awaitable<void> client::begin_stream(response outgoing) {
  is_streaming = true;
  keep_alive = false;
  waiting_since = steady_clock::now();
  return send(begin_response(outgoing));
}

void client::start_waiting(steady_clock::duration timeout) {
  waiting_since = steady_clock::now();
  stream.expires_at(waiting_since + timeout);
}

void client::count_progress(std::size_t bytes) {
  const std::chrono::microseconds earned(std::uint64_t{bytes} * 1'000'000 / min_rate);
  waiting_since = std::min(waiting_since + earned, steady_clock::now() + max_credit);
}

/// One thread, with the connections that it has accepted. Only that thread touches them, so nothing
/// here needs a lock.
class server::worker {
 public:
  /// Accepts connections on the socket `listening`, which all workers share.
  worker(tcp::acceptor& listening, handler handle, server_options options)
      : acceptor_(io_, listening.local_endpoint().protocol(),
                  ::fcntl(listening.native_handle(), F_DUPFD_CLOEXEC, 0)),
        handle_(std::move(handle)),
        header_timeout_(options.header_timeout),
        max_clients_(clients_allowed(options.max_clients) / options.threads) {
    acceptor_.non_blocking(true);
    asio::co_spawn(io_, accept(), asio::detached);
    running_ = std::async(std::launch::async, [this] { io_.run(); });
  }

  ~worker() {
    begin_shutdown();
    disconnect_after(last_idle_time, [](const client& peer) { return peer.is_idle; });
    disconnect_after(stop_timeout, [](const client&) { return true; });
    running_.wait();
  }

  void begin_shutdown() {
    if (shutdown_began_) return;
    shutdown_began_ = steady_clock::now();
    asio::post(io_, [this] {
      is_shutting_down_ = true;
      acceptor_.cancel();
      for (client* peer : clients_)
        peer->must_close = true;
    });
  }

 private:
  /// Waits until `time` after the shutdown began, and disconnects the chosen clients that remain.
  void disconnect_after(steady_clock::duration time, bool (*is_chosen)(const client&)) {
    if (running_.wait_until(*shutdown_began_ + time) == std::future_status::ready) return;
    asio::post(io_, [this, is_chosen] {
      for (client* peer : clients_) {
        if (is_chosen(*peer)) peer->stream.close();
      }
    });
  }

  /// Accepts all queued connections before it waits again. If it accepted only one per turn of the
  /// event loop, new clients would queue behind the requests of all existing ones. At shutdown it
  /// also empties the queue first, because closing the port resets queued connections.
  awaitable<void> accept() {
    for (boost::system::error_code error;;) {
      tcp::socket socket = acceptor_.accept(error);
      if (!error) {
        while (clients_.size() >= max_clients_) {
          if (!disconnect_stalled(clients_)) co_await sleep_for(stall_time / 10);
        }
        admit(std::make_shared<client>(std::move(socket)));
      } else if (is_shutting_down_) {
        co_return acceptor_.close();
      } else if (error == asio::error::would_block) {
        co_await acceptor_.async_wait(tcp::acceptor::wait_read,
                                      asio::redirect_error(use_awaitable, error));
      } else {  // Most likely the system is out of descriptors.
        co_await sleep_for(50ms);
      }
    }
  }

  void admit(const std::shared_ptr<client>& peer) {
    peer->stream.socket().non_blocking(true);
    peer->must_close = is_shutting_down_;
    clients_.push_back(peer.get());
    // An exception means that the connection is broken or has timed out. Close it.
    asio::co_spawn(io_, serve_connection(*peer),
                   [this, peer](const std::exception_ptr&) { std::erase(clients_, peer.get()); });
  }

  awaitable<void> serve_connection(client& peer) {
    do {
      peer.is_head = peer.keep_alive = false;
      peer.is_idle = true;
      peer.start_waiting(header_timeout_);
      std::optional<response> rejection;
      try {
        co_await handle_(peer);
      } catch (const bad_message& error) {
        rejection = text_response(error.what(), error.code);
      }
      if (rejection) co_await peer.reply(*std::move(rejection));
    } while (peer.keep_alive);

    // Discard input until the client closes, for up to 1 s. Closing with unread input would reset
    // the connection, and the client could lose the last response.
    peer.stream.socket().shutdown(tcp::socket::shutdown_send);
    peer.start_waiting(1s);
    peer.input.consume(buffer_size);
    for (;;)
      co_await peer.stream.async_read_some(peer.input.prepare(buffer_size), use_awaitable);
  }

  asio::io_context io_{1};
  tcp::acceptor acceptor_;
  handler handle_;
  steady_clock::duration header_timeout_;
  std::size_t max_clients_;
  std::vector<client*> clients_;
  bool is_shutting_down_ = false;
  /// Used only by the thread that destroys the server.
  std::optional<steady_clock::time_point> shutdown_began_;
  std::future<void> running_;  ///< The thread that runs `io_`.
};

server::server(const std::string& address, std::vector<route> routes, server_options options)
    : server(
          address,
          [routes = std::move(routes)](client& peer) { return serve_routes(routes, peer); },
          options) {}

server::server(const std::string& address, handler handle, server_options options) try {
  asio::io_context io;
  tcp::acceptor listening(io, parse_endpoint(address));
  listening.set_option(tcp::no_delay(true));  // Accepted sockets inherit it.
  while (workers_.size() < options.threads)
    workers_.push_back(std::make_unique<worker>(listening, handle, options));
} catch (const system_error& error) {
  throw std::runtime_error("failed to listen on " + address +
                           " (options.service): " + error.code().message());
}

server::~server() {
  stop();
}

void server::stop() {
  for (const auto& each : workers_)
    each->begin_shutdown();
  workers_.clear();
}

}  // namespace web
