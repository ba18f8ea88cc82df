// The carrier that uses a lifering::transport of the application. The transport may call us from
// any thread and at any time, even after close(), so all its calls go through a queue to the
// strand.
#include <algorithm>
#include <asio/error.hpp>
#include <atomic>
#include <deque>
#include <string_view>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "base/threads/mutex.hpp"
#include "net/address.hpp"
#include "net/carrier.hpp"

namespace lifering::net {
namespace {

// We handle at most this many incoming datagrams and connections in one iteration of the event
// loop, so that a flood can't delay timers and open streams.
constexpr std::size_t arrival_batch_size = 64;
/// The most bytes of datagrams from the application's transport that may wait to be handled.
constexpr std::size_t max_inbox_bytes = std::size_t{4} << 20;
constexpr std::size_t max_inbox_streams = 128;  // Like the backlog of a listening socket.

/// One event that the application's transport has reported: an incoming stream if `stream` is set,
/// a report that nothing listens at `peer` if `is_port_closed` is set, and otherwise a datagram.
struct arrival {
  endpoint peer;
  std::vector<std::uint8_t> bytes{};
  std::shared_ptr<transport_stream> stream{};
  bool is_port_closed = false;
};

/// A bounded, thread-safe queue from the transport's threads to the strand.
class transport_inbox final : public transport::listener,
                              public std::enable_shared_from_this<transport_inbox> {
 public:
  /// `drain` is the callback that empties the inbox, by calling take() until that returns nothing.
  /// The inbox posts it to the strand on wake(), and for the first item that arrives after take()
  /// has returned nothing.
  transport_inbox(io::executor executor, std::function<void()> drain)
      : drain_(std::move(drain)), executor_(std::move(executor)) {}

  void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) override {
    put({.peer = from, .bytes = {bytes.begin(), bytes.end()}});
  }
  void peer_refused(const endpoint& peer) override { put({.peer = peer, .is_port_closed = true}); }
  void stream_accepted(const endpoint& from, std::shared_ptr<transport_stream> made) override {
    if (made) put({.peer = from, .stream = std::move(made)});
  }

  /// Runs `work` on the strand, unless the inbox is closed by then.
  void post(std::function<void()> work) {
    const base::unique_lock lock(mutex_);
    if (!executor_) return;
    io::post(*executor_, [self = shared_from_this(), work = std::move(work)] {
      // This needs no lock, because only the strand changes `executor_`.
      if (self->executor_) work();
    });
  }

  void wake() { post(drain_); }

  std::optional<arrival> take(counters& count) {
    const base::unique_lock lock(mutex_);
    count.dropped_no_room += std::exchange(dropped_count_, 0);
    needs_wake_ = waiting_.empty();
    if (needs_wake_) return std::nullopt;
    arrival first = std::move(waiting_.front());
    waiting_.pop_front();
    used_quota_for(first) -= cost_of(first);
    return first;
  }

  /// Closes the inbox, so that later arrivals are ignored. Returns the arrivals that were still
  /// queued.
  std::deque<arrival> close() {
    const base::unique_lock lock(mutex_);
    executor_.reset();
    return std::exchange(waiting_, {});
  }

 private:
  /// Returns the counter that tracks how much of its limit this kind of item uses: the number of
  /// queued streams for a stream, and the queued bytes for anything else.
  std::size_t& used_quota_for(const arrival& item) LIFERING_REQUIRES(mutex_) {
    return item.stream ? queued_streams_ : queued_bytes_;
  }
  static std::size_t cost_of(const arrival& item) {
    return item.stream ? 1 : sizeof item + item.bytes.size();
  }

  void put(arrival item) {
    base::unique_lock lock(mutex_);
    if (!executor_) return;
    if (used_quota_for(item) + cost_of(item) >
        (item.stream ? max_inbox_streams : max_inbox_bytes)) {
      ++dropped_count_;
      return;
    }
    used_quota_for(item) += cost_of(item);
    waiting_.push_back(std::move(item));
    if (!std::exchange(needs_wake_, false)) return;
    lock.unlock();
    wake();
  }

  const std::function<void()> drain_;
  base::mutex mutex_;
  // The strand, or empty after close(). It is changed only on the strand and under the mutex.
  std::optional<io::executor> executor_;
  std::deque<arrival> waiting_ LIFERING_GUARDED_BY(mutex_);
  std::size_t queued_bytes_ LIFERING_GUARDED_BY(mutex_) = 0;
  std::size_t queued_streams_ LIFERING_GUARDED_BY(mutex_) = 0;
  std::size_t dropped_count_ LIFERING_GUARDED_BY(mutex_) = 0;
  bool needs_wake_ LIFERING_GUARDED_BY(mutex_) = false;
};

/// The buffer of one read or write. The completion function owns it, so it stays valid even if the
/// transport uses it after the stream has been closed.
struct transfer_buffer {
  std::vector<std::uint8_t> bytes;
  std::atomic<bool> is_done = false;
};

/// Whether the error is asio::error::eof. We compare the names of the error categories instead of
/// their addresses, because the application may have its own copy of Asio's category objects.
bool is_asio_eof(const std::error_code& error) {
  const std::error_code end = asio::error::eof;
  return error.value() == end.value() &&
         std::string_view(error.category().name()) == end.category().name();
}

class transport_connection final : public connection {
 public:
  transport_connection(std::shared_ptr<transport_inbox> inbox, std::shared_ptr<transport> custom,
                       const endpoint& peer, std::shared_ptr<transport_stream> accepted = nullptr)
      : inbox_(std::move(inbox)),
        transport_(std::move(custom)),
        peer_(peer),
        stream_(std::move(accepted)) {}
  ~transport_connection() override { close(); }

  void connect(std::shared_ptr<connection_user> user) override {
    auto done = [this, inbox = inbox_, weak = std::weak_ptr(user),
                 is_done = std::make_shared<std::atomic<bool>>()](
                    std::error_code error, std::shared_ptr<transport_stream> made) {
      if (is_done->exchange(true)) return;
      if (!error && !made) error = asio::error::connection_refused;
      inbox->post([this, weak, error, made = std::move(made)] {
        // The connection_user owns this connection. So if it is still alive, `this` is valid too.
        const auto live_user = weak.lock();
        if (live_user && !is_closed_) {
          stream_ = made;
          live_user->connected(error);
        } else if (made) {
          made->close();
        }
      });
    };
    transport_->async_connect(peer_, std::move(done));
  }

  void read_some(std::span<std::uint8_t> into, std::shared_ptr<connection_user> user) override {
    const auto buffer = std::make_shared<transfer_buffer>();
    buffer->bytes.resize(into.size());
    auto done = [weak = std::weak_ptr(user), buffer, into](std::error_code error,
                                                           std::size_t size) {
      const auto live_user = weak.lock();
      if (!live_user) return;
      LIFERING_CHECK(size <= into.size());
      std::copy_n(buffer->bytes.begin(), size, into.begin());
      const bool is_end = (!error && size == 0) || is_asio_eof(error);
      live_user->read_completed(is_end ? asio::error::eof : error, size);
    };
    stream_->async_read_some(buffer->bytes, once_on_strand(buffer, std::move(done)));
  }

  void write(std::span<const std::uint8_t> bytes, std::shared_ptr<connection_user> user) override {
    const auto buffer = std::make_shared<transfer_buffer>();
    buffer->bytes.assign(bytes.begin(), bytes.end());
    auto done = [weak = std::weak_ptr(user)](std::error_code error, std::size_t size) {
      if (const auto live_user = weak.lock()) live_user->write_completed(error, size);
    };
    stream_->async_write(buffer->bytes, once_on_strand(buffer, std::move(done)));
  }

  std::string rejection() const override { return stream_ ? stream_->rejection() : std::string(); }

  void end_sending() override { stream_->shutdown_send(); }

  void close() override {
    is_closed_ = true;
    if (stream_) std::exchange(stream_, nullptr)->close();
  }

 private:
  using completion = transport_stream::completion;

  /// Wraps `done` so that it runs on the strand, and only once even if the transport calls it
  /// twice.
  completion once_on_strand(const std::shared_ptr<transfer_buffer>& buffer, completion done) const {
    return
        [inbox = inbox_, buffer, done = std::move(done)](std::error_code error, std::size_t size) {
          if (!buffer->is_done.exchange(true))
            inbox->post([done, error, size] { done(error, size); });
        };
  }

  const std::shared_ptr<transport_inbox> inbox_;
  const std::shared_ptr<transport> transport_;
  const endpoint peer_;
  std::shared_ptr<transport_stream> stream_;
  bool is_closed_ = false;
};

class transport_carrier final : public carrier, private datagram_port {
 public:
  transport_carrier(std::shared_ptr<transport> custom, settings with)
      : transport_(std::move(custom)),
        settings_(std::move(with)),
        inbox_(std::make_shared<transport_inbox>(settings_.executor, [this] {
          if (!deliver_batch()) inbox_->wake();
          if (settings_.datagrams != nullptr) settings_.datagrams->batch_ended();
        })) {}
  ~transport_carrier() override { close(); }

  std::optional<problem> open(const endpoint& bind) {
    local_ = transport_->open(bind, inbox_).or_throw();
    is_open_ = true;
    if (local_.port != 0 && (is_unicast(local_) || local_.is_unspecified())) return std::nullopt;
    return problem{errc::invalid_address,
                   "the custom transport returned the invalid address " + local_.to_string() +
                       ": expected a unicast or wildcard IP address and a nonzero port"};
  }

  endpoint local() const override { return local_; }
  datagram_port& datagrams() noexcept override { return *this; }
  std::string describe() const override {
    const std::string name = transport_->traits().name;
    return name.empty() ? "custom" : name + " (custom)";
  }
  void start() override { inbox_->wake(); }

  void close() override {
    for (const arrival& each : inbox_->close()) {
      if (each.stream) each.stream->close();
    }
    if (std::exchange(is_open_, false)) transport_->close();
  }

  std::unique_ptr<connection> make_connection(const endpoint& to, std::error_code& error) override {
    error.clear();
    return std::make_unique<transport_connection>(inbox_, transport_, to);
  }

 private:
  void send(const endpoint& to, std::span<const std::uint8_t> bytes) override {
    if (!is_open_) return;
    needs_flush_ = true;
    if (const auto error = transport_->send(to, bytes)) {
      settings_.report_send_error(to, error);
    } else {
      ++settings_.count.datagrams_sent;
      settings_.count.bytes_sent += bytes.size();
    }
  }

  void flush() override {
    if (is_open_ && std::exchange(needs_flush_, false)) transport_->flush();
  }

  // If anything remains, the inbox's own callback is posted already.
  void receive_pending() override { deliver_batch(); }

  /// Returns whether the inbox is empty.
  bool deliver_batch() {
    for (std::size_t i = 0; i < arrival_batch_size; ++i) {
      const auto next = inbox_->take(settings_.count);
      if (!next) return true;
      deliver(*next);
    }
    return false;
  }

  void deliver(const arrival& item) {
    if (item.stream) {
      auto made =
          std::make_unique<transport_connection>(inbox_, transport_, item.peer, item.stream);
      return settings_.accepted(std::move(made), item.peer);
    }
    if (settings_.datagrams == nullptr) return;
    if (item.is_port_closed) {
      ++settings_.count.port_closed;
      return settings_.datagrams->peer_port_closed(item.peer, std::nullopt);
    }
    ++settings_.count.datagrams_received;
    settings_.count.bytes_received += item.bytes.size();
    if (item.bytes.size() > settings_.max_datagram) {
      ++settings_.count.dropped_too_large;
    } else {
      settings_.datagrams->datagram_received(item.peer, item.bytes);
    }
  }

  const std::shared_ptr<transport> transport_;
  settings settings_;
  const std::shared_ptr<transport_inbox> inbox_;
  endpoint local_;
  bool is_open_ = false;
  bool needs_flush_ = false;
};

}  // namespace

std::optional<problem> open_transport(std::shared_ptr<transport> custom, const endpoint& bind,
                                      carrier::settings with, std::unique_ptr<carrier>& out) {
  auto made = std::make_unique<transport_carrier>(std::move(custom), std::move(with));
  if (auto found = made->open(bind)) return found;
  out = std::move(made);
  return std::nullopt;
}

}  // namespace lifering::net
