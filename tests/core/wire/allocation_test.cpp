// The heap allocations of encoding and decoding. This is a separate program, since it counts every
// operator new.
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/check.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/allocations.hpp"
#include "wire/codec.hpp"
#include "wire/raw.hpp"

using lifering::wire::codec;
using lifering::wire::decode_error;
using lifering_test::allocated_bytes;
using lifering_test::allocations;
using namespace lifering::wire::testing;  // raw_*
namespace swim = lifering::swim;

namespace {

/// A ping, the usual packet of an idle cluster.
std::vector<swim::packet> idle_cluster_packets(const std::string& name) {
  std::vector<swim::packet> packets(4);
  for (auto& packet : packets)
    packet.from = {name, 70'000, 3, 1, 2, 3, 5};
  packets[0].body = swim::ping{17, name, 65'536};
  packets[1].body = swim::ack{17};
  packets[2].body =
      swim::ping_request{18, name, 65'536, *lifering::endpoint::parse("[2001:db8::1]:5"), 9};
  packets[3].body = swim::nack{18};
  return packets;
}

swim::update failure(const std::string& name) {
  swim::update result;
  result.kind = swim::update_kind::failed;
  result.name = result.accuser = name;
  return result;
}

}  // namespace

TEST_CASE("encoding and decoding a typical packet does not allocate, regardless of name length",
          "[wire]") {
  const auto name = std::string(GENERATE(5U, 15U, 16U, 60U, 255U), 'n');
  const bool with_updates = GENERATE(false, true);
  if (with_updates && name.size() > 60) return;  // Too large for a typical datagram.
  auto packets = idle_cluster_packets(name);
  for (auto& packet : packets) {
    if (with_updates) packet.updates.assign(3, failure(name));
  }
  codec packet_codec("cluster");
  std::vector<std::uint8_t> out;
  swim::packet received;
  const auto exchange_all = [&] {
    for (const auto& packet : packets) {
      out.clear();
      packet_codec.encode(packet, out);
      LIFERING_CHECK(packet_codec.decode(out, received) == decode_error::none);
    }
  };
  exchange_all();  // Warm up, so that buffers and strings reach their size.
  exchange_all();
  allocations = 0;
  for (int i = 0; i < 1'000; ++i)
    exchange_all();
  const std::size_t counted = allocations;
  CHECK(counted == 0);
}

TEST_CASE("encoding and decoding a datagram that is full of short updates does not allocate",
          "[wire]") {
  auto packet = idle_cluster_packets("cache-1").front();
  while (swim::size_bound(packet) + swim::size_bound(failure("cache-12")) <= 1'350)
    packet.updates.push_back(failure("cache-12"));
  REQUIRE(packet.updates.size() > 30);
  codec packet_codec("cluster");
  std::vector<std::uint8_t> out;
  swim::packet received;
  for (int i = 0; i < 1'000; ++i) {
    if (i == 2) allocations = 0;
    out.clear();
    packet_codec.encode(packet, out);
    LIFERING_CHECK(packet_codec.decode(out, received) == decode_error::none);
  }
  const std::size_t counted = allocations;
  CHECK(counted == 0);
}

TEST_CASE("decoding allocates memory in proportion to the packet size", "[wire]") {
  // Empty items are the worst: two bytes of a packet make a whole object.
  const auto field = GENERATE(2U, 3U);  // updates, broadcasts
  const std::string sender = raw_bytes(1, raw_bytes(1, "sender"));
  for (const std::size_t count : {10U, 1'000U, 30'000U, 400'000U}) {
    std::string body = sender;
    for (std::size_t i = 0; i < count; ++i)
      body += raw_bytes(field, "");
    const auto packet = in_envelope("c", body);
    codec packet_codec("c");
    swim::packet received;
    allocated_bytes = 0;
    CHECK(packet_codec.decode(packet, received) != decode_error::none);
    const std::size_t counted = allocated_bytes;
    INFO(packet.size() << " bytes of packet, " << counted << " allocated");
    CHECK(counted <= 160 * packet.size());
  }
}

TEST_CASE("a length field that exceeds the packet size causes no large allocation", "[wire]") {
  codec packet_codec("c");
  swim::packet received;
  auto packet = in_envelope("c", raw_bytes(1, raw_bytes(1, "sender")));
  packet[7] = 0x0f;  // The envelope: nearly a megabyte.
  allocations = 0;
  auto error = packet_codec.decode(packet, received);
  std::size_t counted = allocations;
  CHECK(error == decode_error::truncated);
  CHECK(counted == 0);

  // Protobuf's own lengths: a name of 256 MiB.
  packet = in_envelope("c", raw_varint(1 << 3 | 2) + "\x08" + "\x0a\xff\xff\xff\x7f" + "abc");
  allocated_bytes = 0;
  error = packet_codec.decode(packet, received);
  counted = allocated_bytes;
  CHECK(error == decode_error::malformed_body);
  CHECK(counted < 1'000);
}

TEST_CASE("the memory for decoding a large packet is released afterwards", "[wire]") {
  codec packet_codec("c");
  swim::packet large;
  large.from.name = "sender";
  large.updates.assign(1'000, failure("somebody"));
  swim::packet received;
  std::vector<std::uint8_t> out;
  // If buffers were kept, each exchange would use them again and allocate less than the first.
  packet_codec.encode(large, out);
  std::size_t counted[3] = {};
  for (auto& count : counted) {
    allocations = 0;
    LIFERING_CHECK(packet_codec.decode(out, received) == decode_error::none);
    count = allocations;
  }
  CHECK(counted[1] > 0);
  CHECK(counted[1] == counted[2]);
}
