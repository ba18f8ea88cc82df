#include "session.hpp"

#include <algorithm>
#include <asio/bind_executor.hpp>
#include <asio/defer.hpp>
#include <cstring>

namespace memcache {
namespace {

constexpr std::size_t line_max = 1 << 20;
constexpr std::size_t replies_max = 64;
constexpr std::size_t output_max = 256 << 10;  ///< Commands wait while the client doesn't read.
constexpr std::size_t read_size = 16 << 10;

std::string server_error(std::error_code error) {
  if (error == lifering::errc::unreachable) return "SERVER_ERROR an instance doesn't answer\r\n";
  return "SERVER_ERROR " + error.message() + "\r\n";
}

}  // namespace

session::session(client_socket socket, server& owner, worker& home)
    : socket_(std::move(socket)), server_(owner), home_(home) {
  std::error_code ignored;
  socket_.set_option(asio::ip::tcp::no_delay(true), ignored);
  socket_.set_option(asio::socket_base::keep_alive(true), ignored);
  socket_.non_blocking(true, ignored);
  home_.sessions.insert(this);
  ++home_.connections;
  ++home_.total_connections;
}

session::~session() {
  home_.sessions.erase(this);
  --home_.connections;
}

void session::shut_down() {
  closing_ = shutting_down_ = true;
  std::error_code ignored;
  socket_.cancel(ignored);
}

// The session ends when no operation is left that holds it.
void session::proceed() {
  step last = step::blocked;
  do {
    for (last = reading_ ? step::blocked : step::taken; last == step::taken;)
      last = retrieval_.keys.empty() ? next_command() : retrieve();
  } while (write() && last == step::blocked);
  if (last != step::needs_input) return;
  // A read right after the reply would find nothing, so other clients are served first.
  reading_ = true;
  asio::defer(socket_.get_executor(), [self = shared_from_this()] { self->read(); });
}

session::step session::next_command() {
  if (closing_ || replies_.size() >= replies_max || output_.size() >= output_max) {
    return step::blocked;
  }
  const auto skipped = static_cast<std::size_t>(std::min<std::uint64_t>(to_skip_, input_.size()));
  input_.remove_prefix(skipped);
  to_skip_ -= skipped;

  const std::size_t line_end = input_.find('\n');
  if (line_end == std::string_view::npos) {
    if (input_.size() <= line_max) return step::needs_input;
    answer("CLIENT_ERROR line too long\r\n");
    closing_ = true;
    return step::blocked;
  }
  const command asked = parse(input_.substr(0, line_end));
  if (!asked.error.empty()) {
    if (!asked.noreply) answer(asked.error);
  } else if (asked.retrieves()) {
    retrieval_ = asked;
  } else if (!may_start(asked.keys)) {
    return step::blocked;
  } else if (asked.has_key()) {
    return change(asked, line_end + 1);
  } else {
    administer(asked);
  }
  input_.remove_prefix(line_end + 1);
  return step::taken;
}

session::step session::retrieve() {
  std::string_view rest = retrieval_.keys;
  const std::string_view key = take_word(rest);
  if (!may_start(key)) return step::blocked;

  const char* form = retrieval_.name == verb::gets ? "gets" : "get";
  if (!retrieval_.only_reads()) {
    form = retrieval_.name == verb::gats ? "gats " : "gat ";
    request(retrieval_, key, (form + std::to_string(retrieval_.expiry) + ' ').append(key));
  } else if (const auto value = server_.node().try_read(key, form)) {
    ++(value->empty() ? home_.misses : home_.hits);
    answer(*value);
  } else {
    request(retrieval_, key, form);
  }
  retrieval_.keys = rest;
  if (rest.empty()) answer("END\r\n");
  return step::taken;
}

session::step session::change(command asked, std::size_t line_size) {
  if (asked.size > item_max) {
    const bool noreply = std::exchange(asked.noreply, true);
    // As in memcached, the value that was to be overwritten must not stay.
    if (asked.name == verb::set) request(asked, asked.keys, "delete " + std::string(asked.keys));
    if (!noreply) answer("SERVER_ERROR object too large for cache\r\n");
    to_skip_ = line_size + std::uint64_t{asked.size} + 2;
    return step::taken;
  }
  const std::size_t size = line_size + (asked.stores() ? asked.size + 2 : 0);
  if (input_.size() < size) return step::needs_input;
  const std::string_view text = input_.substr(0, size);
  input_.remove_prefix(size);
  if (asked.stores()) ++home_.sets;
  if (!asked.stores() || text.ends_with("\r\n")) {
    request(asked, asked.keys, std::string(text));
  } else if (!asked.noreply) {
    answer("CLIENT_ERROR bad data chunk\r\n");
  }
  return step::taken;
}

void session::administer(const command& asked) {
  const auto delay = std::max<std::int64_t>(seconds_until(asked.expiry), 0);
  if (asked.name == verb::flush_all) server_.schedule_flush(std::chrono::seconds{delay});
  if (asked.name == verb::flush_all && delay == 0) {
    reply& slot = replies_.emplace_back(reply{.pending = true});
    auto done = [self = shared_from_this(), &slot,
                 quiet = asked.noreply](const lifering::result<>& cleared) {
      self->finish(slot, quiet ? "" : cleared ? "OK\r\n" : server_error(cleared.error));
    };
    server_.node().async_clear(asio::bind_executor(socket_.get_executor(), std::move(done)));
  } else if (asked.name == verb::version) {
    answer("VERSION " + std::string(protocol_version) + "\r\n");
  } else if (asked.name == verb::stats) {
    answer(server_.stats());
  } else if (asked.name == verb::quit) {
    closing_ = true;
  } else if (!asked.noreply) {
    answer("OK\r\n");
  }
}

// A retrieval that fails is a miss, since clients take an error for the failure of this instance.
void session::request(const command& asked, std::string_view key, std::string body) {
  reply& slot = replies_.emplace_back(reply{{}, true, std::string(key)});
  auto done = asio::bind_executor(socket_.get_executor(),
                                  [self = shared_from_this(), &slot, retrieves = asked.retrieves(),
                                   quiet = asked.noreply](lifering::result<std::string> response) {
                                    std::string& text = response.value;
                                    if (retrieves)
                                      ++(text.empty() ? self->home_.misses : self->home_.hits);
                                    if (!response && !retrieves)
                                      text = server_error(response.error);
                                    self->finish(slot, quiet ? "" : std::move(text));
                                  });
  if (!asked.only_reads()) {
    server_.node().async_write(slot.key, std::move(body), std::move(done));
  } else {
    server_.node().async_read(slot.key, std::move(body), std::move(done));
  }
}

bool session::may_start(std::string_view key) const {
  const auto conflicts = [&](const reply& earlier) {
    return earlier.pending && (key.empty() || earlier.key.empty() || earlier.key == key);
  };
  return replies_.size() < replies_max && output_.size() < output_max &&
         std::ranges::none_of(replies_, conflicts);
}

void session::answer(std::string_view text) {
  if (replies_.empty()) {
    output_ += text;
  } else {
    replies_.push_back({std::string(text)});
  }
}

void session::finish(reply& slot, std::string text) {
  slot = {std::move(text)};
  for (; !replies_.empty() && !replies_.front().pending; replies_.pop_front())
    output_ += replies_.front().text;
  // Waiting for the whole window makes one packet of its replies, and of the next requests.
  if (replies_.empty()) proceed();
}

void session::read() {
  if (shutting_down_) return;
  const std::size_t kept = input_.size();
  if (kept != 0) std::memmove(buffer_.data(), input_.data(), kept);
  buffer_.resize(kept + read_size);
  input_ = {buffer_.data(), kept};
  socket_.async_read_some(
      asio::buffer(buffer_) + kept,
      [this, self = shared_from_this()](std::error_code error, std::size_t size) {
        reading_ = false;
        closing_ = closing_ || error;
        input_ = {buffer_.data(), input_.size() + size};
        proceed();
      });
}

// Returns whether it has made room.
bool session::write() {
  if (output_.empty() || writing_) return false;
  std::error_code error;
  output_.erase(0, socket_.write_some(asio::buffer(output_), error));
  if (output_.empty()) return true;
  if (shutting_down_ || (error && error != asio::error::would_block)) {
    shut_down();
    return false;
  }
  writing_ = true;
  socket_.async_wait(client_socket::wait_write, [this, self = shared_from_this()](std::error_code) {
    writing_ = false;
    proceed();
  });
  return false;
}

}  // namespace memcache
