// How many bytes Protobuf takes for a field. A zero or an empty text takes none.
//
// Fields of an update are counted exactly, so that as many updates as possible fit in a datagram.
// Fields that a packet has once are counted at their largest (`any_`), because they may still
// change between counting and sending.
#pragma once

#include <bit>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <string_view>

namespace lifering::swim::encoded_size {

/// The size of a Protobuf field's tag. Field numbers from 16 on take one byte more.
inline constexpr std::size_t tag = 1;
// The largest encoded size of a field of each type, including its tag.
inline constexpr std::size_t any_varint64 = tag + 10;
inline constexpr std::size_t any_varint32 = tag + 5;
inline constexpr std::size_t any_fixed64 = tag + 8;
inline constexpr std::size_t any_fixed32 = tag + 4;
inline constexpr std::size_t small = tag + 1;  ///< The size of a bool or enum field.
/// The size of a field's tag and length prefix, for up to 2 MiB of content.
inline constexpr std::size_t prefix = tag + 3;

constexpr std::size_t varint_size(std::uint64_t value) noexcept {
  return static_cast<std::size_t>(std::bit_width(value | 1) + 6) / 7;
}

/// The encoded size of an integer field.
constexpr std::size_t number(std::uint64_t value) noexcept {
  return value == 0 ? 0 : tag + varint_size(value);
}

/// The encoded size of a bool field.
constexpr std::size_t flag(bool value) noexcept {
  return value ? small : 0;
}

/// The size of a message of `size` bytes inside another one. Even an empty one takes a tag and a
/// length.
constexpr std::size_t nested(std::size_t size) noexcept {
  return tag + varint_size(size) + size;
}

/// The encoded size of a string field.
constexpr std::size_t bytes(std::string_view value) noexcept {
  return value.empty() ? 0 : nested(value.size());
}

/// The encoded size of an address field.
inline std::size_t address(const endpoint& value) noexcept {
  return nested(nested(value.is_v4() ? 4 : 16) + number(value.port) + number(value.scope));
}

}  // namespace lifering::swim::encoded_size
