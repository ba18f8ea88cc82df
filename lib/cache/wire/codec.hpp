// Messages as bytes. Integers are LEB128; strings and lists have their length in front, optional
// values a flag, and a payload the index of its type. Each message ends with a string that holds
// the fields that have been added since version 4, of which a reader skips those that it doesn't
// know. So far, these are the riders of a request or a response.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cache/wire/message.hpp"

namespace lifering::shards::detail {

void encode(const message& what, std::string& out);

/// Takes one message off the front. Nothing if it is malformed or has a value out of range.
std::optional<message> decode(std::string_view& bytes, const options& settings);

/// Fixed-width numbers, little-endian. take_number() reads missing bytes as 0.
void append_number(std::string& out, std::uint64_t value);
std::uint64_t take_number(std::string_view& bytes);

}  // namespace lifering::shards::detail
