// A passive transport that records each operation, which the test then completes.
#pragma once

#include <algorithm>
#include <lifering/cluster/transport.hpp>
#include <string>
#include <vector>

#include "net/peer.hpp"
#include "support/members/log_recorder.hpp"

namespace lifering::net::test {

inline endpoint address_of(std::string_view text) {
  return endpoint::parse(text, 7946).value();
}

/// Runs all handlers that are ready.
inline void run_ready(asio::io_context& context) {
  context.restart();
  context.poll();
}

/// The counters that are not 0, except for those of bytes, as " name=value" each.
inline std::string nonzero_counters(const counters& all) {
  std::string text;
  for (const base::counter& each : base::counters_in(all)) {
    const std::string name = *each.reason != '\0' ? each.reason : each.name;
    if (each.value != 0 && !name.starts_with("bytes_"))
      text += ' ' + name + '=' + std::to_string(each.value);
  }
  return text;
}

class fake_stream final : public transport_stream {
 public:
  void async_read_some(std::span<std::uint8_t> into, completion done) override {
    into_ = into;
    reads.push_back(std::move(done));
    calls += " read";
  }
  void async_write(std::span<const std::uint8_t> bytes, completion done) override {
    last_write_size = bytes.size();
    written.insert(written.end(), bytes.begin(), bytes.end());
    writes.push_back(std::move(done));
    calls += " write";
  }
  void shutdown_send() override { calls += " shutdown"; }
  void close() override { calls += " close"; }
  std::string rejection() const override { return reason; }

  /// Completes the last read with these bytes. Without bytes, that is the end of the stream.
  void receive(const std::vector<std::uint8_t>& bytes) {
    std::ranges::copy(bytes, into_.begin());
    reads.at(reads.size() - 1)({}, bytes.size());
  }
  void complete_write() { writes.at(writes.size() - 1)({}, last_write_size); }

  std::vector<completion> reads;
  std::vector<completion> writes;
  std::size_t last_write_size = 0;
  std::vector<std::uint8_t> written;
  std::string reason;
  std::string calls;  ///< One word for each call of the library, with a blank before it.

 private:
  std::span<std::uint8_t> into_;
};

class fake_transport final : public transport {
 public:
  transport_traits traits() const override { return properties; }
  result<endpoint> open(const endpoint&, std::shared_ptr<listener> new_listener) override {
    receiver = std::move(new_listener);
    return address;
  }
  std::error_code send(const endpoint& to, std::span<const std::uint8_t>) override {
    sent_to.push_back(to);
    return send_error;
  }
  void flush() override { ++flushes; }
  void async_connect(const endpoint& to, connected done) override {
    connected_to.push_back(to);
    connects.push_back(std::move(done));
  }
  void close() override { ++closes; }

  /// Reports a new incoming stream, and returns it.
  std::shared_ptr<fake_stream> accept_from(std::string_view peer) const {
    const auto incoming = std::make_shared<fake_stream>();
    receiver->stream_accepted(address_of(peer), incoming);
    return incoming;
  }

  transport_traits properties;
  endpoint address = address_of("10.0.0.1");
  std::error_code send_error;
  std::shared_ptr<listener> receiver;
  std::vector<endpoint> sent_to;
  std::vector<endpoint> connected_to;
  std::vector<connected> connects;
  int flushes = 0;
  int closes = 0;
};

/// Options with which no timer of the protocol expires during a test.
inline driver_options slow_options(const std::string& bind = "127.0.0.1:0") {
  auto options = quick_options("one", bind);
  auto& timing = options.protocol.timing;
  timing.probe_interval = timing.gossip_interval = std::chrono::hours(2);
  timing.probe_timeout = timing.stream_timeout = std::chrono::hours(1);
  timing.push_pull_interval = {};
  return options;
}

/// Puts alive members into the protocol's table. Each has its address as its name.
inline void add_members(driver& to, const std::vector<std::string>& addresses) {
  std::vector<swim::record_ptr> records;
  for (const std::string& address : addresses) {
    swim::record_fields fields;
    fields.name = address;
    fields.epoch = fields.incarnation = 1;
    fields.address = address_of(address);
    records.push_back(swim::make_record(fields));
  }
  const base::time_point now(std::chrono::steady_clock::now().time_since_epoch());
  to.protocol().adopt_view(now, records);
}

/// A ping for the member from a sender that it doesn't know. It is larger than its ack.
inline swim::packet ping_for(driver& receiver) {
  swim::packet packet;
  packet.from = {std::string(100, 's'), 77};
  packet.from.known_members = 2;
  packet.body = swim::ping{1, "one", receiver.protocol().self()->epoch};
  return packet;
}

/// A running driver on a fake_transport, which keeps its warnings.
struct faked_member {
  explicit faked_member(driver_options options = slow_options(),
                        transport_traits properties = {.authenticates_peers = true}) {
    network->properties = std::move(properties);
    options.custom_transport = network;
    options.log = base::logger(log.sink(), log_level::warning);
    member.emplace(context, std::move(options));
    REQUIRE_FALSE(driver().open());
    driver().start();
  }

  net::driver& driver() { return member->driver(); }

  asio::io_context context;
  lifering_test::log_recorder log;
  const std::shared_ptr<fake_transport> network = std::make_shared<fake_transport>();
  std::optional<peer> member;
};

}  // namespace lifering::net::test
