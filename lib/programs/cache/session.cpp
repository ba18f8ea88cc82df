#include "session.hpp"

#include <algorithm>
#include <asio/defer.hpp>
#include <bit>
#include <cstring>
#include <functional>
#include <utility>

namespace memcache {
namespace {

constexpr std::size_t operations_max = 128;
constexpr std::size_t work_ahead_max = 512 << 10;  ///< A session that holds this much waits.
/// Any number of slow clients may be ahead of a command that waits for memory.
constexpr std::chrono::seconds borrowing_time_max{10};
/// After this much work, the thread turns to other sessions and to the node. A command counts as
/// the size of its reply plus `operation_overhead`, and `stats` as a whole turn.
constexpr std::size_t work_per_turn = 128 << 10;

constexpr std::uint32_t small_value = 2048;
constexpr std::size_t operation_overhead = 1024;  ///< The key, its copies and the reply's header.
constexpr std::size_t small_operation = small_value + operation_overhead;

/// A client that moves fewer bytes per second falls behind. The largest value then takes 8 s.
constexpr std::uint64_t transfer_rate_min = 128 << 10;
/// The system receives at least this much of a value for us while we don't read.
constexpr std::uint64_t unread_data_min = 32 << 10;

/// Moves the beginning of a wait forward by the time that `bytes` take at the lowest rate.
void count_progress(session::time_point& since, std::size_t bytes) {
  if (since == session::time_point::max()) return;
  const std::chrono::microseconds earned(std::uint64_t{bytes} * 1'000'000 / transfer_rate_min);
  since = std::min(since + earned, std::chrono::steady_clock::now());
}

bool concerns_all_keys(verb name) {
  return name == verb::flush || name == verb::stats;
}

/// The answer to a command that the cluster couldn't execute.
std::string cluster_failure(const command& asked, std::error_code error) {
  // A retrieval is a miss, since clients would take an error for the failure of this instance.
  if (asked.retrieves()) return encode(answer{outcome::not_found});
  const std::string reason =
      error == lifering::errc::unreachable ? "an instance doesn't answer" : error.message();
  return encode(answer{.result = outcome::failed, .data = reason});
}

}  // namespace

session::session(client_socket socket, server& owner, worker& home)
    : socket_(std::move(socket)), server_(owner), home_(home) {
  std::error_code ignored;
  socket_.set_option(asio::ip::tcp::no_delay(true), ignored);
  socket_.set_option(asio::socket_base::keep_alive(true), ignored);
  socket_.non_blocking(true, ignored);
  home_.sessions.insert(this);
}

session::~session() {
  home_.sessions.erase(this);
  home_.give_back(borrowed_);
  --home_.clients;
}

void session::shut_down() {
  closing_ = shutting_down_ = true;
  std::error_code ignored;
  socket_.cancel(ignored);
}

bool session::stalled_before(time_point limit) {
  if (borrowing_ && operations_.front().asked.stores() && receiving_since_ < limit) {
    // Clients that send no value are found while they are in the queue, and so all at once.
    // Otherwise each in its turn would get the memory and keep it unused.
    std::error_code ignored;
    const std::uint64_t expected = operations_.front().asked.data_size;
    return input_.size() + socket_.available(ignored) < std::min(expected, unread_data_min);
  }
  if (borrowed_ == 0) return false;
  // The system wakes a writer only when much has been read, so we look for smaller progress.
  if (writing_since_ < limit) proceed();
  return std::min(receiving_since_, writing_since_) < limit;
}

// The session ends when no asynchronous call is left that holds it.
void session::proceed() {
  step last = step::blocked;
  work_done_ = 0;
  do {
    for (last = reading_ ? step::blocked : step::taken; last == step::taken;)
      last = next_command();
  } while (write() && last == step::blocked);
  send_reads();
  wait_for_room();
  if (operations_.empty() && (reading_ || last == step::needs_input))
    borrowing_deadline_ = time_point::max();
  if (last == step::has_had_its_turn) {
    reading_ = true;
    return asio::defer(socket_.get_executor(), [self = shared_from_this()] {
      self->reading_ = false;
      self->proceed();
    });
  }
  if (last != step::needs_input) return;
  // A read right after the reply would find nothing, so other clients are served first.
  reading_ = true;
  asio::defer(socket_.get_executor(), [self = shared_from_this()] { self->read(); });
}

session::step session::next_command() {
  if (closing_) return step::blocked;
  if (!operations_.empty() && operations_.back().asked.stores()) {
    if (operations_.back().at == stage::needs_memory) return step::blocked;
    if (operations_.back().at == stage::receiving) return receive_data();
  }
  if (!parsed_) {
    const auto skipped = static_cast<std::size_t>(std::min<std::uint64_t>(to_skip_, input_.size()));
    input_.remove_prefix(skipped);
    to_skip_ -= skipped;
    if (input_.empty()) return step::needs_input;
    if (!protocol_) {
      protocol_ = input_[0] == binary_request_magic ? make_binary_protocol() : make_text_protocol();
    }
    parsed_ = protocol_->parse(input_);
    if (!parsed_) return step::needs_input;
  }
  if (work_done_ >= work_per_turn) return step::has_had_its_turn;
  if (!may_start(*parsed_) || !try_reserve(small_operation)) return step::blocked;
  if (operations_.empty()) keys_in_use_.reset();
  if (concerns_all_keys(parsed_->name)) keys_in_use_.set();
  keys_in_use_.set(bit_of(parsed_->key));
  operations_.push_back({.asked = *std::exchange(parsed_, {}), .reserved = small_operation});
  start(operations_.back());
  return step::taken;
}

bool session::may_start(const command& asked) const {
  if (operations_.empty()) return true;
  if (operations_.size() >= operations_max) return false;
  if (asked.has_key() && !keys_in_use_[bit_of(asked.key)]) return true;
  const auto conflicts = [&](const operation& earlier) {
    return earlier.at != stage::done &&
           (concerns_all_keys(asked.name) || concerns_all_keys(earlier.asked.name) ||
            earlier.asked.key == asked.key);
  };
  return std::ranges::none_of(operations_, conflicts);
}

std::size_t session::bit_of(const std::string& key) const {
  return std::hash<std::string>()(key) % keys_in_use_.size();
}

void session::start(operation& next) {
  command& asked = next.asked;
  asked.room = small_value;
  if (asked.name == verb::quit) closing_ = true;
  if (asked.data_size > item_max + protocol_->data_end().size() && asked.stores()) {
    asked.refusal = outcome::too_large;
  }
  if (asked.refusal != outcome::done) return refuse(next);
  if (!asked.has_key()) return administer(next);
  if (asked.retrieves()) try_make_room(next, usual_size_);
  execute_with_room(next, static_cast<std::size_t>(asked.data_size));
}

void session::refuse(operation& next) {
  to_skip_ += next.asked.data_size;
  // As in memcached, the value that was to be overwritten must not stay.
  if (next.asked.name == verb::set) return submit(next, encode(command{.name = verb::erase}));
  complete(next, {});
}

void session::administer(operation& next) {
  const command& asked = next.asked;
  std::string text;
  if (asked.name == verb::version) {
    text = protocol_version;
  } else if (asked.name == verb::stats) {
    const auto figures = server_.stats(asked.key);
    if (!figures) return complete(next, encode(answer{outcome::unknown_command}));
    text = *figures;
    work_done_ += work_per_turn;
  } else if (asked.name == verb::flush) {
    const auto delay = std::max<std::int64_t>(seconds_until(asked.expiry), 0);
    server_.schedule_flush(std::chrono::seconds{delay});
    if (delay == 0) {
      auto done = [self = shared_from_this(), &next](const lifering::result<>& cleared) {
        self->complete(next,
                       cleared ? encode(answer{}) : cluster_failure(next.asked, cleared.error));
        self->resume();
      };
      return server_.node().clear({}, posted_to(socket_.get_executor(), std::move(done)));
    }
  }
  complete(next, encode(answer{.data = text}));
}

void session::execute(operation& next) {
  std::string request = encode(next.asked);
  if (!next.asked.stores()) return submit(next, std::move(request));
  to_receive_ = static_cast<std::size_t>(next.asked.data_size);
  next.bytes = std::move(request);
  next.bytes.resize(next.bytes.size() + to_receive_);
  next.at = stage::receiving;
  receiving_since_ = std::chrono::steady_clock::now();
}

session::step session::receive_data() {
  operation& next = operations_.back();
  const std::size_t copied =
      input_.copy(next.bytes.data() + next.bytes.size() - to_receive_, to_receive_);
  input_.remove_prefix(copied);
  to_receive_ -= copied;
  if (to_receive_ != 0) return step::needs_input;

  receiving_since_ = time_point::max();
  if (const std::string_view end = protocol_->data_end(); next.bytes.ends_with(end)) {
    next.bytes.resize(next.bytes.size() - end.size());
    submit(next, std::move(next.bytes));
  } else {
    complete(next, encode(answer{outcome::bad_data}));
  }
  return step::taken;
}

void session::submit(operation& next, std::string request) {
  next.at = stage::running;
  if (next.asked.name == verb::get) {
    auto bytes = server_.node().try_read(next.asked.key, request);
    if (bytes) return complete(next, *std::move(bytes));
    unsent_reads_.emplace_back(next.asked.key, std::move(request));
    return unsent_readers_.push_back(&next);
  }
  auto done = [self = shared_from_this(), &next](lifering::result<std::string> response) {
    self->take_response(next, std::move(response));
    self->resume();
  };
  server_.node().submit({.kind = lifering::cache_detail::operation::write,
                         .key = next.asked.key,
                         .body = std::move(request),
                         .waits_for_deadline = true},
                        {}, posted_to(socket_.get_executor(), std::move(done)));
}

void session::send_reads() {
  if (unsent_reads_.empty()) return;
  auto done = [self = shared_from_this(), readers = std::exchange(unsent_readers_, {})](
                  lifering::cache_detail::read_results responses) {
    for (std::size_t i = 0; i < readers.size(); ++i)
      self->take_response(*readers[i], std::move(responses[i]));
    self->resume();
  };
  server_.node().submit_many(std::exchange(unsent_reads_, {}), {},
                             posted_to(socket_.get_executor(), std::move(done)));
}

// May destroy `finished`.
void session::complete(operation& finished, std::string bytes) {
  work_done_ += bytes.size() + operation_overhead;
  const answer given = decode_answer(bytes);
  if (std::size_t size = 0; given.result == outcome::needs_room && parse_number(given.data, size)) {
    // Rounded up, so that a value that keeps growing can't make us ask again and again.
    return execute_with_room(finished, std::bit_ceil(std::min(size, item_max)));
  }
  if (given.result == outcome::needs_write && finished.asked.name == verb::get) {
    finished.asked.name = verb::gat;
    return execute(finished);
  }
  if (finished.asked.retrieves() && given.result == outcome::done) {
    usual_size_ = std::max(std::bit_ceil(given.data.size()), usual_size_ / 2);
  }
  const outcome refusal = finished.asked.refusal;
  finished.bytes = refusal == outcome::done ? std::move(bytes) : encode(answer{refusal});
  finished.at = stage::done;

  for (; !operations_.empty() && operations_.front().at == stage::done; operations_.pop_front()) {
    const operation& first = operations_.front();
    const answer reply = decode_answer(first.bytes);
    home_.count(first.asked.name, reply.result);
    const std::size_t size_before = output_.size();
    protocol_->reply(first.asked, reply, output_);
    held_ += output_.size() - size_before;
    output_held_ += output_.size() - size_before;
    release(first.reserved);
  }
}

void session::take_response(operation& finished, lifering::result<std::string>&& response) {
  complete(finished,
           response ? std::move(response.value) : cluster_failure(finished.asked, response.error));
}

void session::resume() {
  // Waiting for the whole window makes one packet of its replies, and of the next requests.
  if (operations_.empty() || operations_.front().at != stage::running) return proceed();
  send_reads();  // Those that are repeated with more room.
}

bool session::try_reserve(std::size_t bytes) {
  const std::size_t available = small_operation + borrowed_;
  if (held_ + bytes > available) {
    const std::size_t missing = held_ + bytes - available;
    if (held_ >= work_ahead_max || !home_.try_borrow(missing)) return false;
    borrowed_ += missing;
  }
  held_ += bytes;
  return true;
}

bool session::try_make_room(operation& needy, std::size_t value_size) {
  if (value_size <= needy.asked.room) return true;
  const std::size_t missing = value_size - needy.asked.room;
  if (!try_reserve(missing)) return false;
  needy.reserved += missing;
  needy.asked.room = static_cast<std::uint32_t>(value_size);
  return true;
}

void session::execute_with_room(operation& needy, std::size_t value_size) {
  if (try_make_room(needy, value_size)) return execute(needy);
  needy.asked.room = static_cast<std::uint32_t>(value_size);
  needy.at = stage::needs_memory;
}

// Only the oldest operation waits for memory, and only when the client has taken earlier replies.
void session::wait_for_room() {
  if (operations_.empty() || operations_.front().at != stage::needs_memory || !output_.empty() ||
      std::exchange(borrowing_, true)) {
    return;
  }
  operation& first = operations_.front();
  const std::size_t missing = first.asked.room + operation_overhead - first.reserved;
  const time_point now = std::chrono::steady_clock::now();
  if (first.asked.stores()) receiving_since_ = now;
  borrowing_deadline_ = std::min(borrowing_deadline_, now + borrowing_time_max);
  home_.borrow(missing, borrowing_deadline_,
               [this, self = shared_from_this(), &first, missing](bool granted) {
                 borrowing_ = false;
                 if (!granted) {
                   if (first.asked.stores()) receiving_since_ = time_point::max();
                   first.asked.refusal =
                       first.asked.stores() ? outcome::no_memory : outcome::not_found;
                   refuse(first);
                   return proceed();
                 }
                 borrowing_deadline_ = time_point::max();
                 borrowed_ += missing;
                 held_ += missing;
                 first.reserved += missing;
                 if (shutting_down_ && first.asked.stores())
                   return;  // Its value would never be read.
                 execute(first);
                 proceed();
               });
}

void session::release(std::size_t bytes) {
  held_ -= bytes;
  const std::size_t needed = held_ - std::min(held_, small_operation);
  if (borrowed_ > needed) home_.give_back(std::exchange(borrowed_, needed) - needed);
}

void session::read() {
  if (shutting_down_) return;
  const std::size_t kept = input_.size();
  if (kept != 0) std::memmove(buffer_.data(), input_.data(), kept);
  input_ = {buffer_.data(), kept};
  // The rest of a value goes straight into its request, and what follows it into the buffer.
  std::array<asio::mutable_buffer, 2> targets{{{}, asio::buffer(buffer_) + kept}};
  if (to_receive_ != 0) {
    std::string& request = operations_.back().bytes;
    targets[0] = asio::buffer(request) + (request.size() - to_receive_);
  }
  auto done = [this, self = shared_from_this()](std::error_code error, std::size_t size) {
    reading_ = false;
    closing_ = closing_ || error;
    const std::size_t of_value = std::min(size, to_receive_);
    to_receive_ -= of_value;
    count_progress(receiving_since_, of_value);
    input_ = {buffer_.data(), input_.size() + size - of_value};
    proceed();
  };
  if (to_receive_ == 0) return socket_.async_read_some(targets[1], std::move(done));
  socket_.async_read_some(targets, std::move(done));
}

// Returns whether it has made room.
bool session::write() {
  if (output_.empty()) return false;
  std::error_code error;
  const std::size_t written = socket_.write_some(asio::buffer(output_), error);
  output_.erase(0, written);
  count_progress(writing_since_, written);
  if (output_.empty()) {
    if (output_.capacity() > small_operation) output_.shrink_to_fit();
    release(std::exchange(output_held_, 0));
    writing_since_ = time_point::max();
    return true;
  }
  if (shutting_down_ || (error && error != asio::error::would_block)) {
    shut_down();
    return false;
  }
  writing_since_ = std::min(writing_since_, std::chrono::steady_clock::now());
  if (std::exchange(writing_, true)) return false;
  socket_.async_wait(client_socket::wait_write, [this, self = shared_from_this()](std::error_code) {
    writing_ = false;
    proceed();
  });
  return false;
}

}  // namespace memcache
