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
#include "support/catch.hpp"
#include "support/log_memory.hpp"
#include "support/skipped.hpp"
#include "wire/codec.hpp"

namespace lifering::net {
namespace {

using lifering_test::log_memory;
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

TEST_CASE("An answer that waits in the socket counts before a timer that runs late") {
  asio::io_context ours;
  asio::io_context theirs;
  peer judge(ours, "judge");
  peer healthy(theirs, "healthy");
  judge.join({healthy.address()});
  REQUIRE(run_until(ours, [&] {
    theirs.poll();
    return judge.present() == 2 && healthy.present() == 2;
  }));
  const auto stats = [&judge]() -> const swim::stats& { return judge.driver().protocol().stats(); };
  // To the beginning of a probe, which the other doesn't read yet.
  const auto probes = stats().probes;
  const auto missed = stats().probes_failed;
  REQUIRE(run_until(ours, [&] {
    if (stats().probes == probes) theirs.poll();
    return stats().probes > probes;
  }));

  // Our loop is busy until the time of the probe is over, so that the timer's turn is next; the
  // answer comes before that turn.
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

TEST_CASE("IPv4, IPv6 and dual-stack members that can reach each other make one cluster") {
  SECTION("IPv6 alone") {
    group all(3, "[::1]:0");
    CHECK(all.all_see(3));
  }
  SECTION("a dual-stack member among IPv4 ones, by a name of this host") {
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

TEST_CASE("A member that closes without leaving is failed by the others") {
  group all(3);
  all[2].kill();
  all.members.pop_back();
  CHECK(all[0].hears(event_kind::failed, "member-2"));
  CHECK(all[1].hears(event_kind::failed, "member-2"));
  CHECK(all.all_see(2));
  CHECK(all[0].driver().count().refused + all[1].driver().count().refused > 0);
}

TEST_CASE("A member that only falls silent is failed too") {
  group all(3);
  const auto address = all[2].driver().local_address();
  all[2].kill();
  all.members.pop_back();
  // The port stays open for both protocols, so that nothing but silence tells.
  const asio::ip::udp::socket mute_udp(all.context, to_asio<asio::ip::udp>(address, false));
  const asio::ip::tcp::acceptor mute_tcp(all.context, to_asio<asio::ip::tcp>(address, false));
  CHECK(all[0].hears(event_kind::failed, "member-2"));
  CHECK(all[1].hears(event_kind::failed, "member-2"));
}

TEST_CASE("A malformed seed fails the join with an error that names it") {
  asio::io_context context;
  peer alone(context, "alone");
  const auto* done = alone.completion(alone.join({"no seed:7946"}));
  REQUIRE(done);
  CHECK(done->error);
  CHECK_THAT(done->lookups, Catch::Matchers::ContainsSubstring("no seed:7946"));
}

TEST_CASE("Datagrams that aren't ours are dropped and counted") {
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
    "A family without a route doesn't make a member unhealthy that is reachable by the other "
    "family") {
  asio::io_context context;
  peer four(context, "four");
  log_memory log;
  auto options = quick_options("both", "[::]:0");
  options.log = base::logger(log.sink(), log_level::warning);
  peer both(context, std::move(options));
  REQUIRE_FALSE(both.driver().open());
  both.driver().start();
  REQUIRE(both.completion(both.join({four.address()})));
  REQUIRE(run_until(context, [&] { return four.present() == 2 && both.present() == 2; }));

  // The view has a member to which no route leads; documentation addresses are nobody's.
  swim::record_fields far;
  far.name = "far";
  far.epoch = 1;
  far.incarnation = 1;
  far.address = *endpoint::parse("[2001:db8::9]:7946");
  const base::time_point now(std::chrono::steady_clock::now().time_since_epoch());
  both.driver().protocol().adopt_view(now, std::vector{swim::make_record(far)});
  REQUIRE(both.hears(event_kind::failed, "far"));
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
  std::size_t ask(peer& subject, const swim::packet& packet) {
    std::vector<std::uint8_t> bytes;
    codec_.encode(packet, bytes);
    socket_.send_to(asio::buffer(bytes),
                    to_asio<asio::ip::udp>(subject.driver().local_address(), false));
    return bytes.size();
  }
  /// Bytes that have come since the last call.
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
  swim::update_command made{};
  made.id = swim::command_id{id};
  made.metadata = std::move(metadata);
  return made;
}

TEST_CASE("An unverified address gets no more bytes than came from it") {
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

  swim::packet question;
  question.from = {"s", 77, 1, self->epoch, 3, 4, 1};
  question.from.placement = 0;
  SECTION("a ping") {
    question.body = swim::ping{1, std::string(self->name()), self->epoch};
  }
  SECTION("a ping for an older epoch, whose answer is the whole record of the new one") {
    withheld = 1;
    question.body = swim::ping{1, std::string(self->name()), self->epoch - 1};
  }
  SECTION("a comparison of views in the name of a member") {
    question.from.name = "member-1";
    question.from.epoch = all[1].driver().protocol().self()->epoch;
    question.body = swim::view_compare{{1}};
  }
  SECTION("a join request: a record with the victim's address, and a comparison of views") {
    swim::record_fields record;
    record.name = "s";
    record.epoch = 77;
    record.incarnation = 1;
    record.address = victim.address();
    question.updates.emplace_back().subject = swim::make_record(record);
    question.body = swim::view_compare{{1}};
  }
  SECTION("an older epoch of a member, which is told of the newer") {
    withheld = 1;
    self = all[1].driver().protocol().self();
    question.from.name = "member-1";
    question.from.epoch = 1;
    question.body = swim::ping{1, std::string(self->name()), self->epoch};
  }
  const auto& count = all[0].driver().count();
  const auto before = count.datagrams_received;
  // Only direct replies count, so they are read before anything else is sent to that address.
  std::size_t answered = 0;
  const auto asked = victim.ask(all[0], question);
  REQUIRE(run_until(all.context, [&] {
    answered += victim.received();
    return count.datagrams_received > before + 3;
  }));
  // A sender that asks for admission is pinged afterwards, which is no reply.
  if (question.updates.empty()) CHECK(answered <= asked);
  CHECK(count.replies_withheld >= withheld);
}

TEST_CASE("A program that is executed inherits no socket of a member") {
  const auto open_sockets = [] {
    std::set<int> found;
    for (int each = 0; each < 256; ++each) {
      struct stat about {};
      if (::fstat(each, &about) == 0 && S_ISSOCK(about.st_mode)) found.insert(each);
    }
    return found;
  };
  asio::io_context context;
  asio::ip::tcp::acceptor silent(context, {asio::ip::address_v4::loopback(), 0});
  asio::ip::tcp::socket outsider(context, asio::ip::tcp::v4());
  const auto of_others = open_sockets();
  peer ours(context, "ours");
  outsider.connect(to_asio<asio::ip::tcp>(ours.driver().local_address(), false));
  ours.join({"127.0.0.1:" + std::to_string(silent.local_endpoint().port())});
  REQUIRE(run_until(context, [&] { return ours.driver().gauges().streams_open == 2; }));

  std::size_t sockets = 0;
  for (const int each : open_sockets()) {
    if (of_others.contains(each)) continue;
    CHECK((::fcntl(each, F_GETFD) & FD_CLOEXEC) != 0);
    ++sockets;
  }
  CHECK(sockets >= 4);  // UDP, TCP, and a stream each way.
}

TEST_CASE("A seed at which another program answers is reported as not a member") {
  asio::io_context context;
  asio::ip::tcp::acceptor web(context, {asio::ip::address_v4::loopback(), 0});
  asio::ip::tcp::socket visitor(context);
  web.async_accept(visitor, [&](std::error_code) {
    const std::string_view answer = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n";
    asio::write(visitor, asio::buffer(answer));
  });
  peer ours(context, "ours");
  const auto* done =
      ours.completion(ours.join({"127.0.0.1:" + std::to_string(web.local_endpoint().port())}));
  REQUIRE(done);
  CHECK(done->error == errc::no_seed_responded);
  CHECK_THAT(done->detail,
             Catch::Matchers::ContainsSubstring(std::error_code(errc::not_a_member).message()));
}

TEST_CASE("A chain of commands that never ends doesn't starve other handlers") {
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
