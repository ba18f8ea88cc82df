// A node with real threads and sockets.
#include <malloc.h>

#include <algorithm>
#include <asio/ip/tcp.hpp>
#include <asio/read.hpp>
#include <asio/write.hpp>
#include <atomic>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/routing.hpp>
#include <map>
#include <mutex>
#include <sstream>
#include <thread>

#include "history.hpp"
#include "loopback.hpp"
#include "register_store.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/members/own_host.hpp"

namespace lifering_test {
namespace {

using lifering::errc;

struct service {
  service(std::string name, const service* seed,
          lifering::cache_node_options settings = long_timeouts(),
          std::shared_ptr<lifering::keyring> keys = {})
      : member(std::move(name), seed != nullptr ? &seed->member : nullptr, std::move(keys)),
        node(member, entries, std::move(settings)) {
    REQUIRE(node.wait_balanced(long_wait));
  }

  joined_member member;
  register_store entries;
  detail::node_driver node;
};

/// Threads that read and write the same keys, and record what they see.
struct recorder {
  void add_client(detail::node_driver& node) {
    clients.emplace_back([this, &node](std::stop_token stop) {
      while (!stop.stop_requested()) {
        recorded_operation done{.began = ++clock};
        const std::string key = std::to_string(done.began / 16 % 256);
        if (done.began % 3 == 0) done.wrote = std::to_string(done.began);
        const auto response =
            done.wrote ? write_key(node, key, *done.wrote) : read_key(node, key, "");
        done.saw = response.value_or("");
        done.ended = ++clock;
        if (!response) ++errors;
        const std::lock_guard lock(mutex);
        histories[key].push_back(done);
      }
    });
  }

  std::atomic<std::uint64_t> clock = 0;
  std::atomic<int> errors = 0;
  std::mutex mutex;
  std::map<std::string, std::vector<recorded_operation>> histories;
  std::vector<std::jthread> clients;
};

TEST_CASE(
    "requests are linearizable while members join, drain, leave and rotate their encryption key") {
  const auto settings = long_timeouts(GENERATE(1U, 2U));
  const auto keys = std::make_shared<lifering::keyring>();
  keys->add(std::string(64, 'a'));
  keys->add(std::string(64, 'b'));
  keys->set_mode(lifering::encryption_mode::require);
  service a("a", nullptr, settings, keys);
  service b("b", &a, settings, keys);
  recorder record;
  for (service* through : {&a, &b, &b})
    record.add_client(through->node);
  REQUIRE(eventually([&] { return record.clock > 4096; }));

  service c("c", &a, settings, keys);
  keys->use(keys->ids()[1]);
  keys->remove(keys->ids()[1]);
  a.member.drain();
  REQUIRE(a.node.wait_balanced(long_wait));
  CHECK(a.entries.used().entries == 0);
  a.member.serve();
  CHECK(c.node.leave(long_wait));
  REQUIRE(eventually([&, before = record.clock.load()] { return record.clock > before + 4096; }));

  record.clients.clear();
  CHECK(record.errors == 0);
  for (const auto& [key, history] : record.histories)
    CHECK(history_checker(history, loss::forbidden).linearizable());
}

TEST_CASE("a read of many keys gives each key its own result, in the order of the keys") {
  service a("a", nullptr);
  service b("b", &a);
  REQUIRE(a.node.wait_balanced(long_wait));
  std::vector<std::pair<std::string, std::string>> reads;
  for (int i = 0; i < 60; ++i) {
    reads.emplace_back(std::to_string(i % 50), i % 7 == 0 ? "throw" : "");
    write_key(a.node, reads.back().first, "of " + reads.back().first).or_throw();
  }
  const auto read_all = [&](detail::node_driver& node) {
    return wait_for<detail::read_results>([&](auto done) { node.submit_many(reads, done); });
  };
  const auto results = read_all(a.node);
  REQUIRE(results.size() == reads.size());
  for (std::size_t i = 0; i < reads.size(); ++i) {
    const auto& [key, request] = reads[i];
    CHECK(results[i].value_or("") == (request.empty() ? "of " + key : ""));
    CHECK((results[i].error() == std::errc::io_error) == !request.empty());
  }
  REQUIRE(b.node.leave(long_wait));
  CHECK(read_all(b.node).back().error() == errc::stopped);
}

TEST_CASE("when an owner stops, its backup takes over its entries, even one of the maximum size") {
  service a("a", nullptr, long_timeouts(2));
  service b("b", &a, long_timeouts(2));
  std::string key = "k";
  while (b.node.owner(key) != "b")
    key += 'k';
  const std::string value(is_sanitized ? 1 << 20 : detail::max_value_size, 'v');
  write_key(a.node, key, value).or_throw();

  b.member.stop();
  REQUIRE(eventually([&] { return a.node.owner(key) == "a"; }));
  CHECK((read_key(a.node, key, "").or_throw() == value));
  CHECK(read_key(b.node, key, "").error() == errc::stopped);
  CHECK(wait_for<lifering::result<>>([&](auto done) { a.node.clear({}, done); }));
  CHECK(a.entries.used().entries == 0);
}

TEST_CASE(
    "the cache has the same owners as the cluster ring and its service ring, and a pin moves a "
    "shard") {
  const auto settings = long_timeouts();
  service a("a", nullptr, settings);
  service b("b", &a, settings);
  const auto ring_and_nodes_agree = [&] {
    const auto ring = a.member.ring(settings.name);
    bool same = ring.fingerprint() == a.member.ring().fingerprint();
    for (std::string key = "k"; same && key.size() < 100; key += 'k')
      same = ring.owns(b.node.owner(key).value_or(""), key);
    return same;
  };
  REQUIRE(eventually(ring_and_nodes_agree));
  write_key(a.node, "tenant", "state").or_throw();
  const lifering::routing pins(a.member);
  for (const std::string target : {"a", "b", "a"}) {
    pins.pin("tenant", target, long_wait).or_throw();
    REQUIRE(eventually([&] { return a.node.owner("tenant") == target && ring_and_nodes_agree(); }));
    CHECK(read_key(b.node, "tenant", "").or_throw() == "state");
  }
  pins.dedicate("a", true, long_wait).or_throw();
  REQUIRE(eventually([&] { return a.node.stats().shards_owned == 1 && ring_and_nodes_agree(); }));
}

TEST_CASE(
    "when a single node joins a larger cache, the keys that it wrote while alone are removed from "
    "that cache") {
  service alone("alone", nullptr);
  service a("a", nullptr);
  service b("b", &a);
  write_key(alone.node, "key", "smaller").or_throw();
  write_key(a.node, "key", "larger").or_throw();
  write_key(a.node, "other", "larger").or_throw();
  lifering::monitor(alone.member)
      .join({lifering::monitor(a.member).local_address().to_string()}, long_wait)
      .or_throw();
  REQUIRE(eventually([&] { return alone.node.stats().resets == 1; }));
  REQUIRE(alone.node.wait_balanced(long_wait));
  CHECK(read_key(a.node, "key", "").or_throw().empty());
  CHECK(read_key(alone.node, "other", "").or_throw() == "larger");
}

TEST_CASE("a node doesn't bootstrap a new cache while a connected seed has yet to respond") {
  asio::io_context io;
  asio::ip::tcp::acceptor slow_seed(io, {asio::ip::address_v4::loopback(), 0});
  const std::string seed = "127.0.0.1:" + std::to_string(slow_seed.local_endpoint().port());
  lifering::cluster member({.name = "new",
                            .cluster = "shards",
                            .bind = "127.0.0.1:0",
                            .seeds = {seed},
                            .quorum = 1,
                            .placement = few_segments,
                            .level = lifering::log_level::off});
  member.serve();
  CHECK(!lifering::monitor(member).join({}, std::chrono::milliseconds{300}));
  auto connection = slow_seed.accept();
  REQUIRE(eventually([&] {
    return std::ranges::any_of(lifering::monitor(member).stats(), [](const auto& each) {
      return each.name == "exchanges_awaited" && each.value != 0;
    });
  }));
  register_store entries;
  detail::node_driver node(member, entries, long_timeouts());
  CHECK(node.wait_balanced(std::chrono::milliseconds{300}).error() == errc::timed_out);

  slow_seed.close();
  connection.close();
  CHECK(node.wait_balanced(long_wait));
}

TEST_CASE("by default a node listens on the gossip port plus 1000") {
  const std::string host = own_host();
  lifering::cluster member({.name = "a",
                            .cluster = "shards",
                            .bind = host + ":11400",
                            .level = lifering::log_level::off});
  member.serve();
  register_store entries;
  const detail::node_driver node(member, entries);
  CHECK(member.self().services["lifering.port.cache"] == host + ":12400");
}

const std::string greeting = "lifering-shards\1\1" + std::string(16, 'n');

std::string number(std::uint64_t value) {
  std::string bytes;
  for (int shift = 0; shift < 64; shift += 8)
    bytes += static_cast<char>(value >> shift);
  return bytes;
}

std::string framed(const std::string& body) {
  return number(body.size()) + body;
}

/// A program that is not a member, but implements the nodes' protocol.
struct stranger {
  /// Dials the node, and reads its hello, which begins with its node id and its commitment.
  explicit stranger(const service& at) {
    const auto address =
        lifering::endpoint::parse(at.member.self().services["lifering.port.cache"]).value();
    socket.connect({asio::ip::address_v4::loopback(), address.port});
    asio::write(socket, asio::buffer(framed(greeting)));
    take_frame();
    hello = take_frame();
  }

  std::string take_frame() {
    std::string bytes(8, '\0');
    asio::read(socket, asio::buffer(bytes));
    bytes.resize(static_cast<std::uint8_t>(bytes[0]));  // The frames of a handshake are short.
    asio::read(socket, asio::buffer(bytes));
    return bytes;
  }

  asio::io_context io;
  asio::ip::tcp::socket socket{io};
  std::string hello;
};

TEST_CASE(
    "a non-member that presents a member's node id is not authenticated, and its data is not "
    "read") {
  service a("a", nullptr);
  service b("b", &a);
  const std::string stolen_hello = stranger(b).hello;
  const auto deadline =
      std::chrono::steady_clock::now() + detail::stream_port::authentication_timeout;
  stranger impostor(a);
  asio::write(impostor.socket, asio::buffer(framed(stolen_hello)));

  // A node that read this would close the connection for the malformed frame, or take all 16 MiB.
  const std::string junk =
      framed("\xff") + number(detail::max_value_size) + std::string(detail::max_value_size, 'x');
  impostor.socket.non_blocking(true);
  std::size_t taken = 0;
  for (int turn = 0; turn < 200; ++turn) {
    std::error_code error;
    taken += impostor.socket.write_some(asio::buffer(junk) + taken, error);
    if (std::chrono::steady_clock::now() >= deadline) break;  // The node may now close it anyway.
    REQUIRE((!error || error == asio::error::would_block));
    write_key(a.node, std::to_string(turn), "value")
        .or_throw();  // So the node's thread has had a turn.
  }
  CHECK(taken < detail::max_value_size / 2);
}

/// Connects from a loopback address, sends the request, and returns whether any byte comes back.
bool gets_response(const char* source, std::uint16_t port, std::string request) {
  const auto from = asio::ip::make_address(source);
  asio::io_context io;
  asio::ip::tcp::socket socket(io, {from, 0});
  socket.connect({asio::ip::make_address(from.is_v4() ? "127.0.0.1" : "::1"), port});
  std::error_code ignored;
  socket.write_some(asio::buffer(request), ignored);
  return socket.read_some(asio::buffer(request), ignored) > 0;
}

TEST_CASE("the allow list accepts the same sources on the gossip port and on the cache port") {
  const auto [network, allowed] = GENERATE(table<std::string, std::string>({
      {"::/0", " ::1"},
      {"0.0.0.0/0", " 127.0.0.1 127.0.0.2"},
      {"127.0.0.0/31", " 127.0.0.1"},
      {"::ffff:127.0.0.2", " 127.0.0.2"},
  }));
  CAPTURE(network);
  lifering::cluster member({.name = "a",
                            .cluster = "c",
                            .bind = "[::]:0",
                            .allow = {network},
                            .level = lifering::log_level::off});
  member.serve();
  register_store entries;
  auto settings = long_timeouts();
  settings.bind = "[::]:0";
  const detail::node_driver node(member, entries, settings);
  const auto sources_served = [](std::uint16_t port, const std::string& request) {
    std::string sources;
    for (const char* source : {"127.0.0.1", "127.0.0.2", "::1"})
      if (gets_response(source, port, request)) sources += std::string(" ") + source;
    return sources;
  };
  // Gossip responds to a frame that it can't decrypt by reporting that it lacks the key.
  const std::string frame = "lr\1\1\1\1" + std::string(4, '\0') + "c";
  const auto shards_at =
      lifering::endpoint::parse(member.self().services["lifering.port.cache"]).value();
  CHECK(sources_served(member.self().address.port, frame) == allowed);
  CHECK(sources_served(shards_at.port, framed(greeting)) == allowed);
}

// A node has two connections to every other, so a large cache multiplies whatever each one keeps.
TEST_CASE("connections free their buffers after a large message") {
  service a("a", nullptr, long_timeouts(2));
  service b("b", &a, long_timeouts(2));
  REQUIRE(a.node.wait_balanced(long_wait));
  const auto heap = [] { return mallinfo2().uordblks + mallinfo2().hblkhd; };
  const std::size_t before = heap();
  REQUIRE(write_key(a.node, "key", std::string(1'000'000, 'v')));
  CHECK(eventually([&] { return write_key(a.node, "key", "small") && heap() < before + 500'000; }));
}

TEST_CASE("a node reports errors for a port in use, a store that throws, and calls after a leave") {
  service a("a", nullptr);
  CHECK_THROWS_WITH(
      detail::node_driver(
          a.member, a.entries,
          {.name = "second", .bind = a.member.self().services["lifering.port.cache"]}),
      Catch::Matchers::ContainsSubstring("choose another port with cache_node_options::bind"));
  const auto failed = write_key(a.node, "key", "throw");
  CHECK(failed.error() == std::errc::io_error);
  CHECK(failed.message() == "the store threw an exception");
  CHECK(a.node.leave(long_wait));
  CHECK(write_key(a.node, "key", "").error() == errc::stopped);
  CHECK(a.node.wait_balanced(long_wait).error() == errc::stopped);
}

TEST_CASE("the options and the state of a node can be printed") {
  std::ostringstream text;
  text << lifering::cache_node_options{.memory = 65536, .replicas = 2} << '\n'
       << lifering::cache_node_stats{
              .serving = true, .nodes = 3, .shards_owned = 9, .shards_moving = 4};
  CHECK(text.str() ==
        "\"cache\" (replicas: 2, memory limit: 65536 bytes)\n"
        "serving (cache nodes: 3, shards owned: 9, shards moving: 4)");
}

}  // namespace
}  // namespace lifering_test
