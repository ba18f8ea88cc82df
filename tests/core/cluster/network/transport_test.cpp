// A cluster over a custom transport, which has no socket but gives the same guarantees.
#include <atomic>
#include <filesystem>
#include <lifering/cluster/keyring.hpp>
#include <thread>

#include "cluster/network/memory_member.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::errc;
using lifering::event_kind;

namespace {

bool receives(memory_member& receiver, const std::string& payload) {
  return eventually([&] { return receiver.times_received(payload) > 0; });
}

std::size_t open_sockets() {
  std::size_t found = 0;
  std::error_code ignored;
  for (const auto& each : std::filesystem::directory_iterator("/proc/self/fd", ignored)) {
    const auto target = std::filesystem::read_symlink(each.path(), ignored);
    found += target.string().starts_with("socket:") ? 1U : 0U;
  }
  return found;
}

}  // namespace

TEST_CASE("members join, exchange messages and detect failures over a transport without a socket",
          "[transport]") {
  const bool is_encrypted = GENERATE(false, true);
  const auto keys = is_encrypted ? one_key() : nullptr;
  const auto sockets_before = open_sockets();
  const auto network = std::make_shared<memory_network>();
  memory_member one(network, 1, keys);
  memory_member two(network, 2, keys);
  memory_member three(network, 3, keys);
  memory_member four(network, 4, keys);
  for (auto* each : {&two, &three, &four})
    REQUIRE(monitor(*each->member).join({host_address(1).to_string()}));
  for (auto* each : {&one, &two, &three, &four})
    REQUIRE(monitor(*each->member).wait_for(4, patience));
  CHECK(open_sockets() == sockets_before);
  CHECK(monitor(*one.member).local_address() == host_address(1));
  CHECK(find_member(*one.member, "member-3")->address == host_address(3));
  CHECK(eventually(
      [&] { return one.member->ring().fingerprint() == four.member->ring().fingerprint(); }));

  // Streams, in both directions and larger than one read.
  const std::string large(300'000, 'm');
  messenger(*two.member).send_reliably("member-4", large).or_throw();
  CHECK(receives(four, large));
  messenger(*one.member).send("member-2", "direct").or_throw();
  CHECK(receives(two, "direct"));
  messenger(*three.member).broadcast("news").or_throw();
  CHECK(receives(one, "news"));

  // The largest metadata.
  const std::string metadata(512, 'd');
  four.member->update({.metadata = metadata});
  CHECK(eventually([&] { return find_member(*one.member, "member-4")->metadata == metadata; }));
  CHECK(eventually([&] { return find_member(*two.member, "member-4")->metadata == metadata; }));

  // First a crash, which the transport reports; then a silent loss, which it doesn't.
  three.member.reset();
  CHECK(one.events.has(event_kind::failed, "member-3"));
  CHECK(eventually([&] {
    return stat(*one.member, "refused") + stat(*two.member, "refused") +
               stat(*four.member, "refused") >
           0;
  }));
  network->cut(host_address(4));
  CHECK(one.events.has(event_kind::failed, "member-4"));
  CHECK(two.events.has(event_kind::failed, "member-4"));

  CHECK(two.member->leave());
  CHECK(one.events.has(event_kind::left, "member-2"));
  CHECK(one.member->members().size() == 1);
}

TEST_CASE(
    "if a reliable message's ack is lost, the sender's error says that it may have been delivered",
    "[transport]") {
  const auto network = std::make_shared<memory_network>();
  memory_member one(network, 1);
  memory_member two(network, 2);
  monitor(*one.member).join({host_address(2).to_string()}).or_throw();
  REQUIRE(monitor(*two.member).wait_for(2, patience));
  network->loses_responses = true;
  const auto sent = messenger(*one.member).send_reliably("member-2", "hello");
  CHECK(receives(two, "hello"));
  CHECK_FALSE(sent);
  CHECK(lifering::may_have_taken_effect(sent.error()));
}

TEST_CASE("streams time out even if the transport never reports anything", "[transport]") {
  const auto network = std::make_shared<memory_network>();
  auto options = memory_member::options_of(network, 1);
  options.protocol.stream_timeout = 300ms;
  memory_member one(std::move(options));
  memory_member two(network, 2);
  // On a busy machine the join may need more than the short timeout.
  REQUIRE(eventually(
      [&] { return monitor(*two.member).join({host_address(1).to_string()}).has_value(); }));

  SECTION("a connection attempt that never completes times out") {
    REQUIRE(monitor(*one.member).wait_for(2, patience));
    network->cut(host_address(2));
    auto error = messenger(*one.member).send_reliably("member-2", "lost").error();
    CHECK((error == errc::timed_out || error == errc::unknown_member));
  }
  SECTION("an idle incoming stream is closed") {
    const auto idle = network->open_stream(host_address(9), host_address(1));
    REQUIRE(idle);
    REQUIRE(eventually([&] { return stat(*one.member, "streams_accepted") >= 2; }));
    CHECK(eventually([&] { return stat(*one.member, "streams_open") == 0; }));
    CHECK(eventually([&] { return stat(*one.member, "streams_failed") >= 1; }));
  }
}

TEST_CASE("streams_per_source also limits the incoming streams of a custom transport",
          "[transport]") {
  const auto network = std::make_shared<memory_network>();
  auto options = memory_member::options_of(network, 1);
  options.protocol.stream_timeout = 1min;  // No stream times out during the test.
  options.limits.streams_per_source = 16;
  memory_member one(std::move(options));
  std::vector<std::shared_ptr<lifering::transport_stream>> held;
  std::optional<freezer> frozen(*one.member);  // Only 128 streams wait for it.
  for (int i = 0; i < 130; ++i)
    held.push_back(network->open_stream(host_address(9), host_address(1)));
  frozen.reset();
  CHECK(eventually([&] { return stat(*one.member, "streams_rejected_source") == 128 - 16; }));
  CHECK(stat(*one.member, "dropped", "no_room") == 2);
}

TEST_CASE(
    "invalid datagrams from a custom transport are dropped and counted as they are for sockets",
    "[transport][long]") {
  const auto network = std::make_shared<memory_network>();
  auto options = memory_member::options_of(network, 1);
  options.allow = {"10.0.0.0/24"};
  options.limits.datagram = 1400;
  memory_member one(std::move(options));
  const std::vector<std::uint8_t> junk(1200, 0x5a);
  const auto dropped = [&](std::string_view reason) {
    return stat(*one.member, "dropped", reason);
  };

  network->inject(host_address(9), host_address(1), junk);
  CHECK(eventually([&] { return dropped("not_ours") == 1; }));
  network->inject(lifering::endpoint::v4({10, 0, 1, 9}, 7946), host_address(1), junk);
  CHECK(eventually([&] { return dropped("not_allowed") == 1; }));
  network->inject(host_address(9), host_address(1), std::vector<std::uint8_t>(20'000));
  CHECK(eventually([&] { return dropped("too_large") == 1; }));

  // Datagrams arrive faster than the member can read them.
  for (int i = 0; i < 20'000; ++i)
    network->inject(host_address(9), host_address(1), junk);
  CHECK(eventually([&] { return dropped("not_ours") + dropped("no_room") == 20'001; }));
}

TEST_CASE("start() reports why a transport can't be opened, and can be retried", "[transport]") {
  const auto network = std::make_shared<memory_network>();
  auto first = memory_member::options_of(network, 1);
  auto second = memory_member::options_of(network, 1);
  std::optional<lifering::cluster> one(std::in_place, std::move(first));
  lifering::cluster two(std::move(second));
  one->serve();
  const auto found = start_problem(two);
  REQUIRE(found);
  CHECK(found->code == errc::address_in_use);
  CHECK(found->text == "10.0.0.1:7946 is already in use");
  one.reset();
  CHECK_FALSE(start_problem(two));

  auto nowhere = member_options("nowhere");
  nowhere.transport = network->make_transport(lifering::endpoint{});
  lifering::cluster without_address(std::move(nowhere));
  const auto rejected = start_problem(without_address);
  REQUIRE(rejected);
  CHECK(rejected->code == errc::invalid_address);
}

TEST_CASE("a stop() during start() returns only when the transport is closed", "[transport]") {
  const auto network = std::make_shared<memory_network>();
  for (int round = 0; round < 200; ++round) {
    lifering::cluster first(memory_member::options_of(network, 1));
    lifering::cluster second(memory_member::options_of(network, 1));
    std::atomic<bool> begun = false;
    std::thread starter([&] {
      begun = true;
      lifering::detail::open_port(first);  // It may find the object stopped.
    });
    while (!begun)
      std::this_thread::yield();
    first.stop();
    const auto taken = start_problem(second);
    starter.join();
    REQUIRE_FALSE(taken);
  }
}
