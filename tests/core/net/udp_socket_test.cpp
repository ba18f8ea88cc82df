#include "net/sockets/udp_socket.hpp"

#include <array>
#include <string>
#include <vector>

#include "net/loop.hpp"
#include "net/sockets/listening.hpp"
#include "support/assertions/catch.hpp"

namespace lifering::net {
namespace {

using test::run_until;

struct arrival {
  endpoint from;
  std::string text;
};

/// A UDP socket that records the calls of its handler.
class listener final : public datagram_handler {
 public:
  listener(asio::io_context& context, const std::string& bind, std::size_t max_datagram = 1400)
      : context_(context),
        pending_(asio::make_strand(context)),
        settings_{asio::make_strand(context), pending_, count, this, {}, {}, max_datagram} {
    io::udp_socket bound(asio::make_strand(context));
    const auto found = net::open_port({*endpoint::parse(bind), SOCK_DGRAM, "bind"}, bound, address);
    INFO((found ? found->text : std::string()));
    REQUIRE_FALSE(found);
    socket.emplace(std::move(bound), settings_);
    socket->start();
  }

  ~listener() {
    socket->close();
    run_until(context_, [this] { return pending_.count() == 0; });
  }

  void send(const endpoint& to, std::string_view text) {
    socket->send(to, std::vector<std::uint8_t>(text.begin(), text.end()));
  }

  bool wait_for_datagrams(std::size_t arrived) {
    return run_until(context_, [&] { return arrivals.size() >= arrived; });
  }

  void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) override {
    arrivals.push_back({from, std::string(bytes.begin(), bytes.end())});
  }
  void peer_port_closed(const endpoint& peer,
                        std::optional<std::span<const std::uint8_t>>) override {
    closed_ports.push_back(peer);
  }
  void datagram_failed(const endpoint& to, std::error_code error) override {
    failed.emplace_back(to, error);
  }
  void batch_ended() override { ++batches; }

  counters count;
  endpoint address;
  std::optional<udp_socket> socket;
  std::vector<arrival> arrivals;
  std::vector<endpoint> closed_ports;
  std::vector<std::pair<endpoint, std::error_code>> failed;
  int batches = 0;

 private:
  asio::io_context& context_;
  pending_operations pending_;
  const carrier::settings settings_;
};

TEST_CASE("a datagram arrives with its sender's address") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  listener other(context, "127.0.0.1:0");
  one.send(other.address, "hello");
  one.socket->flush();
  REQUIRE(other.wait_for_datagrams(1));
  CHECK(other.arrivals[0].from == one.address);
  CHECK(other.arrivals[0].text == "hello");
  CHECK(one.count.datagrams_sent == 1);
  CHECK(one.count.bytes_sent == 5);
  CHECK(other.count.datagrams_received == 1);
  CHECK(other.count.bytes_received == 5);
}

TEST_CASE("datagrams are sent only when the batch is flushed, and in order") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  listener other(context, "127.0.0.1:0");
  constexpr std::size_t many = 100;  // Too many for one system call.
  for (std::size_t i = 0; i < many; ++i)
    one.send(other.address, std::to_string(i));
  CHECK(one.count.datagrams_sent == 0);
  one.socket->flush();
  CHECK(one.count.datagrams_sent == many);
  REQUIRE(other.wait_for_datagrams(many));
  for (std::size_t i = 0; i < many; ++i)
    CHECK(other.arrivals[i].text == std::to_string(i));
}

TEST_CASE("an empty datagram is delivered") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  listener other(context, "127.0.0.1:0");
  one.send(other.address, "");
  one.socket->flush();
  REQUIRE(other.wait_for_datagrams(1));
  CHECK(other.arrivals[0].text.empty());
}

TEST_CASE("a datagram over the limit is dropped and counted, one at the limit is not") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  listener other(context, "127.0.0.1:0", 1000);
  one.send(other.address, std::string(1001, 'x'));
  one.send(other.address, std::string(1000, 'y'));
  one.socket->flush();
  REQUIRE(other.wait_for_datagrams(1));
  CHECK(other.arrivals[0].text == std::string(1000, 'y'));
  CHECK(other.count.dropped_too_large == 1);
}

TEST_CASE("a batch of datagrams of different sizes arrives intact") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  listener other(context, "127.0.0.1:0", 30'000);
  constexpr std::array<std::size_t, 8> sizes{1, 1400, 1535, 1536, 1537, 9000, 1600, 20'000};
  const auto text = [](std::size_t size) {
    std::string result(size, ' ');
    for (std::size_t i = 0; i < size; ++i)
      result[i] = static_cast<char>('a' + (i * 7 + size) % 26);
    return result;
  };
  for (const auto size : sizes)
    one.send(other.address, text(size));
  one.socket->flush();
  REQUIRE(other.wait_for_datagrams(sizes.size()));
  for (std::size_t i = 0; i < sizes.size(); ++i)
    CHECK(other.arrivals[i].text == text(sizes[i]));
  CHECK(other.count.dropped_too_large == 0);
}

TEST_CASE("a dual-stack socket reports an IPv4 peer by its IPv4 address") {
  asio::io_context context;
  listener both(context, "[::]:0");
  listener v4(context, "127.0.0.1:0");
  listener v6(context, "[::1]:0");
  v4.send(endpoint::v4({127, 0, 0, 1}, both.address.port), "four");
  v4.socket->flush();
  REQUIRE(both.wait_for_datagrams(1));
  CHECK(both.arrivals[0].from == v4.address);
  CHECK(both.arrivals[0].from.to_string() == v4.address.to_string());

  both.send(v4.address, "to four");
  both.send(v6.address, "to six");
  both.socket->flush();
  REQUIRE(v4.wait_for_datagrams(1));
  REQUIRE(v6.wait_for_datagrams(1));
  CHECK(v4.arrivals[0].from == endpoint::v4({127, 0, 0, 1}, both.address.port));
  CHECK(v6.arrivals[0].text == "to six");
}

TEST_CASE("a failed send is counted and reported, and does not affect other sends") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  listener other(context, "127.0.0.1:0");
  const auto forbidden = *endpoint::parse("255.255.255.255:9");
  one.send(other.address, "first");
  one.send(*endpoint::parse("[::1]:9"), "an IPv4 socket has no route there");
  one.send(forbidden, "needs SO_BROADCAST");
  one.send(other.address, std::string(65508, 'x'));  // One more than IPv4 can carry.
  one.send(other.address, "last");
  one.socket->flush();
  REQUIRE(other.wait_for_datagrams(2));
  CHECK(other.arrivals[0].text == "first");
  CHECK(other.arrivals[1].text == "last");
  CHECK(one.count.send_errors == 3);
  REQUIRE(one.failed.size() == 3);
  CHECK(one.failed[1].first == forbidden);
  CHECK(one.failed[1].second == std::errc::permission_denied);
  CHECK(one.failed[2].second == std::errc::message_size);
  CHECK(one.closed_ports.empty());
}

TEST_CASE("closing a UDP socket cancels all pending operations") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  one.send(one.address, "never sent");
  one.socket->close();
  context.restart();
  context.run();  // Returns, since nothing is pending.
  CHECK(one.arrivals.empty());
}

TEST_CASE("a UDP socket reports the buffer sizes that the system granted") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  asio::ip::udp::socket plain(context, asio::ip::udp::v4());
  asio::socket_base::receive_buffer_size receive(2 << 20);
  asio::socket_base::send_buffer_size send(2 << 20);
  plain.set_option(receive);
  plain.set_option(send);
  plain.get_option(receive);
  plain.get_option(send);
  CHECK(one.socket->receive_buffer() == receive.value());
  CHECK(one.socket->send_buffer() == send.value());
}

TEST_CASE("a batch has at most 256 datagrams, and the handler is notified when it ends") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  for (int i = 0; i < 300; ++i)
    one.send(one.address, "x");
  one.socket->flush();
  REQUIRE(one.wait_for_datagrams(1));
  CHECK(one.arrivals.size() <= 256);
  CHECK(one.batches >= 1);
}

/// The address of a closed port, unless another process binds it.
endpoint closed_port(asio::io_context& context, const std::string& host) {
  const listener gone(context, host);
  return gone.address;
}

TEST_CASE("a closed port is attributed to the correct peer when a batch has several recipients") {
  asio::io_context context;
  const auto [host, bind] =
      GENERATE(table<std::string, std::string>({{"127.0.0.1:0", "127.0.0.1:0"},
                                                {"[::1]:0", "[::1]:0"},
                                                {"127.0.0.1:0", "[::]:0"},
                                                {"[::1]:0", "[::]:0"}}));
  const auto dead = closed_port(context, host);
  listener live(context, host);
  listener one(context, bind);
  one.send(dead, "nobody");
  one.send(live.address, "somebody");
  one.socket->flush();
  REQUIRE(live.wait_for_datagrams(1));
  REQUIRE(run_until(context, [&] { return !one.closed_ports.empty(); }));
  CHECK(one.closed_ports == std::vector{dead});
  CHECK(one.failed.empty());
  CHECK(one.count.port_closed == 1);
  CHECK(one.count.datagrams_sent == 2);
}

TEST_CASE("repeated errors from a closed port lose no datagram to or from another peer") {
  asio::io_context context;
  const auto dead = closed_port(context, "127.0.0.1:0");
  listener live(context, "127.0.0.1:0");
  listener one(context, "127.0.0.1:0");
  constexpr std::size_t rounds = 200;
  for (std::size_t i = 0; i < rounds; ++i) {
    one.send(dead, "nobody");
    one.send(live.address, std::to_string(i));
    one.send(dead, "nobody");
    one.socket->flush();
    live.send(one.address, "back");
    live.socket->flush();
    REQUIRE(live.wait_for_datagrams(i + 1));
    REQUIRE(one.wait_for_datagrams(i + 1));
  }
  CHECK(one.failed.empty());
  for (std::size_t i = 0; i < rounds; ++i)
    CHECK(live.arrivals[i].text == std::to_string(i));
  CHECK(one.count.port_closed > 0);
  for (const auto& peer : one.closed_ports)
    CHECK(peer == dead);
}

TEST_CASE("datagrams are queued up to the backlog limit, and the excess is reported as failed") {
  asio::io_context context;
  listener one(context, "127.0.0.1:0");
  std::optional<listener> other(std::in_place, context, "127.0.0.1:0", 65507);
  // Far more than any socket buffer: on loopback the receiver's losses don't block the sender, so
  // what is tested here is that nothing is lost on our side without being counted.
  const std::string large(60000, 'x');
  constexpr std::size_t many = 100;
  for (std::size_t i = 0; i < many; ++i)
    one.send(other->address, large);
  one.socket->flush();
  REQUIRE(
      run_until(context, [&] { return one.count.datagrams_sent + one.count.send_errors == many; }));
  CHECK(one.failed.size() == one.count.send_errors);
  // 4 MiB of 60,000 bytes is 69 datagrams.
  CHECK(one.count.datagrams_sent == udp_socket::max_backlog / large.size());
  for (const auto& [to, error] : one.failed)
    CHECK(error == std::errc::no_buffer_space);
}

}  // namespace
}  // namespace lifering::net
