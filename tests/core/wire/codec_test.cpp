// Packets to bytes and back: nothing is lost, nothing else is accepted, no size is exceeded.
#include "wire/codec.hpp"

#include <cstdint>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "support/assertions/catch.hpp"
#include "wire/random_packet.hpp"

using lifering::base::rng;
using lifering::wire::bytes_view;
using lifering::wire::codec;
using lifering::wire::decode_error;
using lifering::wire::testing::as_received;
using lifering::wire::testing::extent;
using lifering::wire::testing::random_packet;
namespace swim = lifering::swim;
namespace wire = lifering::wire;

namespace {

std::vector<std::uint8_t> encoded(codec& packet_codec, const swim::packet& packet) {
  std::vector<std::uint8_t> out;
  packet_codec.encode(packet, out);
  return out;
}

swim::packet ping_from(std::string name) {
  swim::packet result;
  result.from = {std::move(name), 70'000, 3, 1, 2, 3, 5};
  result.body = swim::ping{17, "target", 65'536};
  return result;
}

}  // namespace

TEST_CASE("a packet survives a round trip, and its encoding never exceeds its size bound",
          "[wire]") {
  const auto size = GENERATE(extent::small, extent::hostile);
  const int packets = size == extent::small ? 20'000 : 400;
  codec sender("cluster");
  codec receiver("cluster");
  swim::packet received;  // Reused, to expose leftovers from the previous packet.
  rng random(2024);
  for (int i = 0; i < packets; ++i) {
    const auto sent = random_packet(random, size);
    const auto bytes = encoded(sender, sent);
    INFO("packet " << i << ", " << bytes.size() << " bytes");
    REQUIRE(bytes.size() <= sender.overhead() + swim::size_bound(sent));
    REQUIRE(receiver.decode(bytes, received) == decode_error::none);
    REQUIRE((received == as_received(sent)));
  }
}

TEST_CASE("the size bounds of updates and broadcasts are exact", "[wire]") {
  codec packet_codec("c");
  rng random(7);
  for (int i = 0; i < 3'000; ++i) {
    auto sent = random_packet(random, i % 10 == 0 ? extent::hostile : extent::small);
    auto bare = sent;
    bare.updates.clear();
    bare.broadcasts.clear();
    std::size_t bound = 0;
    for (const auto& item : sent.updates)
      bound += swim::size_bound(item);
    for (const auto& item : sent.broadcasts)
      bound += swim::size_bound(item);
    REQUIRE(encoded(packet_codec, sent).size() - encoded(packet_codec, bare).size() == bound);
  }
}

TEST_CASE("a truncated packet is rejected, at any length", "[wire]") {
  codec packet_codec("cluster");
  swim::packet received;
  rng random(1);
  for (int i = 0; i < 50; ++i) {
    const auto bytes = encoded(packet_codec, random_packet(random, extent::small));
    for (std::size_t size = 0; size < bytes.size(); ++size) {
      REQUIRE(packet_codec.decode(bytes_view(bytes).first(size), received) ==
              decode_error::truncated);
    }
  }
}

TEST_CASE("a packet with a trailing byte is rejected", "[wire]") {
  codec packet_codec("cluster");
  swim::packet received;
  rng random(2);
  for (int i = 0; i < 20; ++i) {
    auto bytes = encoded(packet_codec, random_packet(random, extent::small));
    bytes.push_back(0);
    for (int last = 0; last < 256; ++last) {
      bytes.back() = static_cast<std::uint8_t>(last);
      REQUIRE(packet_codec.decode(bytes, received) == decode_error::trailing_bytes);
    }
  }
}

TEST_CASE(
    "a packet with a flipped bit is rejected or still valid, and header corruption is detected",
    "[wire]") {
  codec packet_codec("cluster");
  swim::packet received;
  swim::packet again;
  rng random(3);
  const std::size_t header = packet_codec.overhead();
  for (int i = 0; i < 100; ++i) {
    auto bytes = encoded(packet_codec, random_packet(random, extent::small));
    for (std::size_t bit = 0; bit < bytes.size() * 8; ++bit) {
      const auto mask = static_cast<std::uint8_t>(1U << (bit % 8));
      bytes[bit / 8] ^= mask;
      const auto error = packet_codec.decode(bytes, received);
      // A higher version alone isn't an error: the packet is still declared readable by older
      // versions.
      if (bit / 8 < header && bit / 8 != 2) REQUIRE(error != decode_error::none);
      if (error == decode_error::none) {
        // An accepted packet survives another round trip unchanged.
        REQUIRE(packet_codec.decode(encoded(packet_codec, received), again) == decode_error::none);
        REQUIRE((again == received));
      }
      bytes[bit / 8] ^= mask;
    }
  }
}

TEST_CASE("decoding distinguishes another protocol, another cluster and another version",
          "[wire]") {
  codec ours("cluster");
  codec theirs("clusteR");
  swim::packet received;
  auto bytes = encoded(ours, ping_from("a"));

  CHECK(theirs.decode(bytes, received) == decode_error::wrong_cluster);
  CHECK(theirs.explain(decode_error::wrong_cluster, bytes) ==
        R"(cluster id mismatch: the peer belongs to "cluster"; this member belongs to "clusteR")");
  bytes[3] = wire::protocol_version + 1;  // Needs a newer reader.
  bytes[2] = wire::protocol_version + 1;
  CHECK(ours.decode(bytes, received) == decode_error::wrong_version);
  CHECK(ours.explain(decode_error::wrong_version, bytes) ==
        "incompatible protocol version: the peer uses version 2 (minimum supported: 2), but this "
        "member uses version 1 (minimum supported: 1)");
  bytes[2] = bytes[3] = wire::oldest_version - 1;
  CHECK(ours.decode(bytes, received) == decode_error::wrong_version);
  bytes[0] = 'x';
  CHECK(ours.decode(bytes, received) == decode_error::not_ours);
  CHECK(ours.explain(decode_error::not_ours, bytes).empty());
  CHECK(ours.decode({}, received) == decode_error::truncated);
}

TEST_CASE("cluster ids of 1 and 64 bytes work, and overhead() includes their length", "[wire]") {
  const auto id = std::string(GENERATE(1U, 64U), 'i');
  codec packet_codec(id);
  swim::packet received;
  const auto bytes = encoded(packet_codec, ping_from("a"));
  CHECK(packet_codec.overhead() == 10 + id.size());
  CHECK(packet_codec.decode(bytes, received) == decode_error::none);
  CHECK((received == ping_from("a")));
}

TEST_CASE("encoding appends to the output buffer", "[wire]") {
  codec packet_codec("c");
  std::vector<std::uint8_t> out{1, 2, 3};
  packet_codec.encode(ping_from("a"), out);
  CHECK(std::vector<std::uint8_t>(out.begin(), out.begin() + 3) ==
        std::vector<std::uint8_t>{1, 2, 3});
  swim::packet received;
  CHECK(packet_codec.decode(bytes_view(out).subspan(3), received) == decode_error::none);
}
