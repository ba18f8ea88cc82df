#include "net/datagram_pool.hpp"

#include <algorithm>
#include <array>
#include <utility>

namespace lifering::net {

/// One outgoing connection. It is owned jointly by the pool and by its pending operations.
class datagram_pool::pooled_connection final
    : public connection_user,
      public std::enable_shared_from_this<pooled_connection> {
 public:
  pooled_connection(datagram_pool& pool, const endpoint& peer,
                    std::unique_ptr<connection> unconnected)
      : pool_(pool), peer_(peer), connection_(std::move(unconnected)), queued_(pool.greeting_) {}

  void connect(bool uses_one_socket) {
    write_deadline_ = stall_deadline();
    if (uses_one_socket) return connection_->connect_once(shared_from_this());
    connection_->connect(shared_from_this());
  }

  /// Returns false if the datagram was dropped.
  bool send(std::span<const std::uint8_t> bytes) {
    last_used_ = clock::now();
    if (backlog() + bytes.size() > max_backlog) return false;
    if (phase_ == phase::open && backlog() == 0)
      bytes = bytes.subspan(connection_->try_write(bytes));
    queued_.insert(queued_.end(), bytes.begin(), bytes.end());
    write_queued();
    return true;
  }

  void ping_sent() { ack_deadline_ = std::min(ack_deadline_, stall_deadline()); }
  void ack_received() { ack_deadline_ = never; }

  void postpone(clock::duration delay) {
    for (clock::time_point* deadline : {&write_deadline_, &ack_deadline_}) {
      if (*deadline != never) *deadline = std::min(*deadline + delay, stall_deadline());
    }
  }

  /// Removes this connection from the pool, which may destroy it.
  void close() {
    if (std::exchange(phase_, phase::closed) == phase::closed) return;
    connection_->close();
    pool_.connections_.erase(endpoint(peer_));
  }

  bool is_connecting() const noexcept { return phase_ == phase::connecting; }
  std::size_t backlog() const noexcept { return queued_.size() + in_flight_.size(); }
  clock::time_point last_used() const noexcept { return last_used_; }
  clock::time_point expiry() const noexcept {
    return std::min({write_deadline_, ack_deadline_, last_used_ + idle_timeout});
  }

 private:
  enum class phase : std::uint8_t { connecting, open, closed };
  static constexpr auto never = clock::time_point::max();

  clock::time_point stall_deadline() const { return clock::now() + pool_.stall_timeout_; }

  void connected(std::error_code error) override {
    if (phase_ == phase::closed) return;
    if (error) return connect_failed(io::to_standard(error));
    phase_ = phase::open;
    connection_->tune_for_pool(max_backlog, pool_.stall_timeout_);
    connection_->read_some(ignored_, shared_from_this());
    write_queued();
  }

  /// Reports the error as the UDP socket would have reported it for a datagram.
  void connect_failed(std::error_code error) {
    close();
    const carrier::settings& with = pool_.settings_;
    if (error == std::errc::connection_refused) {
      ++with.count.port_closed;
      with.datagrams->peer_port_closed(peer_, std::nullopt);
    } else if (error == std::errc::host_unreachable) {
      ++with.count.unreachable;
    } else {
      with.report_send_error(peer_, error);
    }
    with.datagrams->batch_ended();
  }

  // The peer writes only to reject the connection, so any completed read ends it.
  void read_completed(std::error_code, std::size_t) override { close(); }

  void write_queued() {
    if (phase_ != phase::open || !in_flight_.empty() || queued_.empty()) return;
    in_flight_ = std::exchange(queued_, {});
    write_deadline_ = stall_deadline();
    connection_->write(in_flight_, shared_from_this());
  }

  void write_completed(std::error_code error, std::size_t) override {
    if (error) return close();
    in_flight_ = std::vector<std::uint8_t>();  // Frees the memory.
    write_deadline_ = never;
    write_queued();
  }

  datagram_pool& pool_;
  const endpoint peer_;
  const std::unique_ptr<connection> connection_;
  phase phase_ = phase::connecting;
  // Datagrams wait in `queued_` while the connection is connecting, or writing `in_flight_`.
  std::vector<std::uint8_t> queued_;
  std::vector<std::uint8_t> in_flight_;
  std::array<std::uint8_t, 1> ignored_{};
  clock::time_point last_used_ = clock::now();
  clock::time_point write_deadline_ = never;  ///< For the pending connect or write.
  clock::time_point ack_deadline_ = never;    ///< For the oldest unacknowledged ping.
};

datagram_pool::datagram_pool(carrier& network, carrier::settings with,
                             std::chrono::milliseconds stall_timeout)
    : carrier_(network), settings_(std::move(with)), stall_timeout_(stall_timeout) {}

void datagram_pool::set_greeting(std::vector<std::uint8_t> greeting) {
  close();
  greeting_ = std::move(greeting);
}

void datagram_pool::send(const endpoint& to, std::span<const std::uint8_t> bytes) {
  const auto found = connections_.find(to);
  pooled_connection* const pooled = found != connections_.end() ? found->second.get() : connect(to);
  if (pooled == nullptr) return;
  if (pooled->send(bytes)) {
    ++settings_.count.datagrams_sent;
    settings_.count.bytes_sent += bytes.size();
  } else {
    ++settings_.count.send_errors;  // The peer is slow, so this is no local fault.
  }
}

datagram_pool::pooled_connection* datagram_pool::connect(const endpoint& to) {
  const auto connecting = static_cast<std::size_t>(std::ranges::count_if(
      connections_, [](const auto& each) { return each.second->is_connecting(); }));
  const bool has_many_connecting = connecting >= many_connecting;
  if (connections_.size() == max_connections) make_room(has_many_connecting);
  std::error_code error;
  auto made = carrier_.make_connection(to, error);
  if (!made) {
    settings_.report_send_error(to, io::to_standard(error));
    return nullptr;
  }
  const auto& added = connections_[to] =
      std::make_shared<pooled_connection>(*this, to, std::move(made));
  added->connect(has_many_connecting);
  return added.get();
}

void datagram_pool::make_room(bool spares_established) {
  const auto rank = [spares_established](const auto& each) {
    return std::pair(spares_established && !each.second->is_connecting(), each.second->last_used());
  };
  std::ranges::min_element(connections_, {}, rank)->second->close();
}

std::size_t datagram_pool::queued() const noexcept {
  std::size_t total = 0;
  for (const auto& [peer, each] : connections_)
    total += each->backlog();
  return total;
}

void datagram_pool::ping_sent(const endpoint& peer) {
  if (const auto found = connections_.find(peer); found != connections_.end())
    found->second->ping_sent();
}

void datagram_pool::ack_received(const endpoint& peer) {
  if (const auto found = connections_.find(peer); found != connections_.end())
    found->second->ack_received();
}

void datagram_pool::postpone(clock::duration delay) {
  for (const auto& [peer, each] : connections_)
    each->postpone(delay);
}

void datagram_pool::expire(clock::time_point now) {
  for (auto next = connections_.begin(); next != connections_.end();) {
    pooled_connection& each = *next++->second;
    if (each.expiry() <= now) each.close();
  }
}

void datagram_pool::close() {
  expire(clock::time_point::max());
}

}  // namespace lifering::net
