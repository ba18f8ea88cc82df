// Encodes and decodes the messages between cache nodes. Integers are LEB128. Strings and lists are
// preceded by their length, optional values by a flag, and a payload by the index of its type. Each
// message ends with a string for the fields of later versions, which a reader skips.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

void encode(const message& outgoing, std::string& out);

/// Removes one message from the front of `bytes`. Returns nothing if the message is malformed or
/// has a value out of range.
std::optional<message> decode(std::string_view& bytes, const node_settings& settings);

/// Returns a 64-bit hash of the bytes: the first half of their BLAKE2b-128 digest.
std::uint64_t digest_of(std::string_view bytes);
/// The digest of the view's encoding, with the lowest bit set so that it is never 0. Nodes treat
/// views with equal digests as equal.
std::uint64_t digest_of(const view& complete);

}  // namespace lifering::cache_detail
