// What a host without the key can do to a member that requires encryption.
#include <asio/ip/tcp.hpp>
#include <asio/write.hpp>
#include <string>
#include <vector>

#include "net/encrypted_group.hpp"
#include "support/catch.hpp"

namespace lifering::net {
namespace {

using test::run_until;

/// Sends the bytes, then a header that announces a frame of `size` bytes, and leaves that frame
/// unfinished. Returns whether the member closed the stream for that.
bool refuses_frame(test::encrypted_group& all, std::vector<std::uint8_t> bytes, std::size_t size,
                   bool is_encrypted) {
  auto& member = all.members[0]->driver();
  const std::uint64_t refused_before = member.count().dropped_over_limit;
  const std::uint64_t received_before = member.count().bytes_received;
  wire::append_header("test", is_encrypted, size - wire::envelope_prefix_size - 4, bytes);
  asio::ip::tcp::socket socket(all.context);
  socket.connect(to_asio<asio::ip::tcp>(member.local_address(), false));
  asio::write(socket, asio::buffer(bytes));
  REQUIRE(run_until(all.context, [&] {
    return member.count().bytes_received == received_before + bytes.size();
  }));
  const bool is_refused = member.count().dropped_over_limit > refused_before;
  CHECK(member.gauges().streams_open == (is_refused ? 0 : 1));
  socket.close();
  REQUIRE(run_until(all.context, [&] { return member.gauges().streams_open == 0; }));
  return is_refused;
}

TEST_CASE("Before it has proved the key, a peer can't begin a large frame", "[encryption]") {
  test::encrypted_group all;
  all.add(encryption_mode::require);
  std::vector<std::uint8_t> recorded;
  if (GENERATE(false, true)) {  // The first frame of a real member's stream can be replayed.
    swim::packet first;
    first.from.name = "recorded";
    wire::codec("test", all.rings[0])
        .encode_frame(first, recorded, wire::stream_handshake(true).begin());
  }
  const bool is_encrypted = GENERATE(false, true);
  CAPTURE(recorded.size(), is_encrypted);
  CHECK_FALSE(refuses_frame(all, recorded, wire::handshake_frame_max, is_encrypted));
  CHECK(refuses_frame(all, recorded, wire::handshake_frame_max + 1, is_encrypted));
  CHECK(refuses_frame(all, recorded, wire::packet_max, is_encrypted));
  all.rings[0]->set_mode(encryption_mode::accept);
  CHECK_FALSE(refuses_frame(all, recorded, wire::packet_max, is_encrypted));
}

TEST_CASE("The longest names join, and the largest message is a stream's first", "[encryption]") {
  asio::io_context context;
  const auto options_of = [](char letter) {
    auto options = test::quick_options(std::string(swim::name_max, letter), "127.0.0.1:0");
    options.cluster = std::string(swim::cluster_id_max, 'c');
    options.keys = test::ring_of(encryption_mode::require, {1});
    return options;
  };
  test::peer one(context, options_of('a'));
  test::peer other(context, options_of('b'));
  for (auto* each : {&one, &other}) {
    REQUIRE_FALSE(each->driver().open());
    each->driver().start();
  }
  other.join({one.address()});
  REQUIRE(run_until(context, [&] { return one.present() == 2 && other.present() == 2; }));
  const auto* sent =
      other.completion(other.send(one.name(), std::string(swim::user_payload_max, 'x'), true));
  REQUIRE(sent);
  CHECK_FALSE(sent->error);
  for (auto* each : {&one, &other}) {
    CHECK(each->driver().count().dropped_over_limit == 0);
    CHECK(each->driver().protocol().stats().dropped_unexpected_frame == 0);
  }
}

}  // namespace
}  // namespace lifering::net
