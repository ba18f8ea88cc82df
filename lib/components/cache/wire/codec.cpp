#include "cache/wire/codec.hpp"

#include <sodium.h>

#include <algorithm>
#include <array>
#include <lifering/ring.hpp>
#include <lifering/ring/weight.hpp>
#include <limits>
#include <type_traits>

#include "base/check.hpp"

namespace lifering::cache_detail {
namespace {

/// The most elements that a list in a received message may have.
constexpr std::size_t max_list_size = 1 << 16;
/// A received age of a group may not exceed this, so that arithmetic with it can't overflow.
constexpr std::uint64_t max_group_age = std::uint64_t{1} << 60;
/// When the output buffer grows for a large value, it reserves this many extra bytes for the
/// message's remaining fields.
constexpr std::size_t room_after_value = 1024;

struct writer {
  std::string& out;

  void put_varint(std::uint64_t value) {
    if (value < 0x80) return out.push_back(static_cast<char>(value));
    // A node's id takes up to ten bytes, which are faster to append together.
    std::array<char, 10> bytes{};
    std::size_t size = 0;
    for (; value >= 0x80; value >>= 7)
      bytes[size++] = static_cast<char>(value | 0x80);
    bytes[size++] = static_cast<char>(value);
    out.append(bytes.data(), size);
  }
  void put(std::string_view text) {
    put_varint(text.size());
    // For a large value, reserve room for the fields after it too. Otherwise appending those few
    // bytes would double the buffer, and glibc's malloc tends to keep such large blocks after they
    // are freed.
    if (text.size() > out.capacity()) out.reserve(out.size() + text.size() + room_after_value);
    out += text;
  }
  void put(const std::string& text) { put(std::string_view(text)); }
  void put(const entry_batch& batch) { put(batch.bytes); }
  void put(duration age) { put_varint(static_cast<std::uint64_t>(age.count())); }
  void put(const payload& body) {
    put_varint(body.index());
    std::visit([this](const auto& each) { this->put(each); }, body);
  }
  void put(const decltype(ring_claims::pins)::value_type& pin) {
    put(pin.first);
    put(pin.second);
  }
  void put(const std::ranges::range auto& list) {
    put_varint(list.size());
    for (const auto& each : list)
      put(each);
  }
  template <class T>
  void put(const T& value) {
    if constexpr (std::is_class_v<T>) {
      std::apply([this](const auto&... field) { (this->put(field), ...); }, T::fields(value));
    } else {
      put_varint(static_cast<std::uint64_t>(value));
    }
  }
};

struct reader {
  std::string_view& in;
  unsigned shard_bits = 0;
  bool is_valid = true;

  std::uint64_t get_varint(std::uint64_t max) {
    std::uint64_t value = 0;
    for (unsigned shift = 0; shift < 64 && !in.empty(); shift += 7) {
      const auto byte = static_cast<std::uint8_t>(in.front());
      in.remove_prefix(1);
      value |= std::uint64_t{byte & 0x7fU} << shift;
      if (value > max) break;
      if (byte < 0x80) return value;
    }
    is_valid = false;
    return 0;
  }
  std::string_view get_bytes(std::size_t max_size) {
    const auto size = static_cast<std::size_t>(get_varint(max_size));
    const std::string_view text = in.substr(0, size);
    in.remove_prefix(text.size());
    is_valid = is_valid && text.size() == size;
    return text;
  }
  void get(std::string& text) { text = get_bytes(in.size()); }
  void get(duration& age) { age = duration(get_varint(max_group_age)); }
  entry_batch::entry get_entry() {
    entry_batch::entry next{get_bytes(max_key_size), {}};
    if (get_varint(1) == 1) next.value = get_bytes(max_saved_size);
    return next;
  }
  void get(entry_batch& batch) {
    std::string_view rest = get_bytes(in.size());
    batch.bytes = rest;
    reader entries{rest};
    for (std::size_t left = max_list_size; left > 0 && entries.is_valid && !rest.empty(); --left)
      entries.get_entry();
    is_valid = is_valid && entries.is_valid && rest.empty();
  }
  template <class... Types>
  void get(std::variant<Types...>& body) {
    std::uint64_t index = get_varint(sizeof...(Types) - 1);
    ((index-- == 0 ? get(body.template emplace<Types>()) : void()), ...);
  }
  void get(decltype(ring_claims::pins)& pins) {
    for (auto left = get_varint(max_list_size); left > 0 && is_valid; --left)
      get(pins[std::string(get_bytes(max_pinned_key_size))]);
  }
  void get(std::ranges::range auto& list) {
    for (auto left = get_varint(max_list_size); left > 0 && is_valid; --left)
      get(list.emplace_back());
  }
  template <class T>
  void get(T& value) {
    if constexpr (std::is_class_v<T>) {
      std::apply([this](auto&... field) { (this->get(field), ...); }, T::fields(value));
      if constexpr (requires { value.shard; }) {
        is_valid = is_valid && value.shard >> shard_bits == 0;
      }
      is_valid = is_valid && valid(value);
    } else if constexpr (std::is_enum_v<T>) {
      value = static_cast<T>(get_varint(static_cast<std::uint64_t>(T::last)));
    } else {
      value = static_cast<T>(get_varint(std::numeric_limits<T>::max()));
    }
  }

  static bool valid(const auto&) { return true; }
  bool valid(const node_claims& decoded) const {
    const ring_node node{.name = "peer", .claims = decoded};
    return !placement_options::slots(shard_bits).validate({&node, 1});
  }
  static bool valid(const node_record& decoded) {
    return decoded.id != 0 && !decoded.name.empty() && decoded.name.size() <= 255 &&
           decoded.zone.size() <= 64 && decoded.address.size() <= 255 && decoded.replicas >= 1 &&
           decoded.replicas <= 8 && decoded.later_fields.size() <= 1024 &&
           weight::from_thousandths(decoded.weight);
  }
  static bool valid(const view& decoded) {
    const auto unordered = [](auto& left, auto& right) { return left.id >= right.id; };
    return decoded.members.size() <= max_nodes && decoded.round < INT32_MAX &&
           std::ranges::adjacent_find(decoded.members, unordered) == decoded.members.end();
  }
  static bool valid(const report& decoded) {
    std::size_t shards = 0;
    for (const assignment_batch& each : decoded.assignments)
      shards += each.shards.size();
    return (decoded.is_partial() || !decoded.current.members.empty()) &&
           decoded.tombstones.size() <= max_tombstones && shards <= max_list_size;
  }
  static bool valid(const assignment& decoded) {
    return decoded.replicas.size() <= max_nodes && decoded.term < INT64_MAX;
  }
  bool valid(const assignment_batch& decoded) const {
    return valid(assignment{0, decoded.term, decoded.replicas}) &&
           std::ranges::all_of(decoded.shards,
                               [this](shard_id id) { return id >> shard_bits == 0; });
  }
  static bool valid(const pong& decoded) { return decoded.sent_at < INT64_MAX; }
  static bool valid(const shard_request& decoded) {
    return decoded.key.size() <= max_key_size && decoded.body.size() <= max_value_size &&
           (!decoded.key.empty() || decoded.kind == operation::clear);
  }
  static bool valid(const response& decoded) { return decoded.body.size() <= max_value_size; }
};

}  // namespace

void encode(const message& outgoing, std::string& out) {
  writer sink{out};
  sink.put(outgoing);
  sink.put(std::string_view());  // A later version may put new fields into this string.
}

std::optional<message> decode(std::string_view& bytes, const node_settings& settings) {
  reader source{bytes, settings.shard_bits};
  message result;
  source.get(result);
  source.get_bytes(bytes.size());  // The fields of a later version.
  if (!source.is_valid) return std::nullopt;
  return result;
}

std::uint64_t digest_of(std::string_view bytes) {
  LIFERING_CHECK(sodium_init() >= 0);
  std::array<char, crypto_generichash_BYTES_MIN> digest{};
  crypto_generichash(reinterpret_cast<std::uint8_t*>(digest.data()), digest.size(),
                     reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size(), nullptr, 0);
  std::string_view first(digest.data(), digest.size());
  return take_number(first);
}

std::uint64_t digest_of(const view& complete) {
  std::string bytes;
  writer{bytes}.put(complete);
  return digest_of(bytes) | 1;
}

void entry_batch::add(const entry& next) {
  writer sink{bytes};
  sink.put(next.key);
  sink.put(next.value.has_value());
  if (next.value) sink.put(*next.value);
}

std::vector<entry_batch::entry> entry_batch::unpack() const {
  std::vector<entry> all;
  all.reserve(16);  // Enough for most shards.
  std::string_view rest = bytes;
  for (reader source{rest}; !rest.empty();) {
    const entry next = source.get_entry();
    if (!source.is_valid) break;
    all.push_back(next);
  }
  return all;
}

}  // namespace lifering::cache_detail
