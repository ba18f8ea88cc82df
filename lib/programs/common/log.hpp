// What a program prints beside its member's log.
#pragma once

#include <string_view>

namespace programs {

/// Writes one line to stdout or stderr, or drops it if the reader has made no room within a second.
/// It bypasses stdio, because exit() would wait for a thread that is blocked in there.
void write_line(int descriptor, std::string_view line);

}  // namespace programs
