#include "net/driver.hpp"

#include <fcntl.h>
#include <sys/stat.h>

#include <asio/ip/tcp.hpp>
#include <asio/ip/udp.hpp>
#include <asio/post.hpp>
#include <asio/write.hpp>
#include <chrono>
#include <lifering/error.hpp>
#include <set>
#include <thread>

#include "net/address.hpp"
#include "net/peer.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/skipped.hpp"
#include "support/members/log_recorder.hpp"
#include "wire/codec.hpp"

namespace lifering::net {
namespace {

using lifering_test::log_recorder;
using test::peer;
using test::quick_options;
using test::run_until;

/// Members that have joined through the first one and see each other.
class group {
 public:
  explicit group(std::size_t size, const std::string& bind = "127.0.0.1:0") {
    for (std::size_t i = 0; i < size; ++i) {
      add(bind);
      if (i > 0) members.back()->join({members.front()->address()});
    }
    CHECK(all_see(size));
  }

  void add(const std::string& bind) {
    members.push_back(
        std::make_unique<peer>(context, "member-" + std::to_string(members.size()), bind));
    REQUIRE_FALSE(members.back()->opened);
  }

  bool all_see(std::size_t count) {
    return run_until(context, [&] {
      return std::all_of(members.begin(), members.end(),
                         [count](const auto& each) { return each->present() == count; });
    });
  }

  peer& operator[](std::size_t i) { return *members[i]; }

  asio::io_context context;
  std::vector<std::unique_ptr<peer>> members;
};

TEST_CASE("an ack that is waiting in the socket is processed before a late timer") {
  asio::io_context ours;
  asio::io_context theirs;
  peer probing(ours, "judge");
  peer healthy(theirs, "healthy");
  probing.join({healthy.address()});
  REQUIRE(run_until(ours, [&] {
    theirs.poll();
    return probing.present() == 2 && healthy.present() == 2;
  }));
  const auto stats = [&probing]() -> const swim::stats& {
    return probing.driver().protocol().stats();
  };
  // Run until a probe starts. The peer doesn't read the ping yet.
  const auto probes = stats().probes;
  const auto missed = stats().probes_failed;
  REQUIRE(run_until(ours, [&] {
    if (stats().probes == probes) theirs.poll();
    return stats().probes > probes;
  }));

  // Block our loop until the probe has timed out, so that its timer runs next. The ack arrives
  // before the timer runs.
  const auto interval = quick_options("x", "127.0.0.1:0").protocol.timing.probe_interval;
  const auto over = std::chrono::steady_clock::now() + interval + std::chrono::milliseconds(20);
  asio::post(ours, [&] {
    while (std::chrono::steady_clock::now() < over)
      std::this_thread::yield();
    asio::post(ours, [&] {
      const auto sent = healthy.driver().count().datagrams_sent;
      CHECK(run_until(theirs, [&] { return healthy.driver().count().datagrams_sent > sent; }));
    });
  });
  ours.poll();
  CHECK(stats().probes_failed == missed);
  CHECK(stats().suspicions_raised == 0);
}

TEST_CASE("IPv4, IPv6 and dual-stack members that can reach each other form one cluster") {
  SECTION("IPv6 only") {
    group all(3, "[::1]:0");
    CHECK(all.all_see(3));
  }
  SECTION("a dual-stack member joins IPv4 members through localhost") {
    group all(2);
    auto options = quick_options("both", "[::]:0");
    options.first_seed = all[0].address();
    peer both(all.context, std::move(options));
    REQUIRE_FALSE(both.driver().open());
    both.driver().start();
    CHECK(both.driver().protocol().self()->address.is_v4());
    both.join({"localhost:" + std::to_string(all[0].driver().local_address().port)});
    CHECK(all.all_see(3));
    CHECK(run_until(all.context, [&] { return both.present() == 3; }));
  }
}

TEST_CASE("a member that closes its ports without leaving is declared failed") {
  group all(3);
  all[2].kill();
  all.members.pop_back();
  CHECK(all[0].wait_for_event(event_kind::failed, "member-2"));
  CHECK(all[1].wait_for_event(event_kind::failed, "member-2"));
  CHECK(all.all_see(2));
  CHECK(all[0].driver().count().port_closed + all[1].driver().count().port_closed > 0);
}

TEST_CASE("a member that stops responding while its ports stay open is declared failed") {
  group all(3);
  const auto address = all[2].driver().local_address();
  all[2].kill();
  all.members.pop_back();
  // The port stays open for both protocols, so that the missing acks are the only evidence.
  const asio::ip::udp::socket unresponsive_udp(all.context, to_asio<asio::ip::udp>(address, false));
  const asio::ip::tcp::acceptor unresponsive_tcp(all.context,
                                                 to_asio<asio::ip::tcp>(address, false));
  CHECK(all[0].wait_for_event(event_kind::failed, "member-2"));
  CHECK(all[1].wait_for_event(event_kind::failed, "member-2"));
}

TEST_CASE("a malformed seed fails the join with an error that identifies the seed") {
  asio::io_context context;
  peer alone(context, "alone");
  const auto* done = alone.completion(alone.join({"no seed:7946"}));
  REQUIRE(done);
  CHECK(done->error);
  CHECK_THAT(done->lookups, Catch::Matchers::ContainsSubstring("no seed:7946"));
}

TEST_CASE("foreign and malformed datagrams are dropped and counted") {
  asio::io_context context;
  peer ours(context, "ours");
  wire::codec outsider("another");
  swim::packet packet;
  packet.from.name = "outsider";
  packet.from.epoch = 1;
  packet.body = swim::ping{1, "ours", 1};
  std::vector<std::uint8_t> bytes;
  outsider.encode(packet, bytes);
  const std::string junk = "GET / HTTP/1.1";
  const std::string endless{"lr\1\1\0\4\xff\xff\xff\xfftest", 14};

  asio::ip::udp::socket socket(context, asio::ip::udp::v4());
  const auto to = to_asio<asio::ip::udp>(ours.driver().local_address(), false);
  socket.send_to(asio::buffer(bytes), to);
  socket.send_to(asio::buffer(junk), to);
  socket.send_to(asio::buffer(endless), to);
  socket.send_to(asio::buffer(std::string()), to);
  const auto& count = ours.driver().count();
  CHECK(run_until(context, [&] { return count.datagrams_received == 4; }));
  CHECK(count.dropped_wrong_cluster == 1);
  CHECK(count.dropped_not_ours == 1);
  CHECK(count.dropped_malformed == 1);
  CHECK(count.dropped_over_limit == 1);
  CHECK(count.datagrams_sent == 0);
}

TEST_CASE(
    "a missing IPv6 route does not degrade the local health of a member that is reachable by "
    "IPv4") {
  const test::virtual_time time;
  asio::io_context context;
  peer four(context, "four");
  log_recorder log;
  auto options = quick_options("both", "[::]:0");
  options.log = base::logger(log.sink(), log_level::warning);
  peer both(context, std::move(options));
  REQUIRE_FALSE(both.driver().open());
  both.driver().start();
  REQUIRE(both.completion(both.join({four.address()})));
  REQUIRE(run_until(context, [&] { return four.present() == 2 && both.present() == 2; }));

  // The view has a member to which no route leads; documentation addresses are unassigned.
  swim::record_fields far;
  far.name = "far";
  far.epoch = 1;
  far.incarnation = 1;
  far.address = *endpoint::parse("[2001:db8::9]:7946");
  const base::time_point now(std::chrono::steady_clock::now().time_since_epoch());
  both.driver().protocol().adopt_view(now, std::vector{swim::make_record(far)});
  REQUIRE(both.wait_for_event(event_kind::failed, "far"));
  if (both.driver().count().send_errors == 0) {
    lifering_test::note_skipped("this host has a route to 2001:db8::/32");
    return;
  }
  const auto& machine = both.driver().protocol();
  for (const auto& line : log.lines())
    UNSCOPED_INFO(line);
  INFO("nacks missed: " << machine.stats().nacks_missed
                        << ", refutations: " << machine.stats().refutations);
  CHECK(machine.local_health() == 0);
  CHECK(both.present() == 2);
}

/// A non-member that sends requests from its own socket, which stands for a victim's address.
class outsider {
 public:
  explicit outsider(asio::io_context& context)
      : socket_(context, asio::ip::udp::endpoint(asio::ip::address_v4::loopback(), 0)) {
    socket_.non_blocking(true);
  }
  std::size_t send_request(peer& target, const swim::packet& packet) {
    std::vector<std::uint8_t> bytes;
    codec_.encode(packet, bytes);
    socket_.send_to(asio::buffer(bytes),
                    to_asio<asio::ip::udp>(target.driver().local_address(), false));
    return bytes.size();
  }
  /// The bytes received since the last call.
  std::size_t received() {
    std::size_t sum = 0;
    std::array<std::uint8_t, 2000> buffer{};
    std::error_code error;
    asio::ip::udp::endpoint from;
    for (;;) {
      const auto size = socket_.receive_from(asio::buffer(buffer), from, 0, error);
      if (error) return sum;
      sum += size;
    }
  }
  endpoint address() const { return from_asio(socket_.local_endpoint()); }

 private:
  asio::ip::udp::socket socket_;
  wire::codec codec_{"test"};
};

swim::update_command metadata_command(std::uint64_t id, std::string metadata) {
  swim::update_command result{};
  result.id = swim::command_id{id};
  result.metadata = std::move(metadata);
  return result;
}

TEST_CASE("a reply to an unverified address is never larger than the request") {
  group all(3);
  // Updates that would be piggybacked.
  all[0].driver().command(metadata_command(900, std::string(400, 'm')));
  all[1].driver().command(metadata_command(900, std::string(400, 'm')));
  const auto digest = [&](std::size_t i) { return all[i].driver().protocol().view_digest(); };
  REQUIRE(run_until(all.context, [&] {
    return digest(0) == digest(1) && digest(1) == digest(2) &&
           all[0].driver().protocol().queued_updates() == 0;
  }));
  outsider victim(all.context);
  auto self = all[0].driver().protocol().self();
  std::uint64_t withheld = 0;

  swim::packet request;
  request.from = {"s", 77, 1, self->epoch, 3, 4, 1};
  request.from.placement = 0;
  SECTION("a ping") {
    request.body = swim::ping{1, std::string(self->name()), self->epoch};
  }
  SECTION("a ping for an older epoch, whose response is the full record of the new one") {
    withheld = 1;
    request.body = swim::ping{1, std::string(self->name()), self->epoch - 1};
  }
  SECTION("a comparison of views in the name of a member") {
    request.from.name = "member-1";
    request.from.epoch = all[1].driver().protocol().self()->epoch;
    request.body = swim::view_compare{{1}};
  }
  SECTION("a join request: a record with the victim's address, and a comparison of views") {
    swim::record_fields record;
    record.name = "s";
    record.epoch = 77;
    record.incarnation = 1;
    record.address = victim.address();
    request.updates.emplace_back().record = swim::make_record(record);
    request.body = swim::view_compare{{1}};
  }
  SECTION("a packet from an older epoch of a member, whose response is the newer record") {
    withheld = 1;
    self = all[1].driver().protocol().self();
    request.from.name = "member-1";
    request.from.epoch = 1;
    request.body = swim::ping{1, std::string(self->name()), self->epoch};
  }
  const auto& count = all[0].driver().count();
  const auto before = count.datagrams_received;
  // Only direct replies count, so they are read before anything else is sent to that address.
  std::size_t reply_bytes = 0;
  const auto request_bytes = victim.send_request(all[0], request);
  REQUIRE(run_until(all.context, [&] {
    reply_bytes += victim.received();
    return count.datagrams_received > before + 3;
  }));
  // A sender that requests admission is pinged afterwards, which is not a reply.
  if (request.updates.empty()) CHECK(reply_bytes <= request_bytes);
  CHECK(count.replies_withheld >= withheld);
}

TEST_CASE("all of a member's sockets are close-on-exec") {
  const auto open_sockets = [] {
    std::set<int> found;
    for (int each = 0; each < 256; ++each) {
      struct stat about {};
      if (::fstat(each, &about) == 0 && S_ISSOCK(about.st_mode)) found.insert(each);
    }
    return found;
  };
  asio::io_context context;
  asio::ip::tcp::acceptor unresponsive_seed(context, {asio::ip::address_v4::loopback(), 0});
  asio::ip::tcp::socket outsider(context, asio::ip::tcp::v4());
  const auto of_others = open_sockets();
  peer ours(context, "ours");
  outsider.connect(to_asio<asio::ip::tcp>(ours.driver().local_address(), false));
  ours.join({"127.0.0.1:" + std::to_string(unresponsive_seed.local_endpoint().port())});
  REQUIRE(run_until(context, [&] { return ours.driver().gauges().streams_open == 2; }));

  std::size_t sockets = 0;
  for (const int each : open_sockets()) {
    if (of_others.contains(each)) continue;
    CHECK((::fcntl(each, F_GETFD) & FD_CLOEXEC) != 0);
    ++sockets;
  }
  CHECK(sockets >= 4);  // UDP, TCP, and a stream each way.
}

TEST_CASE("a join through a port that another program serves reports not_a_member") {
  asio::io_context context;
  asio::ip::tcp::acceptor web(context, {asio::ip::address_v4::loopback(), 0});
  asio::ip::tcp::socket visitor(context);
  web.async_accept(visitor, [&](std::error_code) {
    const std::string_view http_response = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
    asio::write(visitor, asio::buffer(http_response));
  });
  peer ours(context, "ours");
  const auto* done =
      ours.completion(ours.join({"127.0.0.1:" + std::to_string(web.local_endpoint().port())}));
  REQUIRE(done);
  CHECK(done->error == errc::no_seed_responded);
  CHECK_THAT(done->detail,
             Catch::Matchers::ContainsSubstring(std::error_code(errc::not_a_member).message()));
}

TEST_CASE("an endless chain of commands does not starve other handlers") {
  asio::io_context context;
  peer one(context, "one");
  bool had_turn = false;
  int commands = 0;
  one.on_batch = [&](std::span<const swim::effect> list) {
    for (const auto& each : list) {
      if (!std::holds_alternative<swim::completed>(each) || had_turn) continue;
      ++commands;
      one.driver().command(
          metadata_command(static_cast<std::uint64_t>(1000 + commands), std::to_string(commands)));
    }
  };
  asio::post(one.driver().get_strand(), [&] {
    one.driver().command(metadata_command(999, "first"));
    asio::post(one.driver().get_strand(), [&] { had_turn = true; });
  });
  CHECK(run_until(context, [&] { return had_turn; }));
  CHECK(commands > 0);
  CHECK(commands < 100);
}

}  // namespace
}  // namespace lifering::net
