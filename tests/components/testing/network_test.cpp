// The in-memory network of <lifering/testing.hpp>, as a user's test would use it.
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
namespace testing = lifering::testing;

TEST_CASE("a partition takes a member out of the ring, and healing brings it back",
          "[testing][long]") {
  testing::network network;
  cluster a(network.options("a")), b(network.options("b")), c(network.options("c"));
  for (auto* member : {&a, &b, &c})
    member->serve();
  REQUIRE(testing::eventually([&] { return a.ring().size() == 3 && c.ring().size() == 3; }));

  network.partition({"c"});
  REQUIRE(testing::eventually([&] { return a.ring().size() == 2 && b.ring().size() == 2; }));
  CHECK(lifering_test::held(a.ring()).find("c") == nullptr);
  network.heal();
  CHECK(testing::eventually([&] { return a.ring().size() == 3; }));
}

TEST_CASE("lose_packets() drops datagrams, but doesn't affect streams", "[testing]") {
  std::vector<std::string> received;
  testing::network network;
  cluster a(network.attach(never_failing_options("a")));
  cluster b(network.attach(never_failing_options("b")));
  messenger(a).on_message([&](const lifering::message& got) { received.push_back(got.payload); });
  a.serve();
  b.serve();
  REQUIRE(lifering::monitor(b).join());
  REQUIRE(monitor(a).wait_for(2, patience));
  network.lose_packets(1);
  REQUIRE(messenger(b).send("a", "datagram"));
  REQUIRE(messenger(b).send_reliably("a", "stream"));
  a.stop();
  CHECK(received == std::vector<std::string>{"stream"});
}

TEST_CASE("a member keeps its address across a restart, and may outlive the network object",
          "[testing]") {
  std::optional<testing::network> network(std::in_place);
  cluster a(network->options("a"));
  std::optional<cluster> b(std::in_place, network->options("b"));
  a.serve();
  b->serve();
  const auto address = b->self().address;
  CHECK(address.to_string() == "10.0.0.2:7946");
  b.emplace(network->options("b"));
  network.reset();
  b->serve();
  CHECK(b->self().address == address);
  CHECK(monitor(*b).wait_for(2, patience));
}

TEST_CASE("an address that one member has chosen is not given to another", "[testing]") {
  testing::network network;
  cluster a(network.attach({.name = "a", .cluster = "test", .bind = "10.0.0.2:7946"}));
  cluster b(network.options("b"));
  a.serve();
  b.serve();
  CHECK(a.self().address.to_string() == "10.0.0.2:7946");
  CHECK(b.self().address.to_string() == "10.0.0.1:7946");
}

namespace {

/// A host on an in-memory network, which keeps the last stream that a peer has opened.
struct stream_host : lifering::transport::listener {
  void datagram_received(const lifering::endpoint&, std::span<const std::uint8_t>) override {}
  void peer_refused(const lifering::endpoint&) override {}
  void stream_accepted(const lifering::endpoint&,
                       std::shared_ptr<lifering::transport_stream> stream) override {
    accepted = std::move(stream);
  }
  std::shared_ptr<lifering::transport_stream> accepted;
};

/// Reads at most two bytes, and returns them, "end", "reset", or "nothing" if the read must wait.
std::string read_two_bytes(lifering::transport_stream& stream) {
  const auto buffer = std::make_shared<std::array<std::uint8_t, 2>>();
  const auto text = std::make_shared<std::string>("nothing");
  stream.async_read_some(*buffer, [=](std::error_code error, std::size_t size) {
    *text = error       ? "reset"
            : size == 0 ? "end"
                        : std::string(buffer->data(), buffer->data() + size);
  });
  return *text;
}

}  // namespace

TEST_CASE("an in-memory stream delivers its bytes before it ends, and is reset by a partition",
          "[testing]") {
  testing::network network;
  const auto client = network.options("client").transport;
  const auto server = network.options("server").transport->another_port();
  const auto host = std::make_shared<stream_host>();
  const lifering::endpoint address = server->open({}, host).or_throw();
  CHECK(address.to_string() == "10.0.0.2:49152");
  std::shared_ptr<lifering::transport_stream> stream;
  client->async_connect(address, [&](std::error_code, auto opened) { stream = opened; });
  const auto write = [&] {
    const std::uint8_t bytes[] = {'a', 'b', 'c'};
    stream->async_write(bytes, [](std::error_code, std::size_t) {});
  };
  write();
  const std::string ending = GENERATE("shutdown", "close", "heal", "another partition");
  if (ending == "shutdown") stream->shutdown_send();
  if (ending == "close") stream->close();
  if (ending == "heal" || ending == "another partition") {
    network.partition({"server"});  // The extra port is isolated with its member.
    write();
    ending == "heal" ? network.heal() : network.partition({"client", "server"});
    write();
  }
  std::string received;
  for (int i = 0; i < 3; ++i)
    received += read_two_bytes(*host->accepted) + ' ';
  CHECK(received == (ending == "shutdown" ? "ab c end " : "ab c reset "));
  server->close();
}

TEST_CASE("network::options() turns logging off, and lose_packets() accepts a rate of 0",
          "[testing]") {
  testing::network network;
  CHECK(network.options("a").level == lifering::log_level::off);
  CHECK_NOTHROW(network.lose_packets(0));
}

TEST_CASE("the network rejects invalid arguments, and eventually() returns false at its timeout",
          "[testing]") {
  testing::network network;
  CHECK(thrown_by([&] { network.partition({"nobody"}); }) == errc::unknown_member);
  CHECK(thrown_by([&] { network.lose_packets(20); }) == errc::invalid_option);
  CHECK_FALSE(testing::eventually([] { return false; }, 5ms));
}
