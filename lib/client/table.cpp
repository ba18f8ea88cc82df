#include "client/table.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <stdexcept>

#include "base/bytes.hpp"

namespace lifering::client_detail {
namespace {

constexpr std::uint8_t flag_minority = 1;
constexpr std::uint8_t flag_changes = 2;
constexpr unsigned bits_max = 22;
/// The most further services and sharers in a table. In memory each takes 30 times its least size.
constexpr std::size_t entries_max = 1 << 18;

void require(bool holds, const char* otherwise) {
  if (!holds) throw std::invalid_argument(otherwise);
}

/// Takes the fields of a table from the front of its bytes. Throws if the bytes run out.
struct reader {
  std::string_view take(std::size_t size) {
    require(size <= rest.size(), "it ends too early");
    const auto part = rest.substr(0, size);
    rest.remove_prefix(size);
    return part;
  }

  template <class Number>
  Number number() {
    return static_cast<Number>(base::read_big_endian(take(sizeof(Number))));
  }

  std::string text() { return std::string(take(number<std::uint8_t>())); }

  std::uint32_t segment(const table& of) {
    const auto value = number<std::uint32_t>();
    require(value >> of.bits == 0, "it names a segment that does not exist");
    return value;
  }

  void count_entry() {
    require(++entries <= entries_max, "it has more than 262144 services and sharers");
  }

  std::string_view rest;
  std::size_t entries = 0;
};

void read_members(reader& in, table& to) {
  for (auto count = in.number<std::uint16_t>(); count > 0; --count) {
    table_member next{in.text(), in.text(), in.text(), {}};
    for (auto services = in.number<std::uint8_t>(); services > 0; --services) {
      in.count_entry();
      auto name = in.text();
      next.services[std::move(name)] = in.text();
    }
    require(to.members.empty() ? !next.name.empty() : to.members.back().name < next.name,
            "its members are not sorted by name");
    to.members.push_back(std::move(next));
  }
}

void read_shared(reader& in, table& to) {
  for (auto count = in.number<std::uint32_t>(); count > 0; --count) {
    auto& sharers = to.shared[in.segment(to)];
    require(sharers.empty(), "it lists a shared segment twice");
    for (auto size = in.number<std::uint16_t>(); size > 0; --size) {
      in.count_entry();
      sharers.push_back(in.number<member_number>());
      require(sharers.back() >= 1 && sharers.back() <= to.members.size(),
              "a segment is shared by a member that does not exist");
    }
    require(sharers.size() >= 2, "a shared segment has fewer than two members");
  }
}

void read_owners(reader& in, table& to) {
  const bool is_wide = to.members.size() > 255;
  const auto part = in.take(std::size_t{is_wide ? 2U : 1U} << to.bits);
  const auto* bytes = reinterpret_cast<const std::uint8_t*>(part.data());
  if (!is_wide) return to.owners.assign(bytes, bytes + part.size());
  to.owners.resize(part.size() / 2);
  for (std::size_t i = 0; i < to.owners.size(); ++i)
    to.owners[i] = static_cast<member_number>(bytes[2 * i] << 8 | bytes[2 * i + 1]);
}

void read_changes(reader& in, const table& held, table& to) {
  require(in.number<std::uint64_t>() == held.tag && held.tag != 0 && to.bits == held.bits,
          "it holds the changes to another table than ours");
  // A segment that is not listed keeps its owner, whose number may have changed.
  std::vector<member_number> renumbered{0};
  for (const auto& old : held.members) {
    const auto at = std::ranges::lower_bound(to.members, old.name, {}, &table_member::name);
    const bool stays = at != to.members.end() && at->name == old.name;
    renumbered.push_back(static_cast<member_number>(stays ? at - to.members.begin() + 1 : 0));
  }
  to.owners = held.owners;
  for (auto& owner : to.owners)
    owner = renumbered[owner];
  for (auto count = in.number<std::uint32_t>(); count > 0; --count) {
    const auto segment = in.segment(to);
    to.owners[segment] = in.number<member_number>();
  }
}

}  // namespace

result<table> parse_table(std::string_view bytes, const table& held) try {
  require(bytes.size() >= 8 && bytes.starts_with("LRT1"), "it does not begin with \"LRT1\"");
  reader in{bytes.substr(0, bytes.size() - 4)};
  require(reader{bytes.substr(in.rest.size())}.number<std::uint32_t>() == crc32(in.rest),
          "its checksum is wrong, so it is truncated or damaged");
  in.take(4);
  table parsed;
  parsed.tag = in.number<std::uint64_t>();
  parsed.fingerprint = in.number<std::uint64_t>();
  const auto flags = in.number<std::uint8_t>();
  parsed.minority = (flags & flag_minority) != 0;
  parsed.bits = in.number<std::uint8_t>();
  require(parsed.tag != 0 && flags <= (flag_minority | flag_changes) && parsed.bits >= 1 &&
              parsed.bits <= bits_max,
          "its tag, its flags or its number of segments is out of range");
  read_members(in, parsed);
  read_shared(in, parsed);
  (flags & flag_changes) != 0 ? read_changes(in, held, parsed) : read_owners(in, parsed);
  require(in.rest.empty(), "it has bytes after its end");
  require(std::ranges::max(parsed.owners) <= parsed.members.size(),
          "a segment is owned by a member that does not exist");
  return {{}, std::move(parsed)};
} catch (const std::invalid_argument& fault) {
  return {{errc::not_a_member, std::string("the table is refused: ") + fault.what()}};
}

}  // namespace lifering::client_detail
