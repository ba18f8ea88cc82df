// Messages as bytes. Integers are LEB128; strings and lists have their length in front, optional
// values a flag, and a payload the index of its type. Each message ends with a string that holds
// the fields that have been added since version 4, of which a reader skips those that it doesn't
// know. So far, these are the riders of a request or a response.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

void encode(const message& what, std::string& out);

/// Takes one message off the front. Nothing if it is malformed or has a value out of range.
std::optional<message> decode(std::string_view& bytes, const cache_node_options& settings);

}  // namespace lifering::cache_detail
