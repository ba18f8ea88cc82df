#include <signal.h>

#include <array>
#include <asio/buffer.hpp>
#include <asio/read.hpp>
#include <asio/write.hpp>
#include <lifering/error.hpp>
#include <string>
#include <vector>

#include "net/address.hpp"
#include "net/stream_host.hpp"

namespace lifering::net {
namespace {

using namespace std::chrono_literals;
using swim::stream_id;
using test::frame_of;
using test::run_until;
using test::stream_host;

constexpr stream_id first{1};

TEST_CASE("frames queued before a stream connects arrive in order, and the peer can respond") {
  asio::io_context context;
  stream_host client(context);
  stream_host server(context);
  client.streams->open(first, server.address, 20s);
  client.send(first, "one");
  client.send(first, "two");
  REQUIRE(run_until(context, [&] { return server.frames.size() == 2; }));
  CHECK(server.frames == std::vector<std::string>{"one", "two"});
  CHECK(client.opened == std::vector{first});
  REQUIRE(server.accepted.size() == 1);
  CHECK(swim::is_accepted(server.accepted[0]));
  server.send(server.accepted[0], "three");
  REQUIRE(run_until(context, [&] { return client.frames.size() == 1; }));
  CHECK(client.frames[0] == "three");
}

TEST_CASE("closing a stream sends its queued frames first, and the peer sees a clean end") {
  asio::io_context context;
  stream_host client(context);
  stream_host server(context);
  const std::string large(1'000'000, 'x');
  client.streams->open(first, server.address, 20s);
  client.send(first, large);
  client.send(first, "last");
  client.streams->find(first)->close();
  REQUIRE(run_until(context, [&] { return server.ended.size() == 1; }));
  CHECK(server.frames == std::vector<std::string>{large, "last"});
  CHECK_FALSE(server.ended[0].second);
  REQUIRE(run_until(context, [&] { return client.streams->size() == 0; }));
  CHECK(server.streams->size() == 0);
  CHECK(client.ended.empty());
  CHECK(client.opened.empty());
}

TEST_CASE("a closed stream discards incoming data without resetting the connection") {
  asio::io_context context;
  stream_host client(context);
  stream_host server(context);
  client.streams->open(first, server.address, 20s);
  REQUIRE(run_until(context, [&] { return server.accepted.size() == 1; }));
  client.send(first, "bye");
  client.streams->find(first)->close();
  // This data is in flight when the client closes. Closing the socket with unread data would reset
  // the connection, and lose "bye".
  server.send(server.accepted[0], std::string(1'000'000, 'y'));
  REQUIRE(run_until(context, [&] { return server.ended.size() == 1; }));
  CHECK(server.frames == std::vector<std::string>{"bye"});
  CHECK_FALSE(server.ended[0].second);
  CHECK(client.frames.empty());
}

TEST_CASE("a frame handler may close, drop or stop its own stream") {
  asio::io_context context;
  stream_host client(context);
  stream_host server(context);
  client.streams->open(first, server.address, 20s);
  client.send(first, "one");
  client.send(first, "two");
  SECTION("close") {
    server.on_frame = [&] { server.streams->find(server.accepted[0])->close(); };
  }
  SECTION("drop") {
    server.on_frame = [&] { server.streams->find(server.accepted[0])->drop(); };
  }
  SECTION("stop") {
    server.on_frame = [&] { server.stop(); };
  }
  REQUIRE(run_until(context, [&] { return client.ended.size() == 1; }));
  CHECK(server.frames == std::vector<std::string>{"one"});
  CHECK(server.ended.empty());
}

TEST_CASE("writing to a peer that has closed its socket raises no SIGPIPE") {
  // The handler detects a SIGPIPE that would terminate the process by default. Ignoring the signal
  // would hide it.
  static volatile sig_atomic_t raised = 0;
  struct sigaction before {};
  struct sigaction caught {};
  caught.sa_handler = [](int) { raised = 1; };
  REQUIRE(::sigaction(SIGPIPE, &caught, &before) == 0);
  asio::io_context context;
  stream_host client(context);
  asio::ip::tcp::acceptor listens(context, {asio::ip::address_v4::loopback(), 0});
  client.streams->open(first, from_asio(listens.local_endpoint()), 20s);
  auto server = listens.accept();
  REQUIRE(run_until(context, [&] { return client.opened.size() == 1; }));
  SECTION("the first frame triggers a reset, and the second write fails") {
    server.close();
    client.send(first, "one");
    client.send(first, "two");
  }
  SECTION("the peer closes in the middle of a frame") {
    for (int i = 0; i < 10; ++i)
      client.send(first, std::string(1'000'000, 'x'));
    std::array<char, 1000> some{};
    asio::read(server, asio::buffer(some));
    server.close();
  }
  CHECK(run_until(context, [&] { return client.ended.size() == 1; }));
  CHECK(::sigaction(SIGPIPE, &before, nullptr) == 0);
  CHECK(raised == 0);
}

TEST_CASE("a stream to a closed port fails as unreachable") {
  asio::io_context context;
  stream_host client(context);
  endpoint closed_address;
  {
    stream_host gone(context);
    closed_address = gone.address;
  }
  client.streams->open(first, closed_address, 20s);
  REQUIRE(run_until(context, [&] { return client.ended.size() == 1; }));
  CHECK(client.ended[0] == std::pair{first, std::error_code(errc::unreachable)});
  CHECK(client.count.streams_failed == 1);
}

/// Which of the two it is depends on the host's routes.
bool is_unreachable(std::error_code error) {
  return error == errc::unreachable || error == std::errc::host_unreachable;
}

TEST_CASE("a stream to the other address family fails as unreachable, in a later loop iteration") {
  asio::io_context context;
  stream_host client(context);
  client.streams->open(first, *endpoint::parse("[::1]:9"), 20s);
  CHECK(client.ended.empty());
  REQUIRE(run_until(context, [&] { return client.ended.size() == 1; }));
  CHECK(is_unreachable(client.ended[0].second));
}

TEST_CASE(
    "a stream from loopback to an external address fails as unreachable, not as an invalid "
    "argument") {
  asio::io_context context;
  stream_host client(context);
  client.streams->open(first, *endpoint::parse("203.0.113.1:7946"), 20s);
  REQUIRE(run_until(context, [&] { return client.ended.size() == 1; }));
  CHECK(client.ended[0].first == first);
  CHECK(is_unreachable(client.ended[0].second));
}

TEST_CASE("a stream to an unresponsive peer times out at its deadline") {
  asio::io_context context;
  stream_host client(context);
  stream_host server(context);
  client.streams->open(first, server.address, 50ms);
  REQUIRE(run_until(context, [&] { return client.ended.size() == 1; }));
  CHECK(client.ended[0] == std::pair{first, std::error_code(errc::timed_out)});
}

TEST_CASE("a stream times out at its deadline even if the peer keeps sending single bytes") {
  asio::io_context context;
  stream_host server(context, 16, 300ms);
  asio::ip::tcp::socket slow(context);
  slow.connect(to_asio<asio::ip::tcp>(server.address, false));
  const auto frame = frame_of(std::string(10'000, 'x'));
  asio::steady_timer tick(context);
  std::size_t sent = 0;
  std::function<void()> drip = [&] {
    tick.expires_after(5ms);
    tick.async_wait([&](std::error_code error) {
      std::error_code ignored;
      if (error || !server.ended.empty()) return;
      sent += asio::write(slow, asio::buffer(frame.data() + sent, 1), ignored);
      drip();
    });
  };
  drip();
  REQUIRE(run_until(context, [&] { return server.ended.size() == 1; }));
  CHECK(server.ended[0].second == errc::timed_out);
  CHECK(sent > 1);
  CHECK(server.streams->size() == 0);
}

TEST_CASE("a closing stream is removed at its deadline even if the peer never reads") {
  asio::io_context context;
  stream_host server(context, 16, 300ms);
  asio::ip::tcp::socket non_reader(context);
  non_reader.connect(to_asio<asio::ip::tcp>(server.address, false));
  REQUIRE(run_until(context, [&] { return server.accepted.size() == 1; }));
  // Ten times what stays in the sockets' buffers.
  for (int i = 0; i < 40; ++i)
    server.send(server.accepted[0], std::string(1'000'000, 'x'));
  server.streams->find(server.accepted[0])->close();
  REQUIRE(run_until(context, [&] { return server.streams->size() == 0; }));
  CHECK(server.ended.empty());
}

TEST_CASE("a stream fails if the total of queued bytes exceeds the limit") {
  asio::io_context context;
  stream_host server(context, 16, 10min);
  asio::ip::tcp::socket non_reader(context);
  non_reader.connect(to_asio<asio::ip::tcp>(server.address, false));
  REQUIRE(run_until(context, [&] { return server.accepted.size() == 1; }));
  const std::string large(1'000'000, 'x');
  std::size_t sent = 0;
  for (; sent * large.size() < 2 * stream_set::max_queued && server.ended.empty(); ++sent) {
    server.send(server.accepted[0], large);
    context.restart();
    context.poll();
  }
  CHECK(sent * large.size() >= stream_set::max_queued);
  REQUIRE(server.ended.size() == 1);
  CHECK(server.ended[0].second == std::errc::no_buffer_space);
}

TEST_CASE("bytes that cannot start a frame are rejected immediately") {
  asio::io_context context;
  stream_host server(context);
  asio::ip::tcp::socket outsider(context);
  outsider.connect(to_asio<asio::ip::tcp>(server.address, false));
  asio::write(outsider, asio::buffer(std::string("GET / HTTP/1.1\r\n\r\n")));
  REQUIRE(run_until(context, [&] { return server.junk.size() == 1; }));
  CHECK(server.junk[0] == wire::decode_error::not_ours);
  CHECK(server.streams->size() == 0);
}

TEST_CASE("a stream that ends within a frame fails, and one that ends between frames does not") {
  asio::io_context context;
  stream_host server(context);
  asio::ip::tcp::socket peer(context);
  peer.connect(to_asio<asio::ip::tcp>(server.address, false));
  auto bytes = frame_of("whole");
  const auto another = frame_of("cut");
  const auto extra = GENERATE(0, 1, 12);
  bytes.insert(bytes.end(), another.begin(), another.begin() + extra);
  asio::write(peer, asio::buffer(bytes));
  peer.close();
  REQUIRE(run_until(context, [&] { return server.ended.size() == 1; }));
  CHECK(server.frames == std::vector<std::string>{"whole"});
  CHECK((server.ended[0].second == std::errc::connection_reset) == (extra != 0));
}

TEST_CASE("stopping closes all streams in any state, without calling the handler") {
  asio::io_context context;
  stream_host client(context);
  stream_host server(context);
  client.streams->open(stream_id{1}, server.address, 20s);
  REQUIRE(run_until(context, [&] { return client.opened.size() == 1; }));
  client.streams->open(stream_id{2}, server.address, 20s);               // connecting
  client.streams->open(stream_id{3}, *endpoint::parse("[::1]:9"), 20s);  // about to fail
  client.send(stream_id{1}, std::string(1'000'000, 'x'));                // writing
  client.stop();
  server.stop();
  CHECK(client.streams->size() == 0);
  context.restart();
  context.run();  // Returns, since nothing is pending.
  CHECK(client.ended.empty());
}

}  // namespace
}  // namespace lifering::net
