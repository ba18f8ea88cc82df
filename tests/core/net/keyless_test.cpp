// What a host without the key can do to a member that requires encryption.
#include <sys/socket.h>
#include <unistd.h>

#include <asio/ip/tcp.hpp>
#include <asio/write.hpp>
#include <string>
#include <vector>

#include "net/encrypted_group.hpp"
#include "net/sent_datagrams.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/skipped.hpp"

namespace lifering::net {
namespace {

using test::run_until;

/// Sends the bytes, then a header that announces a frame of `size` bytes, and leaves that frame
/// unfinished. Returns whether the member closed the stream for that.
bool rejects_frame(test::encrypted_group& all, std::vector<std::uint8_t> bytes, std::size_t size,
                   bool is_encrypted) {
  auto& member = all.members[0]->driver();
  const std::uint64_t rejected_before = member.count().dropped_over_limit;
  const std::uint64_t received_before = member.count().bytes_received;
  wire::append_header("test", is_encrypted, size - wire::envelope_prefix_size - 4, bytes);
  asio::ip::tcp::socket socket(all.context);
  socket.connect(to_asio<asio::ip::tcp>(member.local_address(), false));
  asio::write(socket, asio::buffer(bytes));
  REQUIRE(run_until(all.context, [&] {
    return member.count().bytes_received == received_before + bytes.size();
  }));
  const bool was_rejected = member.count().dropped_over_limit > rejected_before;
  CHECK(member.gauges().streams_open == (was_rejected ? 0 : 1));
  socket.close();
  REQUIRE(run_until(all.context, [&] { return member.gauges().streams_open == 0; }));
  return was_rejected;
}

TEST_CASE("a peer cannot start a large frame before it has proved that it has the encryption key",
          "[encryption]") {
  test::encrypted_group all;
  all.add(encryption_mode::require);
  std::vector<std::uint8_t> recorded;
  if (GENERATE(false, true)) {  // The first frame of a real member's stream can be replayed.
    swim::packet first;
    first.from.name = "recorded";
    wire::codec("test", all.keyrings[0])
        .encode_frame(first, recorded, wire::stream_handshake(true).begin());
  }
  const bool is_encrypted = GENERATE(false, true);
  CAPTURE(recorded.size(), is_encrypted);
  CHECK_FALSE(rejects_frame(all, recorded, wire::max_handshake_frame, is_encrypted));
  CHECK(rejects_frame(all, recorded, wire::max_handshake_frame + 1, is_encrypted));
  CHECK(rejects_frame(all, recorded, wire::max_packet, is_encrypted));
  all.keyrings[0]->set_mode(encryption_mode::accept);
  CHECK_FALSE(rejects_frame(all, recorded, wire::max_packet, is_encrypted));
}

TEST_CASE(
    "with the longest names, encrypted members join and exchange a message of the maximum size",
    "[encryption]") {
  asio::io_context context;
  const auto options_of = [](char letter) {
    auto options = test::quick_options(std::string(swim::max_name, letter), "127.0.0.1:0");
    options.cluster = std::string(swim::max_cluster_id, 'c');
    // Both members share a thread, which a sanitized build keeps busy with the message for seconds.
    options.protocol.timing.probe_interval = std::chrono::minutes(1);
    options.protocol.timing.stream_timeout = std::chrono::minutes(1);
    options.keys = test::keyring_of(encryption_mode::require, {1});
    return options;
  };
  test::peer one(context, options_of('a'));
  test::peer other(context, options_of('b'));
  for (auto* each : {&one, &other}) {
    REQUIRE_FALSE(each->driver().open());
    each->driver().start();
  }
  other.join({one.address()});
  REQUIRE(run_until(context, [&] { return one.present() == 2 && other.present() == 2; }));
  const auto* sent =
      other.completion(other.send(one.name(), std::string(swim::max_user_payload, 'x'), true));
  REQUIRE(sent);
  CHECK_FALSE(sent->error);
  for (auto* each : {&one, &other}) {
    CHECK(each->driver().count().dropped_over_limit == 0);
    CHECK(each->driver().protocol().stats().dropped_unexpected_frame == 0);
  }
}

TEST_CASE("an ICMP error is trusted only if it quotes a datagram recently sent to that address") {
  const auto member = *endpoint::parse("10.0.0.1:1");
  const auto other = *endpoint::parse("10.0.0.1:2");
  const std::vector<std::uint8_t> datagram{1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11};
  sent_datagrams sent(2);
  sent.add(member, datagram);
  CHECK(sent.contains(member, datagram));
  CHECK(sent.contains(member, std::span(datagram).first(10)));
  CHECK_FALSE(sent.can_check(std::span(datagram).first(9)));
  CHECK_FALSE(sent.contains(member, std::span(datagram).first(9)));
  CHECK_FALSE(sent.contains(other, datagram));
  for (std::size_t i = 2; i < 10; ++i) {
    auto guess = datagram;
    ++guess[i];
    CHECK_FALSE(sent.contains(member, guess));
  }
  for (std::size_t i = 1; i < sent_datagrams::capacity; ++i)
    sent.add(other, datagram);
  CHECK(sent.contains(member, datagram));
  sent.add(other, datagram);
  CHECK_FALSE(sent.contains(member, datagram));
}

/// Sends ICMP errors that claim to be about a datagram between two ports of 127.0.0.1.
struct icmp_forger {
  const int socket = ::socket(AF_INET, SOCK_RAW, IPPROTO_ICMP);
  ~icmp_forger() { ::close(socket); }

  void send(std::uint8_t code, const endpoint& from, const endpoint& to, std::size_t quoted) const {
    std::vector<std::uint8_t> bytes{3, code, 0, 0, 0, 0, 0, 0};  // "Destination unreachable".
    for (const int byte : {0x45,
                           0,
                           0,
                           200,
                           0,
                           0,
                           0,
                           0,
                           64,
                           17,
                           0,
                           0,
                           127,
                           0,
                           0,
                           1,
                           127,
                           0,
                           0,
                           1,
                           from.port >> 8,
                           from.port & 255,
                           to.port >> 8,
                           to.port & 255,
                           0,
                           180,
                           0,
                           0})
      bytes.push_back(static_cast<std::uint8_t>(byte));
    const auto headers = bytes.size();
    wire::append_header("test", true, 158, bytes);
    bytes.resize(headers + quoted, 7);
    unsigned sum = 0;
    for (std::size_t i = 0; i < bytes.size(); ++i)
      sum += unsigned{bytes[i]} << (i % 2 == 0 ? 8 : 0);
    sum = ~(sum % 0xffff);
    bytes[2] = static_cast<std::uint8_t>(sum >> 8);
    bytes[3] = static_cast<std::uint8_t>(sum);
    const auto target = to_asio<asio::ip::udp>(from, false);
    REQUIRE(::sendto(socket, bytes.data(), bytes.size(), 0, target.data(),
                     static_cast<socklen_t>(target.size())) > 0);
  }
};

TEST_CASE("forged ICMP errors do not count as a closed port, and cause no send to fail",
          "[encryption]") {
  const icmp_forger forger;
  if (forger.socket < 0) {
    lifering_test::note_skipped("requires the privilege to open a raw socket");
    return;
  }
  asio::io_context context;
  const auto options_of = [](const char* name) {
    auto options = test::quick_options(name, "127.0.0.1:0");
    options.keys = test::keyring_of(encryption_mode::require, {1});
    options.protocol.timing.probe_interval = std::chrono::minutes(1);  // Regular probes are rare.
    options.protocol.timing.probe_timeout = std::chrono::seconds(20);
    return options;
  };
  test::peer ours(context, options_of("ours"));
  test::peer target(context, options_of("target"));
  for (auto* each : {&ours, &target}) {
    REQUIRE_FALSE(each->driver().open());
    each->driver().start();
  }
  REQUIRE(target.completion(target.join({ours.address()})));
  REQUIRE(ours.wait_for_event(event_kind::joined, "target"));
  REQUIRE(ours.completion(ours.send("target", "first", true)));  // Lets pending probes end.
  const auto& count = ours.driver().count();
  const auto& stats = ours.driver().protocol().stats();
  const auto forge = [&](std::uint8_t code, std::size_t quoted, int times) {
    for (int i = 0; i < times; ++i)
      forger.send(code, ours.driver().local_address(), target.driver().local_address(), quoted);
  };
  constexpr std::uint8_t port_unreachable = 3;
  constexpr std::uint8_t host_prohibited = 10;

  // A quote that is long enough is ignored. Short ones cause one probe, besides the regular one.
  const std::size_t quoted = GENERATE(0U, 14U, 21U, 22U, 172U);
  CAPTURE(quoted);
  const std::uint64_t probes_before = stats.probes;
  for (std::uint64_t sent = 1; sent <= 10; ++sent) {
    forge(port_unreachable, quoted, 1);
    REQUIRE(run_until(context, [&] { return count.dropped_unknown_icmp == sent; }));
  }
  if (quoted < 22) CHECK(stats.probes > probes_before);
  CHECK(stats.probes <= probes_before + (quoted < 22 ? 2 : 1));
  CHECK(stats.stream_probes == 0);  // A trusted report of a closed port would start one.

  forge(host_prohibited, quoted, 250);
  ours.send("target", "hello", false);
  CHECK(run_until(context, [&] { return target.messages.size() == 2; }));
  CHECK(count.send_errors == 0);

  // The real error after a crash is trusted.
  target.kill();
  ours.send("target", "anybody there?", false);
  CHECK(run_until(context, [&] { return stats.stream_probes > 0; }));
  CHECK(count.dropped_unknown_icmp == 10);
}

}  // namespace
}  // namespace lifering::net
