// The limits on the fields of a well-formed body. A packet that exceeds one is rejected.
#include <string>

#include "support/assertions/catch.hpp"
#include "wire/codec.hpp"
#include "wire/raw.hpp"

using lifering::wire::codec;
using lifering::wire::decode_error;
namespace swim = lifering::swim;
namespace wire = lifering::wire;
using namespace lifering::wire::testing;  // raw_*

namespace {

// Field numbers of lifering.proto.
constexpr unsigned sender_field = 1;
constexpr unsigned updates_field = 2;
constexpr unsigned broadcasts_field = 3;
constexpr unsigned ping_field = 4;
constexpr unsigned ping_request_field = 5;
constexpr unsigned ack_field = 6;
constexpr unsigned view_rows_field = 10;
constexpr unsigned refusal_field = 11;
constexpr unsigned user_message_field = 12;
constexpr unsigned view_compare_field = 13;
constexpr unsigned view_summary_field = 14;
constexpr unsigned view_delta_field = 15;

const std::string sender = raw_bytes(sender_field, raw_bytes(1, "sender"));

decode_error outcome(const std::string& body) {
  codec packet_codec("c");
  swim::packet received;
  return packet_codec.decode(in_envelope("c", body), received);
}

decode_error outcome_beside_sender(unsigned field, const std::string& content) {
  return outcome(sender + raw_bytes(field, content));
}

/// A record of name, address and whatever else.
std::string record(const std::string& rest = {}, const std::string& name = "n",
                   const std::string& address = std::string(4, '\1')) {
  return raw_bytes(1, name) + raw_bytes(4, raw_bytes(1, address)) + rest;
}

decode_error outcome_of_record(const std::string& record) {
  const auto as_update = outcome_beside_sender(updates_field, raw_bytes(2, record));
  const auto as_entry = outcome_beside_sender(view_rows_field, raw_bytes(1, raw_bytes(1, record)));
  CHECK(as_update == as_entry);
  return as_update;
}

std::string of_size(std::size_t size) {
  return std::string(size, 'x');
}

}  // namespace

TEST_CASE("a packet is rejected if its sender name is missing or too long", "[wire]") {
  CHECK(outcome(sender) == decode_error::none);
  CHECK(outcome("") == decode_error::bad_field);
  CHECK(outcome(raw_bytes(sender_field, raw_number(2, 5))) == decode_error::bad_field);
  CHECK(outcome(raw_bytes(sender_field, raw_bytes(1, of_size(255)))) == decode_error::none);
  CHECK(outcome(raw_bytes(sender_field, raw_bytes(1, of_size(256)))) == decode_error::over_limit);
}

TEST_CASE("a packet with more than one body is rejected", "[wire]") {
  const auto ping = raw_bytes(ping_field, raw_number(1, 1));
  const auto ack = raw_bytes(ack_field, raw_number(1, 1));
  CHECK(outcome(sender + ping) == decode_error::none);
  CHECK(outcome(sender + ping + ack) == decode_error::bad_field);
}

TEST_CASE("a body that is not valid Protobuf is rejected", "[wire]") {
  CHECK(outcome(sender + "\x0f") == decode_error::malformed_body);
  CHECK(outcome(sender + "\x12\x7f" + "short") == decode_error::malformed_body);
}

TEST_CASE("a record is rejected if a text field exceeds its size limit", "[wire]") {
  CHECK(outcome_of_record(record()) == decode_error::none);
  CHECK(outcome_of_record(record("", "")) == decode_error::bad_field);
  CHECK(outcome_of_record(record("", of_size(255))) == decode_error::none);
  CHECK(outcome_of_record(record("", of_size(256))) == decode_error::over_limit);
  CHECK(outcome_of_record(record(raw_bytes(7, of_size(64)))) == decode_error::none);
  CHECK(outcome_of_record(record(raw_bytes(7, of_size(65)))) == decode_error::over_limit);
  CHECK(outcome_of_record(record(raw_bytes(8, of_size(255)))) == decode_error::none);
  CHECK(outcome_of_record(record(raw_bytes(8, of_size(256)))) == decode_error::over_limit);
  CHECK(outcome_of_record(record(raw_bytes(9, of_size(512)))) == decode_error::none);
  CHECK(outcome_of_record(record(raw_bytes(9, of_size(513)))) == decode_error::over_limit);
}

TEST_CASE("named services must be complete pairs, sorted by name, and within the total size limit",
          "[wire]") {
  const auto outcome_of_services = [](std::initializer_list<std::string> fields,
                                      std::size_t cut = 0) {
    std::string text;
    for (const auto& field : fields)
      text += static_cast<char>(field.size()) + field;
    return outcome_of_record(record(raw_bytes(17, text.substr(0, text.size() - cut))));
  };
  CHECK(outcome_of_services({"a", "", "b", "host:1"}) == decode_error::none);
  CHECK(outcome_of_services({"a", "host:1"}, 1) == decode_error::bad_field);
  CHECK(outcome_of_services({"a"}) == decode_error::bad_field);
  CHECK(outcome_of_services({"", "host:1"}) == decode_error::bad_field);
  CHECK(outcome_of_services({"b", "", "a", ""}) == decode_error::bad_field);
  CHECK(outcome_of_services({"a", "", "a", ""}) == decode_error::bad_field);
  const std::string longest = of_size(255);
  CHECK(outcome_of_services({"a", longest, "b", longest, "c", of_size(231)}) == decode_error::none);
  CHECK(outcome_of_services({"a", longest, "b", longest, "c", of_size(232)}) ==
        decode_error::over_limit);
}

TEST_CASE("a record is rejected if its unknown fields exceed the total size limit", "[wire]") {
  CHECK(outcome_of_record(record(raw_bytes(100, of_size(1020)))) == decode_error::none);
  CHECK(outcome_of_record(record(raw_bytes(100, of_size(1021)))) == decode_error::over_limit);
  std::string many;
  for (int i = 0; i < 342; ++i)
    many += raw_number(100, 1);
  CHECK(outcome_of_record(record(many)) == decode_error::over_limit);
}

TEST_CASE("a record is rejected if its unknown fields are nested too deeply to be relayed",
          "[wire]") {
  const auto nested_groups = [](int depth) {
    std::string groups;
    for (int i = 0; i < depth; ++i)
      groups = raw_varint(100 << 3 | 3) + groups + raw_varint(100 << 3 | 4);
    return groups;
  };
  CHECK(outcome_of_record(record(nested_groups(8))) == decode_error::none);
  CHECK(outcome_of_record(record(nested_groups(9))) == decode_error::over_limit);
  CHECK(outcome_of_record(record(nested_groups(90))) == decode_error::over_limit);
  CHECK(outcome_of_record(record(nested_groups(200))) == decode_error::malformed_body);
}

TEST_CASE("a weight is rejected unless it is 0 or between 0.01 and 1000000", "[wire]") {
  const auto outcome_of_weight = [](std::uint64_t thousandths) {
    return outcome_of_record(record(raw_number(5, thousandths)));
  };
  CHECK(outcome_of_weight(0) == decode_error::none);
  CHECK(outcome_of_weight(1) == decode_error::bad_field);
  CHECK(outcome_of_weight(9) == decode_error::bad_field);
  CHECK(outcome_of_weight(10) == decode_error::none);
  CHECK(outcome_of_weight(1'000'000'000) == decode_error::none);
  CHECK(outcome_of_weight(1'000'000'001) == decode_error::bad_field);
  CHECK(outcome_of_weight(0xffffffff) == decode_error::bad_field);
}

TEST_CASE("an unknown enum value is rejected", "[wire]") {
  CHECK(outcome_of_record(record(raw_number(6, 2))) == decode_error::none);
  CHECK(outcome_of_record(record(raw_number(6, 3))) == decode_error::bad_field);
  CHECK(outcome_of_record(record(raw_number(6, 0xffffffff))) == decode_error::bad_field);
  const auto entry = [](std::uint64_t state) {
    return outcome_beside_sender(view_rows_field,
                                 raw_bytes(1, raw_bytes(1, record()) + raw_number(3, state)));
  };
  CHECK(entry(3) == decode_error::none);
  CHECK(entry(4) == decode_error::bad_field);
  const auto update = [](std::uint64_t kind) {
    return outcome_beside_sender(updates_field, raw_number(1, kind) + raw_bytes(3, "n"));
  };
  CHECK(update(3) == decode_error::none);
  CHECK(update(4) == decode_error::bad_field);
  CHECK(update(UINT64_MAX) == decode_error::bad_field);
  CHECK(outcome_beside_sender(refusal_field, raw_number(1, 9)) == decode_error::none);
  CHECK(outcome_beside_sender(refusal_field, raw_number(1, 10)) == decode_error::bad_field);
}

TEST_CASE("an address is rejected unless it has 4 or 16 bytes and a 16-bit port", "[wire]") {
  const auto outcome_of_address = [](const std::string& address) {
    const auto in_record = outcome_of_record(raw_bytes(1, "n") + raw_bytes(4, address));
    CHECK(outcome_beside_sender(ping_request_field, raw_bytes(4, address)) == in_record);
    return in_record;
  };
  for (std::size_t size = 0; size < 20; ++size) {
    const bool is_good = size == 4 || size == 16;
    CHECK(outcome_of_address(raw_bytes(1, of_size(size))) ==
          (is_good ? decode_error::none : decode_error::bad_field));
  }
  CHECK(outcome_of_address("") == decode_error::bad_field);
  CHECK(outcome_of_address(raw_bytes(1, of_size(4)) + raw_number(2, 65'535)) == decode_error::none);
  CHECK(outcome_of_address(raw_bytes(1, of_size(4)) + raw_number(2, 65'536)) ==
        decode_error::bad_field);
  CHECK(outcome_of_address(raw_bytes(1, of_size(4)) + raw_number(3, 1)) == decode_error::bad_field);
  CHECK(outcome_of_address(raw_bytes(1, of_size(16)) + raw_number(3, 1)) == decode_error::none);
}

TEST_CASE("an IPv4-mapped address decodes as an IPv4 address", "[wire]") {
  codec packet_codec("c");
  swim::packet received;
  const auto mapped = std::string(10, '\0') + "\xff\xff" + "\x0a\x01\x02\x03";
  const auto body = sender + raw_bytes(ping_request_field, raw_bytes(4, raw_bytes(1, mapped)));
  REQUIRE(packet_codec.decode(in_envelope("c", body), received) == decode_error::none);
  CHECK(std::get<swim::ping_request>(received.body).target_address ==
        lifering::endpoint::v4({10, 1, 2, 3}, 0));
}

TEST_CASE("an alive update must carry a record, and any other update must carry a name", "[wire]") {
  const auto outcome_of_update = [](const std::string& content) {
    return outcome_beside_sender(updates_field, content);
  };
  const auto suspect = raw_number(1, 1);
  CHECK(outcome_of_update("") == decode_error::bad_field);
  CHECK(outcome_of_update(raw_bytes(3, "alive, but by name")) == decode_error::bad_field);
  CHECK(outcome_of_update(raw_bytes(2, record()) + raw_bytes(3, "n")) == decode_error::bad_field);
  CHECK(outcome_of_update(suspect) == decode_error::bad_field);
  CHECK(outcome_of_update(suspect + raw_bytes(2, record())) == decode_error::bad_field);
  CHECK(outcome_of_update(suspect + raw_bytes(3, "n")) == decode_error::none);
  CHECK(outcome_of_update(suspect + raw_bytes(3, of_size(256))) == decode_error::over_limit);
  CHECK(outcome_of_update(suspect + raw_bytes(3, "n") + raw_bytes(6, of_size(256))) ==
        decode_error::over_limit);
}

TEST_CASE("an oversized ping target, rejection detail or payload is rejected", "[wire]") {
  CHECK(outcome_beside_sender(ping_field, raw_bytes(2, of_size(256))) == decode_error::over_limit);
  CHECK(outcome_beside_sender(ping_request_field, raw_bytes(2, of_size(256)) +
                                                      raw_bytes(4, raw_bytes(1, of_size(4)))) ==
        decode_error::over_limit);
  CHECK(outcome_beside_sender(refusal_field, raw_bytes(2, of_size(256))) ==
        decode_error::over_limit);
  const auto largest = swim::max_user_payload;
  CHECK(outcome_beside_sender(user_message_field, raw_bytes(2, of_size(largest))) ==
        decode_error::none);
  CHECK(outcome_beside_sender(user_message_field, raw_bytes(2, of_size(largest + 1))) ==
        decode_error::over_limit);
  CHECK(outcome_beside_sender(broadcasts_field,
                              raw_bytes(1, "n") + raw_bytes(4, of_size(largest + 1))) ==
        decode_error::over_limit);
  CHECK(outcome_beside_sender(broadcasts_field, raw_bytes(4, "nobody's")) ==
        decode_error::bad_field);
}

TEST_CASE("a packet with more than max_items items is rejected", "[wire]") {
  const auto update = raw_bytes(updates_field, raw_number(1, 1) + raw_bytes(3, "n"));
  const auto broadcast = raw_bytes(broadcasts_field, raw_bytes(1, "n"));
  const auto entry = raw_bytes(1, raw_bytes(1, record()));
  std::string body = sender + broadcast;
  for (std::size_t i = 2; i < wire::max_items; ++i)
    body += update;
  CHECK(outcome(body + update) == decode_error::none);
  CHECK(outcome(body + raw_bytes(view_rows_field, entry)) == decode_error::none);
  CHECK(outcome(body + update + broadcast) == decode_error::over_limit);
  CHECK(outcome(body + raw_bytes(view_rows_field, entry + entry)) == decode_error::over_limit);
}

TEST_CASE(
    "a member list comparison or summary is rejected unless its bucket count is a power of two "
    "within the limit",
    "[wire]") {
  const auto expected = [](std::size_t count, std::size_t max) {
    const bool is_good = count != 0 && (count & (count - 1)) == 0 && count <= max;
    return is_good ? decode_error::none : decode_error::bad_field;
  };
  for (std::size_t count = 0; count < 300; ++count) {
    const auto buckets = raw_bytes(1, std::string(8 * count, '\5'));
    CHECK(outcome_beside_sender(view_compare_field, buckets) == expected(count, 128));
    for (const std::size_t more : {count, 256 * count})
      CHECK(outcome_beside_sender(view_summary_field, raw_number(1, more)) ==
            expected(more, 32768));
  }
}

TEST_CASE(
    "a member list summary is rejected if it has invalid buckets, a missing digest or too many "
    "names",
    "[wire]") {
  const auto outcome_of_summary = [](const std::string& buckets, std::size_t names,
                                     std::size_t digests) {
    return outcome_beside_sender(view_summary_field, raw_number(1, 4) + raw_bytes(2, buckets) +
                                                         raw_bytes(3, of_size(8 * names)) +
                                                         raw_bytes(4, of_size(8 * digests)));
  };
  CHECK(outcome_of_summary("\x01\x02\x03", 2, 2) == decode_error::none);
  CHECK(outcome_of_summary("\x04", 2, 2) == decode_error::bad_field);
  CHECK(outcome_of_summary("\x01\x01\x01\x01\x01", 2, 2) == decode_error::over_limit);
  CHECK(outcome_of_summary("", 2, 1) == decode_error::bad_field);
  CHECK(outcome_of_summary("", 8'192, 8'192) == decode_error::none);
  CHECK(outcome_of_summary("", 8'193, 8'193) == decode_error::over_limit);
}

TEST_CASE("a member list delta is rejected if it requests or contains too many entries", "[wire]") {
  const auto entry = raw_bytes(1, raw_bytes(1, record()));
  CHECK(outcome_beside_sender(view_delta_field, entry + raw_bytes(2, of_size(8 * 8'192))) ==
        decode_error::none);
  CHECK(outcome_beside_sender(view_delta_field, raw_bytes(2, of_size(8 * 8'193))) ==
        decode_error::over_limit);
  std::string many;
  for (std::size_t i = 0; i <= wire::max_items; ++i)
    many += entry;
  CHECK(outcome_beside_sender(view_delta_field, many) == decode_error::over_limit);
}
