// An outsider without the encryption key tries to keep a hung member in the cluster.
#include <asio/ip/tcp.hpp>
#include <asio/read.hpp>
#include <asio/write.hpp>
#include <lifering/cluster/transport.hpp>

#include "net/encrypted_group.hpp"
#include "support/members/own_host.hpp"

namespace lifering::net::hung_member_test {
namespace {

using namespace std::chrono_literals;
using asio::ip::tcp;
using asio::ip::udp;
using test::run_until;
using bytes = std::vector<std::uint8_t>;

/// Three members that require encryption, of which the last is going to hang. They run five times
/// as fast as with the default timing.
struct attacked_trio {
  /// The 5 s of the guarantee "Failover".
  static constexpr base::duration failover_time = 1s;

  explicit attacked_trio(bool over_tcp) : uses_tcp(over_tcp) {
    all.configure = [this](driver_options& options) {
      options.bind = *endpoint::parse(lifering_test::own_host() + ":0");
      options.protocol.timing.tolerated_outage = 400ms;
      if (uses_tcp) options.custom_transport = tcp_transport();
    };
    for (int i = 0; i < 3; ++i)
      all.add_joined(encryption_mode::require);
    REQUIRE(all.all_see(3));
    REQUIRE(all.run_for_probes(10));
    victim = all.members[2]->driver().protocol().self();
  }

  wire::codec codec_of(const char* cluster, std::uint8_t key) const {
    return wire::codec(cluster, test::keyring_of(encryption_mode::require, {key}), uses_tcp);
  }

  /// Returns the victim's response to a connection from another cluster.
  bytes provoke_rejection() {
    bytes request, response;
    codec_of("other", 9).encode_frame(wire::empty_packet(*victim), request);
    tcp::socket caller(all.context);
    caller.connect(to_asio<tcp>(victim->address, false));
    asio::write(caller, asio::buffer(request));
    bool is_closed = false;
    asio::async_read(caller, asio::dynamic_buffer(response),
                     [&](std::error_code, std::size_t) { is_closed = true; });
    REQUIRE(run_until(all.context, [&] { return is_closed; }));
    return response;
  }

  /// Replaces the victim with sockets that nobody reads, and prepares to send in its name.
  void hang() {
    all.members.back()->kill();
    all.members.pop_back();
    hung_listener.emplace(all.context, to_asio<tcp>(victim->address, false));
    hung_socket.emplace(all.context, to_asio<udp>(victim->address, false));
    if (!uses_tcp) return;
    bytes greeting;
    codec_of("test", 9).encode_greeting(victim->address, greeting);
    for (const auto& each : all.members) {
      links.emplace_back(all.context).connect(to_asio<tcp>(each->driver().local_address(), false));
      links.back().set_option(tcp::no_delay(true));
      asio::write(links.back(), asio::buffer(greeting));
    }
  }

  /// Sends a datagram to both peers, which appears to come from the victim's address.
  void spoof(const bytes& datagram) {
    for (std::size_t i = 0; i < all.members.size(); ++i) {
      const endpoint to = all.members[i]->driver().local_address();
      uses_tcp ? asio::write(links[i], asio::buffer(datagram))
               : hung_socket->send_to(asio::buffer(datagram), to_asio<udp>(to, false));
    }
  }

  /// Lets the victim hang, and spoofs the packets one by one, each followed by an undecryptable
  /// datagram. Returns whether both peers have declared the victim failed within `limit`.
  bool fails_despite(const std::vector<bytes>& packets, base::duration limit) {
    bytes junk;
    codec_of("test", 9).encode(wire::empty_packet(*victim), junk);
    hang();
    for (const bytes& each : packets) {
      spoof(each);
      all.run_for(1ms);
      spoof(junk);
      all.run_for(limit / std::ssize(packets) - 1ms);
    }
    for (const auto& each : all.members)
      CHECK(each->driver().count().dropped_cannot_decrypt == packets.size());
    return all.count_events(event_kind::failed) == 2 && all.all_see(2);
  }

  const bool uses_tcp;
  test::encrypted_group all;
  swim::record_ptr victim;
  std::optional<tcp::acceptor> hung_listener;
  std::optional<udp::socket> hung_socket;
  std::vector<tcp::socket> links;
};

TEST_CASE(
    "the frames that an outsider has obtained from a member don't delay that member's failure",
    "[encryption]") {
  attacked_trio test(GENERATE(false, true));
  CAPTURE(test.uses_tcp);
  std::vector<bytes> frames(20);
  for (bytes& each : frames) {
    each = test.provoke_rejection();
    swim::packet decoded;
    REQUIRE(test.codec_of("test", 1).decode_frame(each, decoded) == wire::decode_error::none);
    REQUIRE(decoded.from.name == test.victim->name());
  }
  CHECK(test.fails_despite(frames, attacked_trio::failover_time));
  for (const auto& each : test.all.members)
    CHECK(each->driver().count().dropped_repeated == frames.size());
}

TEST_CASE("recorded and undecryptable datagrams at most double the time until a member's failure",
          "[encryption]") {
  attacked_trio test(GENERATE(false, true));
  CAPTURE(test.uses_tcp);
  // As if recorded on their way to other members: acks with numbers that no peer has seen.
  swim::packet ack = wire::empty_packet(*test.victim);
  ack.body = swim::ack{1};
  wire::codec recorded = test.codec_of("test", 1);
  std::vector<bytes> datagrams(1'000);
  for (bytes& each : datagrams)
    recorded.encode(ack, each);
  datagrams.erase(datagrams.begin(), datagrams.end() - 40);
  CHECK(test.fails_despite(datagrams, 2 * attacked_trio::failover_time));
  for (const auto& each : test.all.members)
    CHECK(each->driver().protocol().stats().dropped_unknown_sequence >= datagrams.size());
}

}  // namespace
}  // namespace lifering::net::hung_member_test
