#include "client/table.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <stdexcept>

#include "base/bytes.hpp"

namespace lifering::client_detail {
namespace {

/// Set in a table's flags if its sender may be partitioned from the majority of the cluster.
constexpr std::uint8_t flag_minority = 1;
/// A table has at most 2^22 segments.
constexpr unsigned max_bits = 22;
/// A limit on the total length of a table's lists: each member's list of services, and each shared
/// segment's list of members. It bounds our memory, since a parsed entry can take 30 times as many
/// bytes as an encoded one.
constexpr std::size_t max_entries = 1 << 18;

void require(bool condition, const char* message) {
  if (!condition) throw std::invalid_argument(message);
}

/// Takes the fields of a table from the front of its bytes. Throws if the bytes run out.
struct reader {
  std::string_view take(std::size_t size) {
    require(size <= rest.size(), "unexpected end of data");
    const auto field = rest.substr(0, size);
    rest.remove_prefix(size);
    return field;
  }

  template <class Number>
  Number number() {
    return static_cast<Number>(base::read_big_endian(take(sizeof(Number))));
  }

  std::string text() { return std::string(take(number<std::uint8_t>())); }

  std::uint32_t segment(const table& parsed) {
    const auto value = number<std::uint32_t>();
    require(value >> parsed.bits == 0, "reference to a segment that does not exist");
    return value;
  }

  void count_entry() {
    require(++entries <= max_entries,
            "too many entries: the service lists and shared segment lists exceed the combined "
            "limit of 262144");
  }

  std::string_view rest;
  std::size_t entries = 0;
};

void read_members(reader& input, table& parsed) {
  for (auto count = input.number<std::uint16_t>(); count > 0; --count) {
    table_member next{input.text(), input.text(), input.text(), {}};
    for (auto services = input.number<std::uint8_t>(); services > 0; --services) {
      input.count_entry();
      auto name = input.text();
      next.services[std::move(name)] = input.text();
    }
    require(parsed.members.empty() ? !next.name.empty() : parsed.members.back().name < next.name,
            "members are not sorted by name");
    parsed.members.push_back(std::move(next));
  }
}

void read_shared_segments(reader& input, table& parsed) {
  for (auto count = input.number<std::uint32_t>(); count > 0; --count) {
    auto& claimants = parsed.shared[input.segment(parsed)];
    require(claimants.empty(), "duplicate shared segment");
    for (auto size = input.number<std::uint16_t>(); size > 0; --size) {
      input.count_entry();
      claimants.push_back(input.number<member_number>());
      require(claimants.back() >= 1 && claimants.back() <= parsed.members.size(),
              "a segment is shared by a member that does not exist");
    }
    require(claimants.size() >= 2,
            "a segment is marked as shared but lists fewer than two members");
  }
}

void read_owners(reader& input, table& parsed) {
  const bool has_two_byte_owners = parsed.members.size() > 255;
  const auto encoded = input.take(std::size_t{has_two_byte_owners ? 2U : 1U} << parsed.bits);
  const auto* bytes = reinterpret_cast<const std::uint8_t*>(encoded.data());
  if (!has_two_byte_owners) return parsed.owners.assign(bytes, bytes + encoded.size());
  parsed.owners.resize(encoded.size() / 2);
  for (std::size_t i = 0; i < parsed.owners.size(); ++i)
    parsed.owners[i] = static_cast<member_number>(bytes[2 * i] << 8 | bytes[2 * i + 1]);
}

}  // namespace

result<table> parse_table(std::string_view bytes) try {
  require(bytes.size() >= 8 && bytes.starts_with("LRT1"), "missing magic number \"LRT1\"");
  reader input{bytes.substr(0, bytes.size() - 4)};
  require(reader{bytes.substr(input.rest.size())}.number<std::uint32_t>() == crc32(input.rest),
          "checksum mismatch (the data is truncated or corrupt)");
  input.take(4);
  table parsed;
  parsed.tag = input.number<std::uint64_t>();
  parsed.fingerprint = input.number<std::uint64_t>();
  const auto flags = input.number<std::uint8_t>();
  parsed.minority = (flags & flag_minority) != 0;
  parsed.bits = input.number<std::uint8_t>();
  require(parsed.tag != 0 && flags <= flag_minority && parsed.bits >= 1 && parsed.bits <= max_bits,
          "a header field is out of range (tag, flags or segment count)");
  read_members(input, parsed);
  read_shared_segments(input, parsed);
  read_owners(input, parsed);
  require(input.rest.empty(), "unexpected trailing bytes");
  require(std::ranges::max(parsed.owners) <= parsed.members.size(),
          "a segment is owned by a member that does not exist");
  return parsed;
} catch (const std::invalid_argument& fault) {
  return failure(errc::not_a_member, std::string("invalid ring table: ") + fault.what());
}

}  // namespace lifering::client_detail
