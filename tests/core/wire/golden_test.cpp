// The bytes of version 1 are stable. A change that breaks one of these files breaks clusters: it is
// a new version of the protocol, and lib/protocols.md has the rule for that.
#include <algorithm>
#include <cstdint>
#include <fstream>
#include <memory>
#include <numeric>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "support/assertions/catch.hpp"
#include "wire/codec.hpp"
#include "wire/encryption/cipher.hpp"
#include "wire/frame_reader.hpp"
#include "wire/keys.hpp"
#include "wire/raw.hpp"

using lifering::endpoint;
using lifering::member_phase;
using lifering::member_state;
using lifering::weight;
using lifering::wire::codec;
using lifering::wire::decode_error;
using namespace lifering::wire::testing;  // raw_*
namespace swim = lifering::swim;
namespace wire = lifering::wire;

namespace {

constexpr auto cluster = "golden";
using bytes = std::vector<std::uint8_t>;

std::string path_of(const std::string& name) {
  return std::string(LIFERING_GOLDEN_DIR) + "/" + name + ".hex";
}

/// Reads hexadecimal digits; blanks don't matter and a line may be a comment.
bytes read_golden(const std::string& name) {
  std::ifstream file(path_of(name));
  REQUIRE(file);
  bytes out;
  for (std::string line; std::getline(file, line);) {
    if (line.starts_with('#')) continue;
    for (std::size_t i = 0; i + 1 < line.size(); i += 2) {
      out.push_back(static_cast<std::uint8_t>(std::stoul(line.substr(i, 2), nullptr, 16)));
    }
  }
  return out;
}

std::string to_hex(const bytes& from) {
  static constexpr char digits[] = "0123456789abcdef";
  std::string out;
  for (std::size_t i = 0; i < from.size(); ++i) {
    if (i != 0 && i % 32 == 0) out += '\n';
    out += digits[from[i] >> 4];
    out += digits[from[i] & 15];
  }
  return out + '\n';
}

swim::packet from_a() {
  swim::packet result;
  result.from = {"a", 0x1'2345, 7, 0x1111222233334444, 0x5555666677778888, 0x9999aaaabbbbcccc, 3};
  return result;
}

swim::record_ptr record_b() {
  swim::record_fields result;
  result.name = "b";
  result.epoch = 0x2'0001;
  result.incarnation = 300;
  result.address = endpoint::v4({10, 0, 0, 2}, 7946);
  result.weight = *weight::parse("2.5");
  result.phase = member_phase::draining;
  result.zone = "zone-1";
  result.service = "10.0.0.2:80";
  result.metadata = std::string("\x00\xff{}", 4);
  return swim::make_record(result);
}

swim::record_ptr record_c() {
  swim::record_fields result;
  result.name = "c";
  result.epoch = 0xffff'ffff'ffff'ffff;
  result.address = *endpoint::parse("[fe80::1%3]:65535");
  result.weight = *weight::parse("0");
  result.unknown_fields = raw_number(10, 1) + raw_bytes(100, "later");
  return swim::make_record(result);
}

swim::packet with_body(swim::body body) {
  auto result = from_a();
  result.body = std::move(body);
  return result;
}

swim::update update_of(swim::update_kind kind) {
  swim::update result;
  result.kind = kind;
  result.name = "b";
  result.epoch = 0x2'0001;
  result.incarnation = 300;
  return result;
}

swim::packet all_updates() {
  auto result = with_body(swim::ack{1});
  swim::update alive;
  alive.record = record_b();
  alive.incarnation = alive.record->incarnation;
  auto suspect = update_of(swim::update_kind::suspect);
  suspect.accuser = "c";
  suspect.accuser_epoch = 5;
  suspect.port_closed = true;
  auto failed = update_of(swim::update_kind::failed);
  failed.accuser = "c";
  failed.accuser_count = 3;
  result.updates = {alive, suspect, failed, update_of(swim::update_kind::left)};
  result.broadcasts = {{"b", 0x2'0001, 9, "to all"}};
  return result;
}

swim::record_ptr record_d() {
  swim::record_fields result;
  result.name = "d";
  result.epoch = 0x1'0002;
  result.incarnation = 2;
  result.address = endpoint::v4({10, 0, 0, 4}, 7946);
  // Field 16, the hash of large metadata, has been removed. It is relayed like any unknown field.
  result.unknown_fields = "\x81\x01\x20\xbb\x9c\xca\xa5\x3b\x5c\xee";
  return swim::make_record(result);
}

/// A record and a failed update, each recorded with a field that has been removed.
swim::packet flapping() {
  auto result = with_body(swim::ack{1});
  swim::update alive;
  alive.record = record_d();
  alive.incarnation = alive.record->incarnation;
  auto failed = update_of(swim::update_kind::failed);
  failed.accuser = "c";
  failed.accuser_count = 3;
  result.updates = {alive, failed};
  return result;
}

swim::packet with_seniority() {
  auto result = with_body(swim::ack{1, true, 60'000});
  result.from.is_starting = true;
  return result;
}

/// A record with further services, pins, claims and the library's version.
swim::record_ptr record_e() {
  swim::record_fields result;
  result.name = "e";
  result.epoch = 0x1'0003;
  result.address = endpoint::v4({10, 0, 0, 5}, 7946);
  result.broadcasts = 9;
  result.services = {{"db", "e:5432"}, {"http", "e:80"}};
  result.claims = {.pins = {{"big", 258}, {"small", 0}},
                   .segments = {7, 70000},
                   .dedicated = true,
                   .claims_only = true};
  result.version = "0.1.0";
  return swim::make_record(result);
}

const std::vector<std::pair<std::string, swim::packet>>& packets() {
  const swim::view_entries entries{
      {{record_b(), 301, member_state::suspect}, {record_c(), 0, member_state::left}}, true};
  static const std::vector<std::pair<std::string, swim::packet>> all{
      {"v1-empty", from_a()},
      {"v1-ping", with_body(swim::ping{1, "b", 0x2'0001})},
      {"v1-ping-request",
       with_body(swim::ping_request{2, "b", 0x2'0001, endpoint::v4({10, 0, 0, 2}, 7946), 500})},
      {"v1-ack", with_body(swim::ack{0xffff'ffff'ffff'ffff})},
      {"v1-nack", with_body(swim::nack{3})},
      {"v1-sync-request", with_body(swim::sync_request{true, true})},
      {"v1-sync-reply", with_body(swim::sync_reply{9})},
      {"v1-view-rows", with_body(entries)},
      {"v1-refusal",
       with_body(swim::rejection{swim::rejection_reason::name_in_use, "b is a member"})},
      {"v1-refusal-of-a-message",
       with_body(swim::rejection{swim::rejection_reason::not_listening, "it takes no messages"})},
      {"v1-refusal-of-ourselves", with_body(swim::rejection{swim::rejection_reason::ourselves,
                                                            "its address leads to ourselves"})},
      {"v1-user-message", with_body(swim::user_message{4, "hello"})},
      {"v1-view-compare", with_body(swim::view_compare{{1, 0xffff'ffff'ffff'ffff}})},
      {"v1-view-summary", with_body(swim::view_summary{128, {0, 127}, {1, 2}, {3, 4}})},
      {"v1-view-delta",
       with_body(swim::view_delta{{{record_c(), 9, member_state::failed}}, {0x1234, 0}})},
      {"v1-broadcast-pull", with_body(swim::broadcast_pull{"b", 0x2'0001, 300})},
      {"v1-news", all_updates()},
      {"v1-flapping", flapping()},
      {"v1-old-tombstone",
       with_body(swim::view_delta{{{record_d(), 9, member_state::failed, 3600}}, {}})},
      {"v1-query-request", with_body(swim::query_request{300, 0x1234, "load", "now"})},
      {"v1-query-reply", with_body(swim::query_reply{300, false, "0.5"})},
      {"v1-inspect-request", with_body(swim::inspect_request{300, 4})},
      {"v1-inspect-reply", with_body(swim::inspect_reply{300, endpoint::v4({10, 0, 0, 2}, 7946),
                                                         true, "slots", "none"})},
      {"v1-pins-and-claims",
       with_body(swim::view_delta{{{record_e(), 9, member_state::alive}}, {}})},
      {"v1-seniority", with_seniority()},
  };
  return all;
}

swim::packet from_b_alone() {
  swim::packet result;
  result.from.name = "b";
  result.from.epoch = 0x2'0001;
  return result;
}

/// A challenge that also echoes another one, padded to 100 bytes.
bytes challenge() {
  codec packet_codec(cluster);
  bytes result;
  CHECK(packet_codec.encode_within(from_b_alone(), {0x0102'0304'0506'0708, 0xfffe'fdfc'fbfa'f9f8},
                                   100, result));
  return result;
}

/// A ping as it was encrypted with the key of 32 times 0x2a and the nonce 0, 1, 2, ...
bytes encrypted_ping() {
  const auto body = raw_bytes(1, raw_bytes(1, "a") + raw_number(2, 5) + raw_fixed64(8, 77)) +
                    raw_bytes(4, raw_number(1, 1) + raw_bytes(2, "b"));
  wire::encryption_nonce nonce;
  std::iota(nonce.begin(), nonce.end(), std::uint8_t{0});
  bytes result;
  wire::append_header(cluster, true, body.size() + wire::encryption_size, result);
  const std::size_t header_size = result.size();
  result.resize(header_size + body.size() + wire::encryption_size);
  const auto payload = std::span(result).subspan(header_size);
  std::copy(body.begin(), body.end(), payload.begin() + wire::nonce_size);
  wire::encrypt_payload(*test_key(0x2a), nonce, wire::bytes_view(result).first(header_size),
                        payload);
  return result;
}

std::shared_ptr<const lifering::keyring> one_key() {
  return wire::testing::test_keyring(lifering::encryption_mode::require, {0x2a});
}

/// An encrypted stream with every packet of the list, as frames one after the other.
bytes encrypted_stream() {
  codec packet_codec(cluster, one_key());
  bytes result;
  for (const auto& [name, packet] : packets())
    packet_codec.encode_frame(packet, result, {0x1111, 0x2223});
  return result;
}

/// A packet of the next version, as the compatibility rule allows: it has unknown fields in every
/// message, and declares that version 1 can read it.
bytes from_a_newer_node() {
  const auto later = raw_number(14, 5) + raw_bytes(99, "later");
  const auto address = raw_bytes(4, raw_bytes(1, std::string("\x0a\x00\x00\x02", 4)));
  const auto record = raw_bytes(1, "b") + address + raw_number(5, 1000) + later;
  const auto body = raw_bytes(1, raw_bytes(1, "a") + later) +
                    raw_bytes(2, raw_bytes(2, record) + raw_bytes(99, "later")) +
                    raw_bytes(4, raw_number(1, 1) + raw_bytes(2, "b") + later) +
                    raw_bytes(120, "a new part of packets");
  auto result = in_envelope(cluster, body);
  result[2] = wire::protocol_version + 1;
  return result;
}

}  // namespace

TEST_CASE("the golden bytes decode to the expected packets", "[wire][golden]") {
  codec packet_codec(cluster);
  swim::packet received;
  for (const auto& [name, packet] : packets()) {
    INFO(name);
    REQUIRE(packet_codec.decode(read_golden(name), received) == decode_error::none);
    CHECK((received == packet));
  }
}

TEST_CASE("packets encode to the golden bytes", "[wire][golden]") {
  codec packet_codec(cluster);
  for (const auto& [name, packet] : packets()) {
    INFO(name);
    bytes out;
    packet_codec.encode(packet, out);
    CHECK(to_hex(out) == to_hex(read_golden(name)));
  }
}

TEST_CASE("the golden encrypted packet decrypts, and encrypts to the same bytes",
          "[wire][golden][encryption]") {
  const auto recorded = read_golden("v1-sealed-ping");
  CHECK(to_hex(encrypted_ping()) == to_hex(recorded));
  codec packet_codec(cluster, one_key());
  swim::packet received;
  REQUIRE(packet_codec.decode(recorded, received) == decode_error::none);
  CHECK(received.from.epoch == 5);
  CHECK(std::get<swim::ping>(received.body).target == "b");
  CHECK(packet_codec.decode(recorded, received) == decode_error::repeated);
}

TEST_CASE("every kind of packet has a golden file", "[wire][golden]") {
  std::set<std::size_t> kinds;
  for (const auto& [name, packet] : packets())
    kinds.insert(packet.body.index());
  CHECK(kinds.size() == std::variant_size_v<swim::body>);
}

TEST_CASE("the golden encrypted stream decodes frame by frame", "[wire][golden][encryption]") {
  const auto recorded = read_golden("v1-sealed-stream");
  wire::frame_reader frames;
  frames.feed(recorded);
  codec packet_codec(cluster, one_key());
  swim::packet received;
  for (const auto& [name, packet] : packets()) {
    INFO(name);
    REQUIRE(packet_codec.decode_frame(frames.next(), received) == decode_error::none);
    CHECK((received == packet));
    CHECK(packet_codec.last_receipt().handshake.echo == 0x2223);
  }
  CHECK(frames.buffered() == 0);
}

TEST_CASE("the golden challenge decodes, and encodes to the same bytes", "[wire][golden]") {
  const auto recorded = read_golden("v1-challenge");
  CHECK(to_hex(challenge()) == to_hex(recorded));
  codec packet_codec(cluster);
  swim::packet received;
  REQUIRE(packet_codec.decode(recorded, received) == decode_error::none);
  CHECK((received == from_b_alone()));
  CHECK(packet_codec.last_receipt().handshake.challenge == 0x0102'0304'0506'0708);
  CHECK(packet_codec.last_receipt().handshake.echo == 0xfffe'fdfc'fbfa'f9f8);
}

TEST_CASE("a packet of a newer version decodes, and a relay preserves its unknown record fields",
          "[wire]") {
  codec packet_codec(cluster);
  swim::packet received;
  const auto newer = from_a_newer_node();
  CHECK(to_hex(newer) == to_hex(read_golden("v2-newer-node")));
  REQUIRE(packet_codec.decode(newer, received) == decode_error::none);
  CHECK(std::get<swim::ping>(received.body).target == "b");
  REQUIRE(received.updates.size() == 1);
  const auto first = received.updates[0].record;
  CHECK(first->name() == "b");
  CHECK(first->unknown_fields() == raw_number(14, 5) + raw_bytes(99, "later"));

  bytes relayed;
  packet_codec.encode(received, relayed);
  REQUIRE(packet_codec.decode(relayed, received) == decode_error::none);
  CHECK((*received.updates[0].record == *first));
}

// Writes the files that aren't there yet; run by name after adding a packet to the list.
TEST_CASE("write the golden files that are missing", "[.record]") {
  codec packet_codec(cluster);
  const auto record = [](const std::string& name, const bytes& content) {
    if (std::ifstream(path_of(name))) return;
    std::ofstream(path_of(name)) << "# cluster id \"" << cluster << "\"\n" << to_hex(content);
  };
  for (const auto& [name, packet] : packets()) {
    bytes out;
    packet_codec.encode(packet, out);
    record(name, out);
  }
  record("v1-challenge", challenge());
  record("v1-sealed-ping", encrypted_ping());
  record("v1-sealed-stream", encrypted_stream());
  record("v2-newer-node", from_a_newer_node());
}
