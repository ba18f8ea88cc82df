// Members with encryption, and a forger that sends them handcrafted packets.
#pragma once

#include <algorithm>
#include <array>
#include <asio/ip/udp.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/address.hpp"
#include "net/driver.hpp"
#include "net/peer.hpp"
#include "net/virtual_time.hpp"
#include "support/assertions/catch.hpp"
#include "wire/codec.hpp"

namespace lifering::net::test {

inline wire::key_ptr key_of(std::uint8_t byte) {
  constexpr const char* digits = "0123456789abcdef";
  std::string text;
  for (std::size_t i = 0; i < wire::secret_key::size; ++i)
    text += {digits[byte / 16], digits[byte % 16]};
  return wire::secret_key::from_text(text);
}

inline std::shared_ptr<keyring> keyring_of(encryption_mode mode, std::vector<std::uint8_t> bytes) {
  auto keys = std::make_shared<keyring>();
  for (const auto byte : bytes)
    keys->add(key_of(byte)->to_text().view());
  keys->set_mode(mode);
  return keys;
}

/// A group of members, each with a separate keyring. It runs in virtual time.
class encrypted_group {
 public:
  peer& add(encryption_mode mode, std::vector<std::uint8_t> keys = {1}, std::string name = {}) {
    if (name.empty()) name = "member-" + std::to_string(members.size());
    auto options = quick_options(name, "127.0.0.1:0");
    keyrings.push_back(keyring_of(mode, std::move(keys)));
    options.keys = keyrings.back();
    if (configure) configure(options);
    members.push_back(std::make_unique<peer>(context, std::move(options)));
    REQUIRE_FALSE(members.back()->driver().open());
    members.back()->driver().start();
    return *members.back();
  }

  /// Adds a member that joins through the first one.
  peer& add_joined(encryption_mode mode) {
    peer& added = add(mode);
    if (members.size() > 1) added.join({members.front()->address()});
    return added;
  }

  bool all_see(std::size_t count) {
    return run_until(context, [&] {
      return std::all_of(members.begin(), members.end(),
                         [count](const auto& each) { return each->present() == count; });
    });
  }

  std::uint64_t count_events(event_kind kind) const {
    std::uint64_t count = 0;
    for (const auto& each : members) {
      for (const auto& event : each->events)
        count += event.first == kind ? 1U : 0U;
    }
    return count;
  }

  void run_for(base::duration virtual_duration) {
    const auto end = std::chrono::steady_clock::now() + virtual_duration;
    REQUIRE(run_until(context, [&] { return std::chrono::steady_clock::now() >= end; }));
  }

  /// Runs until each member has sent that many more probes.
  bool run_for_probes(std::uint64_t probes) {
    std::vector<std::uint64_t> goals;
    for (const auto& each : members)
      goals.push_back(each->driver().protocol().stats().probes + probes);
    return run_until(context, [&] {
      for (std::size_t i = 0; i < members.size(); ++i) {
        if (members[i]->driver().protocol().stats().probes < goals[i]) return false;
      }
      return true;
    });
  }

  /// Whether the first two members can send each other a message that takes several reads.
  bool can_exchange_large_messages() {
    const std::string large(100'000, 'x');
    return std::ranges::all_of(std::array{0U, 1U}, [&](unsigned from) {
      peer& to = *members[1 - from];
      to.messages.clear();
      members[from]->completion(members[from]->send(to.name(), large, true));
      return to.messages.size() == 1 && to.messages[0].second == large;
    });
  }

  virtual_time time;
  asio::io_context context;
  /// Changes the options of members that are added from now on.
  std::function<void(driver_options&)> configure;
  std::vector<std::shared_ptr<keyring>> keyrings;
  std::vector<std::unique_ptr<peer>> members;
};

/// Sends handcrafted datagrams from a separate socket.
class forger {
 public:
  forger(asio::io_context& context, std::shared_ptr<const keyring> keys)
      : context_(context),
        socket_(context, asio::ip::udp::endpoint(asio::ip::address_v4::loopback(), 0)),
        codec_("test", std::move(keys)) {
    socket_.non_blocking(true);
  }

  std::vector<std::uint8_t> ping_of(const std::string& name, std::uint64_t epoch, peer& target,
                                    const wire::handshake_numbers& numbers = {},
                                    const endpoint& invented_at = *endpoint::parse("127.0.0.1:9"),
                                    const std::string& invented_name = "invented") {
    swim::packet packet;
    packet.from.name = name;
    packet.from.epoch = epoch;
    packet.from.view_digest = 77;
    packet.from.ring_fingerprint = 78;
    packet.body = swim::ping{1, target.name(), target.driver().protocol().self()->epoch};
    // An update whose effect can be observed: the member is pinged.
    swim::record_fields invented;
    invented.name = invented_name;
    invented.epoch = 7;
    invented.incarnation = 1;
    invented.address = invented_at;
    swim::update gossip;
    gossip.kind = swim::update_kind::alive;
    gossip.name = invented.name;
    gossip.epoch = invented.epoch;
    gossip.incarnation = invented.incarnation;
    gossip.record = swim::make_record(invented);
    packet.updates.push_back(std::move(gossip));
    std::vector<std::uint8_t> bytes;
    codec_.encode(packet, bytes, numbers);
    return bytes;
  }

  std::vector<std::uint8_t> echo_of(const std::string& name, std::uint64_t epoch,
                                    std::uint64_t echo) {
    return handshake_of(name, epoch, {0, echo});
  }

  std::vector<std::uint8_t> handshake_of(const std::string& name, std::uint64_t epoch,
                                         const wire::handshake_numbers& numbers) {
    return encode(name, epoch, {}, numbers);
  }

  std::vector<std::uint8_t> ack_of(const std::string& name, std::uint64_t epoch,
                                   std::uint64_t sequence) {
    return encode(name, epoch, swim::ack{sequence}, {});
  }

  std::vector<std::uint8_t> challenge_of(const std::string& name, std::uint64_t epoch,
                                         std::uint64_t challenge, std::size_t size) {
    swim::packet packet;
    packet.from.name = name;
    packet.from.epoch = epoch;
    std::vector<std::uint8_t> bytes;
    REQUIRE(codec_.encode_within(packet, {challenge, 0}, size, bytes));
    return bytes;
  }

  /// Marks the sender of the datagram as verified, so that the forger vouches for it.
  void trust(const std::vector<std::uint8_t>& datagram) {
    swim::packet packet;
    REQUIRE(codec_.decode(datagram, packet) == wire::decode_error::none);
    codec_.mark_verified(packet.from);
  }

  void send(peer& to, const std::vector<std::uint8_t>& bytes) {
    socket_.send_to(asio::buffer(bytes),
                    to_asio<asio::ip::udp>(to.driver().local_address(), false));
  }

  struct received_packet {
    swim::packet packet;
    wire::receipt receipt;
    std::size_t size = 0;
  };

  /// Waits for a packet that decodes and satisfies the predicate.
  template <class Wanted>
  std::optional<received_packet> await(Wanted is_wanted) {
    std::optional<received_packet> got;
    const bool came = run_until(context_, [&] { return (got = receive()) && is_wanted(*got); });
    return came ? got : std::nullopt;
  }

  std::optional<received_packet> await() {
    return await([](const received_packet&) { return true; });
  }

  endpoint address() const { return from_asio(socket_.local_endpoint()); }

 private:
  std::optional<received_packet> receive() {
    std::array<std::uint8_t, 2000> buffer{};
    std::error_code error;
    asio::ip::udp::endpoint from;
    received_packet got;
    got.size = socket_.receive_from(asio::buffer(buffer), from, 0, error);
    if (error) return std::nullopt;
    if (codec_.decode({buffer.data(), got.size}, got.packet) != wire::decode_error::none) {
      return std::nullopt;
    }
    got.receipt = codec_.last_receipt();
    return got;
  }

  std::vector<std::uint8_t> encode(const std::string& name, std::uint64_t epoch,
                                   const swim::body& content,
                                   const wire::handshake_numbers& numbers) {
    swim::packet packet;
    packet.from.name = name;
    packet.from.epoch = epoch;
    packet.body = content;
    std::vector<std::uint8_t> bytes;
    codec_.encode(packet, bytes, numbers);
    return bytes;
  }

  asio::io_context& context_;
  asio::ip::udp::socket socket_;
  wire::codec codec_;
};

inline bool has_ack(const forger::received_packet& got) {
  return std::holds_alternative<swim::ack>(got.packet.body);
}

}  // namespace lifering::net::test
