// Bytes as text: \xHH for what a terminal or a tab-separated line can't carry, and hexadecimal.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/escape.hpp"

namespace ring_tool {

/// A key or a name as it is written in the output and in a nodes file.
inline std::string escape(std::string_view bytes) {
  return programs::escape(bytes, programs::escaping::reversible);
}

/// The inverse of escape(); nothing if a backslash doesn't begin \xHH.
std::optional<std::string> unescape(std::string_view text);

std::string to_hex(std::string_view bytes);

/// Nothing unless the text is pairs of hexadecimal digits.
std::optional<std::string> from_hex(std::string_view text);

/// Printable text as it must be written between the tags of XML.
std::string in_xml(std::string_view text);

}  // namespace ring_tool
