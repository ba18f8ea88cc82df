// The connections of one cache node, on real sockets. The test's thread plays the peers and also
// runs the node's handlers, so it sees which connection carries what, and in which order.
#include "cache/driver/network.hpp"

#include <asio/ip/tcp.hpp>
#include <asio/read.hpp>
#include <list>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/own_host.hpp"

namespace lifering::cache_detail::network_test {
namespace {

using namespace std::chrono_literals;
using asio::ip::tcp;
using lines = std::vector<std::string>;

credentials identity_of(node_id id, std::chrono::milliseconds lease = 1min) {
  return {"test", {{.lease = lease}}, nullptr, id, 1000 + id, true};
}

std::string name_of(const message& sent) {
  if (sent.is_heartbeat()) return "ping";
  if (const auto* large = std::get_if<response>(&sent.body))
    return std::to_string(large->body.size()) + " bytes";
  return sent.sequence == 0 ? "keepalive" : std::to_string(sent.sequence);
}

message numbered(std::uint64_t sequence) {
  return {sequence, ack{}};
}

/// A peer's end of one connection.
struct peer_end {
  peer_end(tcp::socket connected, credentials given, bool dials)
      : socket(std::move(connected)), identity(std::move(given)), frames(identity, dials) {
    socket.non_blocking(true);
    socket.set_option(tcp::no_delay(true));
  }

  /// Reads and writes as much as the socket allows.
  void exchange() {
    std::error_code error;
    asio::read(socket, asio::dynamic_buffer(input), error);
    is_closed = is_closed || error != asio::error::would_block;
    std::vector<message> messages;
    for (int step = 0; step < 2; ++step) {  // The handshake, and what follows it.
      input.erase(0, frames.consume(input, messages));
      frames.authenticate(frames.commitment());
    }
    for (const message& each : messages)
      received.push_back(name_of(each));
    if (frames.take_receipt()) ++receipts;
    frames.output().erase(0, socket.write_some(asio::buffer(frames.output()), error));
  }

  tcp::socket socket;
  const credentials identity;
  framing frames;
  std::string input;
  lines received;
  int receipts = 0;
  bool is_closed = false;
};

/// The network of node 1, which records its events as lines.
struct node_under_test final : network::listener {
  explicit node_under_test(std::chrono::milliseconds lease = 1min)
      : identity(identity_of(1, lease)) {
    connections.start();
  }
  ~node_under_test() {
    connections.stop();
    io.restart();
    io.run();
  }

  void on_connected(node_id to) override { events.push_back("connected " + std::to_string(to)); }
  void on_disconnected(node_id to) override { events.push_back("lost " + std::to_string(to)); }
  void on_port_closed(const std::string& at, instant) override {
    events.push_back("port closed " + at);
  }
  void on_handshake_aborted(const std::string& at, instant) override {
    events.push_back("closed " + at);
  }
  void on_incompatible_group(const std::string& text, bool) override { events.push_back(text); }
  void on_source_rejected(const std::string&) override { events.push_back("source rejected"); }
  void on_error(const std::string& text) override { events.push_back(text); }
  void on_messages(node_id from, std::vector<message>& messages) override {
    for (const message& each : messages)
      events.push_back(name_of(each) + " from " + std::to_string(from));
  }

  /// Runs the node and its peers until the condition holds.
  bool run_until(const std::function<bool()>& condition) {
    return lifering_test::eventually([&] {
      io.restart();
      io.poll();
      for (peer_end& each : ends)
        each.exchange();
      return condition();
    });
  }

  /// Waits for as many events as are expected, and compares them.
  void expect(const lines& expected) {
    run_until([&] { return events.size() >= expected.size(); });
    REQUIRE(std::exchange(events, {}) == expected);
  }

  void expect(peer_end& at, const lines& expected) {
    connections.flush();
    run_until([&] { return at.received.size() >= expected.size(); });
    REQUIRE(std::exchange(at.received, {}) == expected);
  }

  void expect_closed(peer_end& at) {
    REQUIRE(run_until([&] { return at.is_closed; }));
  }

  tcp::acceptor listen_at(const std::string& address) {
    const auto port = endpoint::parse(address).value().port;
    tcp::acceptor made(io, {asio::ip::make_address(lifering_test::own_host()), port});
    made.non_blocking(true);
    return made;
  }

  tcp::socket accept(tcp::acceptor& at) {
    tcp::socket socket(io);
    std::error_code error;
    REQUIRE(run_until([&] { return (at.accept(socket, error), !error); }));
    return socket;
  }

  /// Makes the node dial the address, and accepts the connection as this peer.
  peer_end& accept_as(const std::string& address, const credentials& peer) {
    tcp::acceptor at = listen_at(address);
    wanted.insert(address);
    connections.maintain(wanted, {});
    return ends.emplace_back(accept(at), peer, false);
  }

  /// Dials the node as this peer, and waits for the node's hello or for the connection's end.
  peer_end& dial_as(const credentials& peer, const char* source = "127.0.0.1") {
    tcp::socket socket(io, {asio::ip::make_address(source), 0});
    socket.connect({asio::ip::address_v4::loopback(), connections.port().local().port});
    peer_end& made = ends.emplace_back(std::move(socket), peer, true);
    REQUIRE(run_until([&] { return made.frames.peer() != 0 || made.is_closed; }));
    return made;
  }

  /// Has the peer send a message, and waits until the node has passed it on.
  void deliver(peer_end& from, const message& sent) {
    from.frames.send(sent);
    expect({name_of(sent) + " from " + std::to_string(from.identity.id)});
  }

  asio::io_context io;
  const credentials identity;
  lines events;
  network connections{
      io, {.allow = {"127.0.0.1"}}, *endpoint::parse("127.0.0.1:0"), identity, *this};
  std::set<std::string> wanted;
  std::list<peer_end> ends;
};

std::string peer_address(int number) {
  return lifering_test::own_host() + ":" + std::to_string(11500 + number);
}

/// Node 1 and node 2, each of which has dialed the other.
struct connected_pair {
  connected_pair() { node.deliver(accepted, numbered(1)); }

  peer_end& await_handshake(peer_end& end) {
    node.expect({"connected 2"});
    return end;
  }

  node_under_test node;
  peer_end& dialed = await_handshake(node.accept_as(peer_address(2), identity_of(2)));
  peer_end& accepted = node.dial_as(identity_of(2));
};

TEST_CASE_METHOD(
    connected_pair,
    "a node sends messages on its outbound connection to a peer, and pings on the inbound one") {
  node.connections.send(2, numbered(7));
  node.connections.send(2, {0, ping{}});
  node.connections.send_back(2, numbered(8));
  node.connections.send(3, numbered(9));
  node.expect(accepted, {"ping", "8"});
  node.expect(dialed, {"7"});

  // A ping gets its receipt immediately. If it comes the wrong way, the other connection is tested.
  node.deliver(dialed, {0, ping{}});
  node.deliver(accepted, {0, ping{}});
  node.connections.send(2, numbered(10));
  node.expect(dialed, {"keepalive", "10"});
  CHECK(node.run_until([&] { return dialed.receipts == 1 && accepted.receipts == 1; }));

  // Other receipts wait for maintain().
  node.deliver(accepted, numbered(2));
  node.connections.send_back(2, numbered(11));
  node.expect(accepted, {"11"});
  CHECK(accepted.receipts == 1);
  CHECK(node.run_until([&] {
    node.connections.maintain(node.wanted, {});
    return accepted.receipts == 2;
  }));
  CHECK(dialed.receipts == 1);

  // The peer's newer connection replaces the earlier one, which is tested.
  peer_end& newer = node.dial_as(identity_of(2));
  node.deliver(newer, numbered(3));
  node.connections.send(2, {0, ping{}});
  node.expect(newer, {"ping"});
  node.expect(accepted, {"keepalive"});

  newer.socket.shutdown(tcp::socket::shutdown_send);
  node.expect_closed(newer);
  node.connections.send(2, {0, ping{}});
  node.expect(dialed, {"ping"});
  dialed.socket.close();
  node.expect({"lost 2"});
  CHECK(!node.connections.has_dialed(2));
}

TEST_CASE_METHOD(connected_pair,
                 "messages that are larger than the socket's buffer stay in order") {
  const message large{1, response{.body = std::string(6 << 20, 'x')}};
  node.connections.send(2, large);
  node.connections.flush();
  node.connections.send(2, numbered(2));
  node.connections.flush();
  REQUIRE(node.run_until([&] { return dialed.received.size() == 2; }));
  node.expect(dialed, {name_of(large), "2"});
  node.deliver(accepted, large);
  node.deliver(accepted, numbered(3));
}

TEST_CASE(
    "a node acknowledges a partially received message, so that a slow connection stays open") {
  node_under_test node;
  peer_end& dialed = node.accept_as(peer_address(2), identity_of(2));
  node.expect({"connected 2"});
  dialed.frames.send(numbered(1));
  dialed.frames.output().pop_back();
  CHECK(node.run_until([&] {
    node.connections.maintain(node.wanted, {});
    return dialed.receipts == 1;
  }));
  node.connections.maintain({}, {});
  node.expect({"lost 2"});
  node.expect_closed(dialed);
}

TEST_CASE(
    "an inbound connection is read only after the member list or an outbound connection "
    "authenticates the peer") {
  node_under_test node;
  peer_end& second = node.dial_as(identity_of(2));
  second.frames.send(numbered(1));
  node.dial_as(identity_of(3)).frames.send(numbered(1));
  node.dial_as(identity_of(4), "127.0.0.2");
  node.expect({"source rejected"});
  node.connections.maintain({}, {{2, commitment_to(1002)}, {3, commitment_to(1)}});
  node.expect({"1 from 2"});

  // A peer that dials us has just started, so we dial the missing ones without maintain().
  node.connections.maintain({peer_address(3)}, {});
  node.expect({"port closed " + peer_address(3)});
  tcp::acceptor third = node.listen_at(peer_address(3));
  node.dial_as(identity_of(5));
  node.ends.emplace_back(node.accept(third), identity_of(3), false);
  node.expect({"connected 3", "1 from 3"});
}

TEST_CASE("a connection that fails on this host is reported with its address and its error") {
  // The first can't be parsed, and TCP can't connect to the second.
  const std::string address = GENERATE("no address", "224.0.0.1:9");
  node_under_test node;
  node.connections.maintain({address}, {});
  REQUIRE(node.run_until([&] { return !node.events.empty(); }));
  CHECK(node.events[0].starts_with("failed to connect to the cache node at " + address + ": "));
}

TEST_CASE("each kind of handshake failure is reported by the matching event") {
  node_under_test node;
  node.accept_as(peer_address(2), identity_of(2)).socket.close();
  node.expect({"closed " + peer_address(2)});

  credentials other_shards = identity_of(2);
  other_shards.settings.shard_bits = 4;
  const std::string difference =
      ": segment_bits mismatch: the peer has 4, but this node has 14; set the same value on all "
      "cache nodes";
  node.expect_closed(node.accept_as(peer_address(2), other_shards));
  node.expect({"failed to join the cache node at " + peer_address(2) + difference,
               "closed the connection to peer " + peer_address(2) + difference});
  peer_end& accepted = node.dial_as(other_shards);
  const std::string source = "127.0.0.1:" + std::to_string(accepted.socket.local_endpoint().port());
  node.expect({"closed the connection to peer " + source + difference});

  // Of two addresses of the same node, only the first is used.
  peer_end& first = node.accept_as(peer_address(2), identity_of(2));
  node.expect({"connected 2"});
  node.expect_closed(node.accept_as(peer_address(3), identity_of(2)));
  node.deliver(first, numbered(1));
}

TEST_CASE(
    "a node closes a connection if the peer acknowledges nothing for three seconds, and keeps "
    "healthy ones open") {
  node_under_test node(100ms);
  const auto began = clock_now();
  std::vector<peer_end*> dialed, accepted;
  for (const node_id id : {2U, 3U}) {
    dialed.push_back(&node.accept_as(peer_address(static_cast<int>(id)), identity_of(id)));
    node.expect({"connected " + std::to_string(id)});
    accepted.push_back(&node.dial_as(identity_of(id)));
    node.deliver(*accepted.back(), numbered(1));
  }
  tcp::acceptor unresponsive = node.listen_at(peer_address(4));
  node.wanted.insert(peer_address(4));

  // Node 2 responds. Node 3 only sends messages of its own on the connection that we have dialed.
  const auto has_timed_out = [&](int number) {
    return std::ranges::count(
               node.events,
               "the cache node at " + peer_address(number) +
                   " is not responding; it may be paused, partitioned, or blocked by a firewall") !=
           0;
  };
  CHECK(node.run_until([&] {
    for (const node_id id : {2U, 3U}) {
      node.connections.send(id, numbered(1));
      node.connections.send_back(id, numbered(1));
    }
    node.connections.maintain(node.wanted, {});
    dialed[0]->frames.send_receipt();
    accepted[0]->frames.send(numbered(1));
    dialed[1]->frames.send(numbered(1));
    for (const int number : {3, 4})
      if (has_timed_out(number)) node.wanted.erase(peer_address(number));
    if (has_timed_out(3) || has_timed_out(4)) REQUIRE(clock_now() - began >= 3s);
    return has_timed_out(3) && has_timed_out(4) && dialed[1]->is_closed && accepted[1]->is_closed;
  }));
  CHECK(std::ranges::count(node.events, "lost 3") == 1);
  CHECK(std::ranges::count_if(node.events, [](auto& each) { return each.starts_with("the"); }) ==
        2);
  CHECK(!(dialed[0]->is_closed || accepted[0]->is_closed));
}

TEST_CASE_METHOD(
    connected_pair,
    "a node that has left closes its inbound connections, and keeps its outbound ones open") {
  node.deliver(dialed, numbered(2));
  node.connections.keep_only_dialed();
  node.expect_closed(accepted);
  CHECK(node.run_until([&] { return dialed.receipts == 1; }));
  CHECK(node.dial_as(identity_of(3)).is_closed);
  node.deliver(dialed, numbered(3));
  CHECK(node.run_until([&] { return dialed.receipts == 2; }));
}

TEST_CASE_METHOD(connected_pair,
                 "stop() sends the buffered messages, and reports no disconnections") {
  node.connections.send(2, numbered(7));
  node.connections.stop();
  node.expect(dialed, {"7"});
  node.expect_closed(dialed);
  node.expect_closed(accepted);
  CHECK(node.run_until([&] { return node.io.stopped(); }));
  node.expect({});
}

}  // namespace
}  // namespace lifering::cache_detail::network_test
