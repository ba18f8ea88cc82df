#include "cluster/network/memory_network.hpp"

#include <utility>

namespace lifering_test {
namespace {

using lifering::transport_stream;

/// Passes everything on to a stream, and reports the bytes that are written and read.
class tapped_stream final : public transport_stream {
 public:
  using observer = std::function<void(std::span<const std::uint8_t>)>;
  tapped_stream(std::shared_ptr<transport_stream> inner, observer on_write, observer on_read,
                bool loses_response)
      : inner_(std::move(inner)),
        on_write_(std::move(on_write)),
        on_read_(std::move(on_read)),
        loses_response_(loses_response) {}

  void async_read_some(std::span<std::uint8_t> into, completion done) override {
    inner_->async_read_some(into, [on_read = on_read_, is_lost = loses_response_, into, done](
                                      std::error_code error, std::size_t size) {
      on_read(into.first(size));
      done(error, is_lost ? 0 : size);
    });
  }
  void async_write(std::span<const std::uint8_t> bytes, completion done) override {
    on_write_(bytes);
    inner_->async_write(bytes, std::move(done));
  }
  void shutdown_send() override { inner_->shutdown_send(); }
  void close() override { inner_->close(); }

 private:
  const std::shared_ptr<transport_stream> inner_;
  const observer on_write_;
  const observer on_read_;
  const bool loses_response_;
};

}  // namespace

class tapped_transport final : public lifering::transport {
 public:
  tapped_transport(std::shared_ptr<memory_network> network, const lifering::endpoint& at)
      : network_(std::move(network)), at_(at), inner_(network_->untapped_transport(at)) {}

  lifering::transport_traits traits() const override { return {.is_local = true}; }

  lifering::result<lifering::endpoint> open(const lifering::endpoint& bind,
                                            std::shared_ptr<listener> receiver) override {
    if (auto opened = inner_->open(bind, receiver); !opened) return opened;
    const std::lock_guard lock(network_->mutex_);
    network_->listeners_[at_] = receiver;
    return at_;  // Even if no member can have that address.
  }

  std::error_code send(const lifering::endpoint& to, std::span<const std::uint8_t> bytes) override {
    if (network_->is_cut(at_, to)) return {};
    const memory_network::datagram sent{at_, to, {bytes.begin(), bytes.end()}};
    {
      const std::lock_guard lock(network_->mutex_);
      network_->datagrams_.push_back(sent);
    }
    if (!network_->divert) return inner_->send(to, bytes);
    network_->divert(sent);
    return {};
  }

  void async_connect(const lifering::endpoint& to, connected done) override {
    if (network_->is_cut(at_, to)) return;  // As a black hole does: nothing ever comes back.
    inner_->async_connect(to, [&](std::error_code error, std::shared_ptr<transport_stream> opened) {
      done(error, opened ? tap(to, std::move(opened)) : nullptr);
    });
  }

  void close() override { inner_->close(); }

 private:
  std::shared_ptr<transport_stream> tap(const lifering::endpoint& to,
                                        std::shared_ptr<transport_stream> opened) {
    const std::lock_guard lock(network_->mutex_);
    const auto number = network_->streams_.size();
    network_->streams_.push_back({at_, to, {}, {}});
    const auto recorder = [&](std::vector<std::uint8_t> memory_network::stream::*side) {
      return [network = network_, number, side](std::span<const std::uint8_t> bytes) {
        const std::lock_guard recording(network->mutex_);
        auto& recorded = network->streams_[number].*side;
        recorded.insert(recorded.end(), bytes.begin(), bytes.end());
      };
    };
    return std::make_shared<tapped_stream>(
        std::move(opened), recorder(&memory_network::stream::bytes),
        recorder(&memory_network::stream::response), network_->loses_responses);
  }

  const std::shared_ptr<memory_network> network_;
  const lifering::endpoint at_;
  const std::shared_ptr<lifering::transport> inner_;
};

std::shared_ptr<lifering::transport> memory_network::make_transport(const lifering::endpoint& at) {
  return std::make_shared<tapped_transport>(shared_from_this(), at);
}

std::shared_ptr<lifering::transport> memory_network::untapped_transport(
    const lifering::endpoint& at) {
  return network_.attach({.name = at.to_string(), .bind = at.to_string()}).transport;
}

void memory_network::cut(const lifering::endpoint& at) {
  const std::lock_guard lock(mutex_);
  cut_.insert(at);
}

bool memory_network::is_cut(const lifering::endpoint& from, const lifering::endpoint& to) {
  const std::lock_guard lock(mutex_);
  return cut_.contains(from) || cut_.contains(to);
}

std::shared_ptr<memory_network::listener> memory_network::listener_at(
    const lifering::endpoint& at) {
  const std::lock_guard lock(mutex_);
  return listeners_[at].lock();
}

void memory_network::inject(const lifering::endpoint& from, const lifering::endpoint& to,
                            std::span<const std::uint8_t> bytes) {
  if (const auto receiver = listener_at(to)) receiver->datagram_received(from, bytes);
}

std::shared_ptr<transport_stream> memory_network::open_stream(const lifering::endpoint& from,
                                                              const lifering::endpoint& to) {
  std::shared_ptr<transport_stream> opened;
  untapped_transport(from)->async_connect(to,
                                          [&](std::error_code, auto stream) { opened = stream; });
  return opened;
}

std::vector<memory_network::datagram> memory_network::datagrams() {
  const std::lock_guard lock(mutex_);
  return datagrams_;
}

std::vector<memory_network::stream> memory_network::streams() {
  const std::lock_guard lock(mutex_);
  return streams_;
}

}  // namespace lifering_test
