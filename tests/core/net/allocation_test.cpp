// Counts the heap allocations for receiving a datagram, processing it, and sending the response.
#include <array>
#include <asio/ip/udp.hpp>

#include "net/address.hpp"
#include "net/peer.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/allocations.hpp"
#include "wire/codec.hpp"

namespace lifering::net {
namespace {

using test::peer;
using test::quick_options;

/// Sends pings in batches, as if it were the member `as`.
class pinger {
 public:
  pinger(asio::io_context& context, peer& to, peer& as)
      : context_(context), to_(to), socket_(context, asio::ip::udp::v4()) {
    swim::packet packet;
    const auto& source = *as.driver().protocol().self();
    const auto& target = *to.driver().protocol().self();
    packet.from.name = source.name();
    packet.from.epoch = source.epoch;
    packet.from.ring_incarnation = source.incarnation;
    packet.from.view_digest = as.driver().protocol().view_digest();
    packet.from.known_members = 2;
    packet.body = swim::ping{1, std::string(target.name()), target.epoch};
    wire::codec("test").encode(packet, bytes_);
  }

  /// The receiver's allocations for processing and acking that many pings.
  std::size_t cost_of(std::size_t pings) {
    const auto& count = to_.driver().count();
    const auto received = count.datagrams_received;
    const auto sent = count.datagrams_sent;
    const auto to = to_asio<asio::ip::udp>(to_.driver().local_address(), false);
    for (std::size_t i = 0; i < pings; ++i)
      socket_.send_to(asio::buffer(bytes_), to);
    const auto before = lifering_test::allocations;
    test::run_until(context_, [&] { return count.datagrams_received >= received + pings; });
    const auto cost = lifering_test::allocations - before;
    CHECK(count.datagrams_sent >= sent + pings);
    // Discard the replies, so that they don't fill the socket.
    std::array<std::uint8_t, 1500> reply;
    for (std::size_t i = 0; i < pings; ++i)
      socket_.receive(asio::buffer(reply));
    return cost;
  }

 private:
  asio::io_context& context_;
  peer& to_;
  asio::ip::udp::socket socket_;
  std::vector<std::uint8_t> bytes_;
};

TEST_CASE("the allocations of an event loop iteration do not grow with the number of datagrams") {
  asio::io_context context;
  const auto make = [&](const std::string& name) {
    auto options = quick_options(name, "127.0.0.1:0");
    options.protocol.timing.probe_interval = std::chrono::minutes(1);
    options.protocol.timing.push_pull_interval = std::chrono::hours(1);
    auto result = std::make_unique<peer>(context, std::move(options));
    REQUIRE_FALSE(result->driver().open());
    result->driver().start();
    return result;
  };
  const auto one = make("one" + std::string(40, 'n'));
  const auto other = make("other" + std::string(40, 'n'));
  REQUIRE(one->completion(one->join({other->address()})));
  pinger pings(context, *one, *other);

  constexpr std::size_t many = 48;  // Fits in one event loop iteration.
  constexpr int tries = 50;         // Enough that some attempt runs without a timer firing.
  std::size_t cost_of_one = pings.cost_of(1);
  std::size_t cost_of_many = pings.cost_of(many);
  for (int i = 0; i < tries; ++i) {
    cost_of_one = std::min(cost_of_one, pings.cost_of(1));
    cost_of_many = std::min(cost_of_many, pings.cost_of(many));
  }
  // Asio's any_io_executor, which wraps the caller's executor, allocates twice per iteration.
  CHECK(cost_of_one <= 2);
  CHECK(cost_of_many <= 2);
}

}  // namespace
}  // namespace lifering::net
