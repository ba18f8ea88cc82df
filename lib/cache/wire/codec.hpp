// Messages as bytes. Integers are LEB128; strings and lists have their length in front, optional
// values a flag, and a payload the index of its type. Each message ends with a string that holds
// the fields of later versions, which a reader skips.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

void encode(const message& what, std::string& out);

/// Takes one message off the front. Nothing if it is malformed or has a value out of range.
std::optional<message> decode(std::string_view& bytes, const cache_node_options& settings);

/// The first 8 bytes of BLAKE2b-128.
std::uint64_t digest_of(std::string_view bytes);
/// That of the view's encoding, with the lowest bit set so that it is never 0. Nodes whose views
/// have equal digests take them for equal.
std::uint64_t digest_of(const view& whole);

}  // namespace lifering::cache_detail
