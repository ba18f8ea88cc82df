// Datagrams on pooled connections, shown with a transport that the test drives.
#include "net/datagram_pool.hpp"

#include <thread>

#include "net/fake_transport.hpp"
#include "net/sockets/tcp_connection.hpp"
#include "wire/frame_reader.hpp"
#include "wire/keys.hpp"

namespace lifering::net::datagram_pool_test {
namespace {

using namespace std::chrono_literals;
using namespace test;
using bytes = std::vector<std::uint8_t>;

endpoint host(std::size_t number) {
  return endpoint::v4({10, 1, std::uint8_t(number >> 8), std::uint8_t(number)}, 7946);
}

bool is_closed(const std::shared_ptr<fake_stream>& stream) {
  return stream->calls.ends_with("close");
}

/// A pool whose connections make progress only when the test completes their operations.
struct scripted_pool final : datagram_handler {
  static constexpr std::chrono::minutes stall_timeout{2};
  static constexpr std::size_t greeting_size = 3;

  scripted_pool() {
    const carrier::settings carrier_settings{strand, pending, count, this, {}, {}, 0, true};
    REQUIRE_FALSE(open_transport(network, {}, carrier_settings, opened));
    pool.emplace(*opened, carrier_settings, stall_timeout);
    pool->set_greeting(bytes(greeting_size));
  }

  void datagram_received(const endpoint&, std::span<const std::uint8_t>) override {}
  void peer_port_closed(const endpoint& peer, std::optional<wire::bytes_view>) override {
    closed_ports.push_back(peer);
  }
  void datagram_failed(const endpoint& to, std::error_code) override { failed.push_back(to); }
  void batch_ended() override {}

  void send(std::size_t to, std::size_t size = 10) { pool->send(host(to), bytes(size)); }

  std::shared_ptr<fake_stream> complete_connect(std::size_t attempt) {
    const auto stream = std::make_shared<fake_stream>();
    network->connects.at(attempt)({}, stream);
    run_ready(context);
    return stream;
  }

  /// Returns a connection that has written its first datagram.
  std::shared_ptr<fake_stream> establish(std::size_t to) {
    send(to);
    const auto stream = complete_connect(network->connects.size() - 1);
    stream->complete_write();
    run_ready(context);
    return stream;
  }

  asio::io_context context;
  const io::executor strand{context.get_executor()};
  pending_operations pending{strand};
  counters count;
  const std::shared_ptr<fake_transport> network = std::make_shared<fake_transport>();
  std::unique_ptr<carrier> opened;
  std::optional<datagram_pool> pool;
  std::vector<endpoint> closed_ports;
  std::vector<endpoint> failed;
};

TEST_CASE(
    "datagrams to one peer share a pooled connection, which announces the sender's address only "
    "once") {
  scripted_pool test;
  const auto stream = test.establish(1);
  CHECK(stream->last_write_size == scripted_pool::greeting_size + 10);
  test.send(1, 20);
  CHECK(stream->last_write_size == 20);
  CHECK(test.network->connected_to == std::vector{host(1)});

  test.pool->set_greeting(bytes(5));  // The member's address has changed.
  CHECK(is_closed(stream));
  CHECK(test.establish(1)->last_write_size == 5 + 10);
}

TEST_CASE("a stalled connection drops datagrams beyond its backlog, and delays no other peer") {
  scripted_pool test;
  const auto stalled = test.establish(1);
  const auto healthy = test.establish(2);
  constexpr std::size_t fitting = datagram_pool::max_backlog / 1000;
  for (std::size_t i = 0; i < fitting + 7; ++i)
    test.send(1, 1000);
  CHECK(test.pool->queued() == fitting * 1000);
  CHECK(test.count.send_errors == 7);
  CHECK(test.failed.empty());
  test.send(2, 33);
  CHECK(healthy->last_write_size == 33);
}

TEST_CASE("a connection that makes no progress is replaced, and its datagrams are dropped") {
  const std::string stall = GENERATE("connect", "write", "ack");
  CAPTURE(stall);
  scripted_pool test;
  if (stall != "connect") test.establish(1);
  const auto before = datagram_pool::clock::now();
  stall == "ack" ? test.pool->ping_sent(host(1)) : test.send(1);
  const auto after = datagram_pool::clock::now();

  test.pool->expire(before + scripted_pool::stall_timeout - 1ns);
  test.send(1);
  test.pool->ping_sent(host(1));  // Neither of these two extends the deadline.
  CHECK(test.network->connects.size() == 1);
  test.pool->expire(after + scripted_pool::stall_timeout);
  CHECK(test.pool->queued() == 0);
  CHECK(test.establish(1)->last_write_size == scripted_pool::greeting_size + 10);
}

TEST_CASE("a connection whose pings are acknowledged stays open until it is idle") {
  scripted_pool test;
  const auto before = datagram_pool::clock::now();
  const auto stream = test.establish(1);
  test.pool->ping_sent(host(1));
  test.pool->ack_received(host(1));
  test.pool->expire(before + datagram_pool::idle_timeout - 1ns);
  CHECK_FALSE(is_closed(stream));
  test.pool->expire(datagram_pool::clock::now() + datagram_pool::idle_timeout);
  CHECK(is_closed(stream));
}

TEST_CASE(
    "the connection pool reports a peer's port as closed only after a connection refused error") {
  scripted_pool test;
  using enum std::errc;
  std::size_t to = 0;
  for (const auto error : {connection_refused, host_unreachable, timed_out, network_unreachable}) {
    test.send(++to);
    test.network->connects.back()(make_error_code(error), nullptr);
  }
  // A sidecar accepts the connection, and resets it if the peer is not there.
  const auto proxied = test.establish(5);
  proxied->reads.back()(make_error_code(connection_reset), 0);
  run_ready(test.context);
  CHECK(is_closed(proxied));
  CHECK(test.closed_ports == std::vector{host(1)});
  CHECK(test.failed == std::vector{host(4)});
  CHECK(test.pool->queued() == 0);
}

TEST_CASE("a full pool closes its least recently used connection") {
  scripted_pool test;
  std::vector<std::shared_ptr<fake_stream>> streams;
  for (std::size_t to = 0; to < datagram_pool::max_connections; ++to)
    streams.push_back(test.establish(to));
  test.send(0);
  CHECK(std::ranges::count_if(streams, is_closed) == 0);
  test.send(1000);
  CHECK(std::ranges::count_if(streams, is_closed) == 1);
  CHECK(is_closed(streams[1]));
}

TEST_CASE("a burst of datagrams to new peers loses none while the pool has room") {
  scripted_pool test;
  for (std::size_t to = 0; to < datagram_pool::max_connections; ++to)
    test.send(to);
  std::size_t written = 0;
  for (std::size_t to = 0; to < datagram_pool::max_connections; ++to)
    written += test.complete_connect(to)->writes.size();
  CHECK(written == datagram_pool::max_connections);
}

TEST_CASE(
    "pending connections to unreachable addresses evict each other, never an established one") {
  scripted_pool test;
  const auto established = test.establish(0);
  for (std::size_t to = 1; to <= 2 * datagram_pool::max_connections; ++to)
    test.send(to);
  CHECK(test.pool->queued() ==
        (datagram_pool::max_connections - 1) * (scripted_pool::greeting_size + 10));
  CHECK_FALSE(is_closed(established));
}

/// A carrier that records the connect call of each of its connections.
struct recording_carrier final : carrier {
  struct attempt {
    std::size_t max_sockets;
    std::weak_ptr<connection_user> user;
  };

  struct recorded_connection final : connection {
    explicit recorded_connection(std::vector<attempt>& record) : attempts(record) {}
    void connect(std::shared_ptr<connection_user> user) override {
      attempts.push_back({tcp_connection::max_attempts, user});
    }
    void connect_once(std::shared_ptr<connection_user> user) override {
      attempts.push_back({1, user});
    }
    void read_some(std::span<std::uint8_t>, std::shared_ptr<connection_user>) override {}
    void write(std::span<const std::uint8_t>, std::shared_ptr<connection_user>) override {}
    void end_sending() override {}
    void close() override {}

    std::vector<attempt>& attempts;
  };

  explicit recording_carrier(carrier& wrapped) : inner(wrapped) {}
  std::unique_ptr<connection> make_connection(const endpoint&, std::error_code&) override {
    return std::make_unique<recorded_connection>(attempts);
  }
  endpoint local() const override { return inner.local(); }
  datagram_port& datagrams() noexcept override { return inner.datagrams(); }
  void start() override {}
  void close() override {}
  std::string describe() const override { return {}; }

  carrier& inner;
  std::vector<attempt> attempts;
};

TEST_CASE("while many connections are pending, a new one makes only a single connect attempt") {
  scripted_pool test;
  recording_carrier network(*test.opened);
  datagram_pool pool(network, {test.strand, test.pending, test.count, &test, {}, {}, 0, true},
                     scripted_pool::stall_timeout);
  const auto extra_sockets_of_next = [&] {
    pool.send(host(network.attempts.size()), bytes(10));
    return network.attempts.back().max_sockets - 1;
  };
  std::size_t extra_sockets = 0;
  for (std::size_t i = 0; i < datagram_pool::many_connecting; ++i)
    extra_sockets += extra_sockets_of_next();
  CHECK(extra_sockets == 192);  // The documentation of tcp_transport() states this number.
  CHECK(extra_sockets_of_next() == 0);

  // Established connections don't count.
  network.attempts.at(0).user.lock()->connected({});
  network.attempts.at(1).user.lock()->connected({});
  CHECK(extra_sockets_of_next() == tcp_connection::max_attempts - 1);

  // The limit also applies when a full pool replaces its connections.
  extra_sockets = 0;
  for (std::size_t i = 0; i < 2 * datagram_pool::max_connections; ++i)
    extra_sockets += extra_sockets_of_next();
  CHECK(extra_sockets == 0);
}

/// A member whose transport has only streams, with helpers that act as its peers.
struct receiving_member : faked_member {
  explicit receiving_member(driver_options options = slow_options())
      : faked_member(std::move(options), {.carries_datagrams = false, .is_local = true}) {}

  /// Connects from the host `source`, and claims to be the member at `claimed`.
  std::shared_ptr<fake_stream> greet(const endpoint& source, const endpoint& claimed) {
    const auto stream = network->accept_from(source.to_string());
    run_ready(context);
    bytes greeting;
    codec.encode_greeting(claimed, greeting);
    if (!stream->reads.empty()) receive(stream, greeting);
    return stream;
  }

  /// Connects as the member that add_members() has put at `address`, and sends one ping.
  std::shared_ptr<fake_stream> ping_as(const endpoint& address, const endpoint& source) {
    const auto stream = greet(source, address);
    if (!is_closed(stream)) receive(stream, ping_from(address));
    return stream;
  }

  bytes ping_from(const endpoint& address, const wire::handshake_numbers& numbers = {}) {
    auto packet = ping_for(driver());
    packet.from.name = address.to_string();
    packet.from.epoch = 1;
    bytes encoded;
    codec.encode(packet, encoded, numbers);
    return encoded;
  }

  void receive(const std::shared_ptr<fake_stream>& stream, const bytes& data) {
    stream->receive(data);
    run_ready(context);
  }

  wire::codec codec{"test", nullptr, /*streams_only=*/true};
};

/// A member that requires encryption, and whose peer at host(1) has passed the handshake.
struct member_with_verified_peer : receiving_member {
  static driver_options encrypted_options() {
    auto options = slow_options();
    options.keys = wire::testing::test_keyring(encryption_mode::require, {1});
    return options;
  }

  member_with_verified_peer() : receiving_member(encrypted_options()) {
    codec = wire::codec("test", encrypted_options().keys, /*streams_only=*/true);
    add_members(driver(), {host(1).to_string()});
    genuine = ping_as(host(1), host(1));
    const auto replies = std::make_shared<fake_stream>();
    network->connects.at(0)({}, replies);
    run_ready(context);
    wire::frame_reader reader;
    reader.feed(replies->written);
    reader.next();  // The greeting.
    swim::packet challenge;
    REQUIRE(codec.decode(reader.next(), challenge) == wire::decode_error::none);
    receive(genuine, ping_from(host(1), {0, codec.last_receipt().handshake.challenge}));
  }

  std::shared_ptr<fake_stream> genuine;  ///< The peer's own connection.
};

TEST_CASE(
    "the greeting packet that opens a TCP transport connection matches its recorded encoding") {
  const bytes recorded{'l', 'r', 1, 1, 2, 1, 0, 0,   0,   19, 'c', 1, 0, 0,    0,
                       0,   0,   0, 0, 0, 0, 0, 255, 255, 10, 1,   0, 7, 0x1f, 0x0a};
  const wire::codec codec("c", nullptr, /*streams_only=*/true);
  bytes encoded;
  codec.encode_greeting(host(7), encoded);
  CHECK(encoded == recorded);
  CHECK(codec.decode_greeting(recorded) == host(7));
  CHECK_FALSE(wire::codec("c").decode_greeting(recorded));
  CHECK_FALSE(wire::codec("d", nullptr, /*streams_only=*/true).decode_greeting(recorded));
}

TEST_CASE("a member closes a connection that accepts its pings but produces no ack") {
  auto options = slow_options();
  options.protocol.timing.probe_interval = 20ms;
  options.protocol.timing.probe_timeout = 10ms;
  receiving_member test(options);
  add_members(test.driver(), {host(1).to_string()});
  REQUIRE(run_until(test.context, [&] { return !test.network->connects.empty(); }));
  const auto proxied = std::make_shared<fake_stream>();
  test.network->connects.front()({}, proxied);
  CHECK(run_until(test.context, [&] {
    if (!proxied->writes.empty()) proxied->complete_write();
    return is_closed(proxied);
  }));
}

TEST_CASE("a pause of the local process does not make a connection count as stalled") {
  auto options = slow_options();
  options.protocol.timing.probe_interval = 250ms;  // The stall timeout is 1 s.
  options.protocol.timing.probe_timeout = 100ms;
  receiving_member test(options);
  add_members(test.driver(), {host(1).to_string()});
  while (test.network->connects.empty())
    test.context.run_one();
  std::this_thread::sleep_for(1100ms);
  const bool input_precedes_timer = GENERATE(false, true);
  CAPTURE(input_precedes_timer);
  if (input_precedes_timer) test.member->send(host(1).to_string(), "hello", /*reliable=*/false);
  // The timer closes stalled connections, so wait until it has advanced the protocol.
  const auto due = test.driver().protocol().next_deadline();
  REQUIRE(run_until(test.context, [&] { return test.driver().protocol().next_deadline() != due; }));
  const auto stream = std::make_shared<fake_stream>();
  test.network->connects.front()({}, stream);
  run_ready(test.context);
  CHECK(stream->writes.size() == 1);
}

TEST_CASE(
    "the TCP transport replies on a new connection to the sender's announced address, not on the "
    "incoming one") {
  receiving_member test;
  add_members(test.driver(), {host(1).to_string()});
  const auto claimant = test.ping_as(host(1), host(2));
  CHECK(test.network->connected_to == std::vector{host(1)});
  CHECK(claimant->writes.empty());
  CHECK(test.network->sent_to.empty());
}

TEST_CASE(
    "an incoming connection is closed if its source or its announced address is not in the allow "
    "list") {
  auto options = slow_options();
  options.allow = base::allow_list({"10.0.0.0/16", "10.1.0.0/24"});
  receiving_member test(options);
  CHECK(test.greet(host(256), host(1))->calls == " close");
  CHECK(test.greet(host(1), host(256))->calls == " read close");
  CHECK(test.greet(host(1), host(1))->calls == " read read");
}

TEST_CASE("an incoming connection is closed if its sender announces an invalid address") {
  receiving_member test;
  for (const char* claimed : {"10.0.0.2:0", "0.0.0.0:1", "224.0.0.1:1", "127.0.0.1:22"}) {
    CAPTURE(claimed);
    CHECK(is_closed(test.greet(host(1), address_of(claimed))));
  }
  CHECK_FALSE(is_closed(test.greet(address_of("127.0.0.6"), address_of("127.0.0.1:22"))));
}

TEST_CASE(
    "the per-source stream limit applies to connections from untrusted senders, but not from "
    "trusted members") {
  auto options = slow_options();
  options.protocol.limits.streams_per_source = 2;
  const bool requires_key = GENERATE(false, true);
  if (requires_key) options.keys = wire::testing::test_keyring(encryption_mode::require, {1});
  receiving_member test(options);
  test.codec = wire::codec("test", options.keys, /*streams_only=*/true);
  add_members(test.driver(), {host(1).to_string(), host(2).to_string(), host(3).to_string()});
  const endpoint sidecar = address_of("127.0.0.6");
  // With a key, a member's name is not enough. These packets could be replays.
  if (!requires_key) {
    for (std::size_t number = 1; number <= 3; ++number)
      CHECK_FALSE(is_closed(test.ping_as(host(number), sidecar)));
  }
  const std::size_t untrusted = requires_key ? 1 : 4;
  CHECK_FALSE(is_closed(test.ping_as(host(untrusted), sidecar)));
  CHECK_FALSE(is_closed(test.ping_as(host(untrusted + 1), sidecar)));
  CHECK(test.ping_as(host(untrusted + 2), sidecar)->calls == " close");
}

TEST_CASE(
    "a connection that carries a member's encrypted packets is trusted only if it announces that "
    "member's address") {
  member_with_verified_peer test;

  // A trusted connection replaces the earlier one that claims the same address.
  const bool claims_own_address = GENERATE(false, true);
  const endpoint claimed = host(claims_own_address ? 1 : 2);
  const auto first = test.greet(host(3), claimed);
  test.receive(first, test.ping_from(host(1)));
  test.receive(test.greet(host(3), claimed), test.ping_from(host(1)));
  CHECK(is_closed(first) == claims_own_address);
}

TEST_CASE("an outsider cannot replace a member's connection by passing on a frame of that member") {
  member_with_verified_peer test;

  swim::packet rejection;
  rejection.from = {.name = host(1).to_string(), .epoch = 1};
  rejection.body = swim::rejection{swim::rejection_reason::wrong_cluster, ""};
  bytes frame, datagram;
  test.codec.encode_frame(rejection, frame);
  test.codec.encode(rejection, datagram);
  const auto claimant = test.greet(host(2), host(1));
  test.receive(claimant, frame);
  CHECK(test.driver().count().dropped_repeated == 1);
  CHECK_FALSE(is_closed(test.genuine));
  test.receive(claimant, datagram);  // The control: only the member itself can send this.
  CHECK(is_closed(test.genuine));
}

TEST_CASE("incoming connections are limited to one per member, and to max_connections in total") {
  receiving_member test;
  std::vector<std::string> addresses;
  for (std::size_t number = 0; number <= datagram_pool::max_connections; ++number)
    addresses.push_back(host(number).to_string());
  add_members(test.driver(), addresses);
  const auto replaced = test.ping_as(host(0), host(0));
  std::vector<std::shared_ptr<fake_stream>> streams;
  for (std::size_t number = 0; number < datagram_pool::max_connections; ++number)
    streams.push_back(test.ping_as(host(number), host(number)));
  CHECK(is_closed(replaced));
  CHECK(std::ranges::count_if(streams, is_closed) == 0);
  streams.push_back(test.ping_as(host(streams.size()), host(streams.size())));
  CHECK(std::ranges::count_if(streams, is_closed) == 1);
  CHECK(is_closed(streams.front()));
  test.member->kill();
  CHECK(std::ranges::all_of(streams, is_closed));
}

TEST_CASE("garbage closes only the connection on which it arrives") {
  receiving_member test;
  add_members(test.driver(), {host(1).to_string(), host(2).to_string()});
  const auto bystander = test.ping_as(host(1), host(1));
  bytes malformed, oversized, second_greeting;
  wire::append_header("test", false, 1, malformed, /*streams_only=*/true);
  malformed.push_back(0xff);
  wire::append_header("test", false, 10'000, oversized, /*streams_only=*/true);
  test.codec.encode_greeting(host(1), second_greeting);
  for (const bytes& garbage : {bytes{'G', 'E', 'T'}, malformed, oversized, second_greeting}) {
    const auto stream = test.ping_as(host(2), host(2));
    REQUIRE_FALSE(is_closed(stream));
    test.receive(stream, garbage);
    CHECK(is_closed(stream));
  }
  CHECK_FALSE(is_closed(bystander));
}

TEST_CASE(
    "an undecryptable datagram is attributed to the connection's source host, not to the announced "
    "address") {
  auto options = slow_options();
  options.keys = wire::testing::test_keyring(encryption_mode::require, {1});
  receiving_member test(options);
  test.codec =
      wire::codec("test", wire::testing::test_keyring(encryption_mode::require, {2}), true);
  const endpoint source = GENERATE(host(1), host(2));
  CHECK_FALSE(is_closed(test.ping_as(host(1), source)));  // A key rotation may be in progress.
  REQUIRE(test.driver().rejections().entries().size() == 1);
  CHECK(test.driver().rejections().entries().front().address.bytes == source.bytes);
}

}  // namespace
}  // namespace lifering::net::datagram_pool_test
