// How the driver handles each network event, shown with a transport that the test drives.
#include <asio/executor_work_guard.hpp>

#include "net/fake_transport.hpp"
#include "support/members/name_server.hpp"
#include "wire/codec.hpp"

namespace lifering::net::transport_test {
namespace {

using namespace std::chrono_literals;
using namespace test;

std::shared_ptr<keyring> required_key(char digit) {
  const auto keys = std::make_shared<keyring>();
  keys->add(std::string(64, digit));
  keys->set_mode(encryption_mode::require);
  return keys;
}

TEST_CASE("a packet that can't be accepted is counted by its reason, and a mismatch is logged") {
  struct bad_packet {
    std::string sender;
    std::string datagram_counters;
    std::string stream_counters;
    std::string stream_calls;
    std::error_code rejection{};
  };
  const bad_packet cases[] = {
      {"another cluster", " wrong_cluster=1", " streams_failed=1 wrong_cluster=1",
       " read write read", errc::wrong_cluster},
      {"another version", " wrong_version=1", " streams_failed=1 wrong_version=1",
       " read write read", errc::wrong_version},
      {"no key", " not_encrypted=1", " streams_failed=1 not_encrypted=1", " read write read",
       errc::wrong_key},
      {"another key", " cannot_decrypt=1", " streams_failed=1 cannot_decrypt=1", " read write read",
       errc::wrong_key},
      {"another program", " not_ours=1", " streams_failed=1 not_ours=1", " read close"},
      {"a frame and a datagram swapped", " repeated=1", " streams_failed=1 repeated=1",
       " read close"},
      {"no challenge", " unverified=1 challenges_sent=1", " streams_failed=1 unverified=1",
       " read close"},
      {"a challenge", " unverified=1 challenges_sent=1", " challenges_sent=1", " read write read"},
  };
  const bool is_stream = GENERATE(false, true);
  for (const bad_packet& each : cases) {
    CAPTURE(each.sender, is_stream);
    auto options = slow_options();
    options.keys = required_key('a');
    faked_member test(options);
    wire::codec codec(
        each.sender == "another cluster" ? "other" : "test",
        each.sender == "no key" ? nullptr : required_key(each.sender == "another key" ? 'b' : 'a'));
    wire::handshake_numbers numbers;
    if (each.sender == "a challenge") numbers.challenge = 4;
    const bool is_frame = is_stream != (each.sender == "a frame and a datagram swapped");
    std::vector<std::uint8_t> bytes;
    is_frame ? codec.encode_frame(ping_for(test.driver()), bytes, numbers)
             : codec.encode(ping_for(test.driver()), bytes, numbers);
    if (each.sender == "another version") bytes[2] = bytes[3] = 99;
    if (each.sender == "another program") bytes[0] = 'G';

    std::string expected;
    if (is_stream) {
      const auto incoming = test.network->accept_from("10.0.0.2:5");
      run_ready(test.context);
      incoming->receive(bytes);
      run_ready(test.context);
      CHECK(incoming->calls == each.stream_calls);
      expected = " streams_accepted=1" + each.stream_counters;
    } else {
      test.network->receiver->datagram_received(address_of("10.0.0.2:5"), bytes);
      run_ready(test.context);
      if (!test.network->sent_to.empty()) expected = " datagrams_sent=1";
      expected += " datagrams_received=1" + each.datagram_counters;
    }
    CHECK(nonzero_counters(test.driver().count()) == expected);
    CHECK(test.log.contains("Dropped a packet from 10.0.0.2:5: ") == bool(each.rejection));
    const auto& rejected = test.driver().rejections().entries();
    REQUIRE(rejected.size() == (each.rejection ? 1 : 0));
    if (!each.rejection) continue;
    CHECK(rejected[0].reason == each.rejection);
    CHECK(rejected[0].address.port == (is_stream ? 0 : 5));
  }
}

TEST_CASE("a transport may listen on a wildcard address") {
  asio::io_context context;
  const auto network = std::make_shared<fake_transport>();
  network->address = address_of("[::]:7000");
  auto options = slow_options("[::]:0");
  options.custom_transport = network;
  peer member(context, options);
  REQUIRE_FALSE(member.driver().open());
  CHECK_FALSE(member.driver().protocol().self()->address.is_unspecified());
  CHECK(member.driver().protocol().self()->address.port == 7000);
}

TEST_CASE("only a transport that authenticates peers may be opened without a key") {
  asio::io_context context;
  const auto network = std::make_shared<fake_transport>();
  network->properties.authenticates_peers = GENERATE(false, true);
  auto options = slow_options();
  options.custom_transport = network;
  peer member(context, options);
  CHECK(member.driver().open().has_value() != network->properties.authenticates_peers);
}

TEST_CASE(
    "a stream that the transport rejects is logged with the reason, and a join that opened the "
    "stream fails") {
  const bool is_outgoing = GENERATE(false, true);
  auto options = slow_options();
  options.protocol.expects_join = true;
  faked_member test(options);
  auto stream = std::make_shared<fake_stream>();
  swim::command_id join{};
  if (is_outgoing) {
    join = test.member->join({"10.0.0.2:7946"});
    REQUIRE(run_until(test.context, [&] { return !test.network->connects.empty(); }));
    test.network->connects.front()({}, stream);
  } else {
    stream = test.network->accept_from("10.0.0.2:5");
  }
  run_ready(test.context);
  stream->reason = "certificate has expired";
  const bool ends_cleanly = GENERATE(false, true);
  stream->reads.at(0)(ends_cleanly ? std::error_code() : make_error_code(std::errc::protocol_error),
                      0);
  run_ready(test.context);
  CHECK(test.log.contains("the connection was rejected: certificate has expired"));
  CHECK(test.driver().rejections().entries().at(0).reason == errc::wrong_transport);
  CHECK(test.driver().rejections().entries().at(0).is_over_tcp);  // So `status` can find a split.
  CHECK((test.driver().protocol().rejection() == errc::wrong_transport) == is_outgoing);
  if (!is_outgoing) return;
  CHECK(test.member->completion(join)->error == errc::wrong_transport);
  CHECK(test.driver().protocol().seed_reports().back().why.ends_with("certificate has expired"));
}

TEST_CASE(
    "a ping from an address in the allow list is acked immediately, and a ping from any other is "
    "dropped") {
  auto options = slow_options();
  options.allow = base::allow_list({"10.0.0.0/24"});
  faked_member test(options);
  std::vector<std::uint8_t> bytes;
  wire::codec("test").encode(ping_for(test.driver()), bytes);
  for (const char* sender : {"10.0.1.2", "10.0.0.2"})
    test.network->receiver->datagram_received(address_of(sender), bytes);
  run_ready(test.context);
  CHECK(test.network->sent_to == std::vector{address_of("10.0.0.2")});
  CHECK(test.network->flushes == 1);
  CHECK(test.driver().count().dropped_not_allowed == 1);
}

TEST_CASE(
    "a flood is handled in one batch per event loop iteration, even after several late timers") {
  struct idle_handler final : datagram_handler {
    void datagram_received(const endpoint&, std::span<const std::uint8_t>) override {}
    void peer_port_closed(const endpoint&, std::optional<std::span<const std::uint8_t>>) override {}
    void datagram_failed(const endpoint&, std::error_code) override {}
    void batch_ended() override { ++batches; }
    int batches = 0;
  } handler;
  asio::io_context context;
  const io::executor strand(context.get_executor());
  pending_operations pending(strand);
  counters count;
  const auto network = std::make_shared<fake_transport>();
  std::unique_ptr<carrier> opened;
  REQUIRE_FALSE(open_transport(network, {}, {strand, pending, count, &handler, {}, {}, 0}, opened));
  opened->start();
  for (int i = 0; i < 1000; ++i)
    network->receiver->datagram_received(address_of("10.0.0.2:5"), {});
  for (int late_timers = 0; late_timers < 5; ++late_timers)
    opened->datagrams().receive_pending();

  int batches_in_first_turn = 0;
  io::post(strand, [&] { batches_in_first_turn = handler.batches; });
  run_ready(context);
  CHECK(batches_in_first_turn == 1);
  CHECK(count.datagrams_received == 1000);
}

TEST_CASE("a failed send is logged with its address and its error") {
  using enum std::errc;
  const std::pair<std::string, std::errc> cases[] = {{"10.0.0.2:1", network_unreachable},
                                                     {"[2001:db8::2]:1", no_buffer_space},
                                                     {"10.0.0.2:1", message_size},
                                                     {"10.0.0.2:1", invalid_argument}};
  for (const auto& [to, error] : cases) {
    faked_member test;
    add_members(test.driver(), {to});
    test.network->send_error = make_error_code(error);
    test.member->send(to, "text", /*reliable=*/false);
    const std::string line =
        "Failed to send a packet to " + to + ": " + make_error_code(error).message();
    CHECK(test.log.lines() == std::vector{line});
  }
}

TEST_CASE("failed sends are logged at a limited rate, and not at all if the peer is merely down") {
  const auto error = GENERATE(std::errc::address_not_available, std::errc::connection_refused,
                              std::errc::timed_out);
  faked_member test;
  add_members(test.driver(), {"10.0.0.2:1"});
  test.network->send_error = make_error_code(error);
  for (int i = 0; i < 3; ++i)
    test.member->send("10.0.0.2:1", "text", /*reliable=*/false);
  CHECK(test.driver().count().send_errors >= 3);
  CHECK(test.log.lines().size() == (error == std::errc::address_not_available ? 1 : 0));
}

TEST_CASE("a malformed packet is logged with its sender's address") {
  faked_member test;
  std::vector<std::uint8_t> bytes;
  wire::codec("test", nullptr).encode(ping_for(test.driver()), bytes);
  bytes.pop_back();
  test.network->receiver->datagram_received(address_of("10.0.0.2:5"), bytes);
  run_ready(test.context);
  CHECK(test.log.contains("Dropped a packet from 10.0.0.2:5: the packet is truncated"));
}

/// Begins an inspection of the address. `found` gets its result.
void inspect(faked_member& test, std::string_view address, std::optional<inspection>& found) {
  test.member->on_batch = [&found](std::span<const swim::effect> effects) {
    for (const auto& each : effects)
      if (const auto* ended = std::get_if<swim::inspection_ended>(&each)) found = ended->found;
  };
  test.driver().command(swim::inspect_command{swim::command_id{1}, address_of(address)});
}

TEST_CASE("the driver reports a closed port and the result of a stream to the protocol") {
  std::optional<inspection> found;
  faked_member test;
  inspect(test, "10.0.0.2", found);
  test.network->receiver->peer_refused(address_of("10.0.0.2"));
  const bool has_route = GENERATE(true, false);
  if (has_route) {
    const auto outgoing = std::make_shared<fake_stream>();
    test.network->connects.at(0)({}, outgoing);
    run_ready(test.context);
    outgoing->receive({'H', 'T', 'T', 'P'});
  } else {
    test.network->connects.at(0)(make_error_code(std::errc::network_unreachable), nullptr);
  }
  REQUIRE(run_until(test.context, [&] { return found.has_value(); }));
  CHECK(found->udp == errc::unreachable);
  CHECK(found->tcp == (has_route ? errc::not_a_member : errc::unreachable));
  CHECK(found->tcp_connected == has_route);
}

TEST_CASE("a failed connection is logged with its error, unless the peer is down or unreachable") {
  using enum std::errc;
  const auto error = GENERATE(too_many_files_open, connection_refused, timed_out, host_unreachable);
  std::optional<inspection> found;
  faked_member test;
  inspect(test, "10.0.0.2", found);
  test.network->receiver->peer_refused(address_of("10.0.0.2"));
  test.network->connects.at(0)(make_error_code(error), nullptr);
  REQUIRE(run_until(test.context, [&] { return found.has_value(); }));
  CHECK(test.log.contains("Failed to communicate with a peer over a connection: " +
                          make_error_code(error).message()) == (error == too_many_files_open));
  CHECK(test.log.lines().size() == (error == too_many_files_open ? 1 : 0));
}

TEST_CASE("nothing is sent to an address outside of the allowed networks") {
  auto options = quick_options("one", "127.0.0.1:0");
  options.allow = base::allow_list({"10.0.0.0/24"});
  std::optional<inspection> found;
  faked_member test(options);
  inspect(test, "10.0.1.2", found);
  REQUIRE(run_until(test.context, [&] { return found.has_value(); }));
  CHECK(found->tcp == errc::invalid_address);
  CHECK(test.network->sent_to.size() + test.network->connects.size() == 0);
}

TEST_CASE("the last incoming stream slots are reserved for the hosts of members") {
  auto options = slow_options();
  options.protocol.limits.streams = 8;
  faked_member test(options);
  add_members(test.driver(), {"10.0.0.2", "10.0.0.3"});
  for (int i = 0; i < 5; ++i)
    test.network->accept_from("10.0.9." + std::to_string(i));
  const auto of_stranger = test.network->accept_from("10.0.9.9");
  const auto of_member = test.network->accept_from("10.0.0.2:50000");
  run_ready(test.context);
  CHECK(of_stranger->calls == " close");
  CHECK(of_member->calls == " read");
}

TEST_CASE("a join without seeds connects to the peers that were saved by the previous run") {
  auto options = slow_options();
  options.peers = {address_of("10.0.0.2")};
  faked_member test(options);
  test.member->join({});
  REQUIRE(run_until(test.context, [&] { return !test.network->connects.empty(); }));
  CHECK(test.network->connected_to == options.peers);
}

TEST_CASE("a seed is logged again each time it stops resolving") {
  lifering_test::name_server server;
  auto options = slow_options();
  options.name_server = endpoint::parse(server.address());
  faked_member test(options);
  const auto work = asio::make_work_guard(test.context);
  for (const bool has_address : {false, true, false}) {
    server.clear();
    if (has_address) server.add_v4("seed.test", "10.0.0.2");
    const auto join = test.member->join({"seed.test"});
    REQUIRE(run_until(test.context, [&] { return test.driver().gauges().lookups_waiting == 0; }));
    for (const auto& done : std::exchange(test.network->connects, {}))
      done(make_error_code(std::errc::connection_refused), nullptr);
    run_ready(test.context);
    test.driver().command(swim::cancel_command{join});
  }
  CHECK(test.log.lines().size() == 2);
}

TEST_CASE("a stop waits for no pending transport operation, and late completions are dropped") {
  faked_member test;
  fake_transport& network = *test.network;
  test.member->join({"10.0.0.2:7946", "10.0.0.3:7946"});
  REQUIRE(run_until(test.context, [&] { return network.connects.size() == 2; }));
  const auto outgoing = std::make_shared<fake_stream>();
  network.connects[0]({}, outgoing);
  run_ready(test.context);

  test.member->kill();
  CHECK(outgoing->calls == " read write close");
  CHECK(network.closes == 1);
  outgoing->receive(std::vector<std::uint8_t>(100, 0xff));  // The buffer must still be valid.
  outgoing->complete_write();
  const auto late = network.accept_from("10.0.0.2:1");
  network.connects[1]({}, late);
  network.receiver->datagram_received(address_of("10.0.0.2"), std::vector<std::uint8_t>(3));
  network.receiver->peer_refused(address_of("10.0.0.2"));
  test.context.restart();
  CHECK(test.context.poll() == 0);
  network.connects.clear();
  CHECK(late.use_count() == 1);
}

}  // namespace
}  // namespace lifering::net::transport_test
