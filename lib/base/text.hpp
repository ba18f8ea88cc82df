// Escaping of untrusted bytes for error messages and logs.
#pragma once

#include <string>
#include <string_view>

namespace lifering::base {

/// The text in double quotes; bytes outside printable ASCII, the quote and the backslash as \xHH,
/// and after 64 bytes only how many there are. For messages and logs, not for machines.
std::string quoted(std::string_view text);

/// As quoted(), without the length of a text that was cut.
std::string quoted_start(std::string_view text);

/// The text with control bytes written as \xHH.
std::string in_one_line(std::string_view text);

}  // namespace lifering::base
