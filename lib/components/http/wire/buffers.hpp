// Reuses the memory of large buffers. malloc would return it to the kernel after each burst, and
// the page faults of the next one would cost more than the copying.
#pragma once

#include <string>
#include <string_view>

namespace lifering::http_detail {

/// Makes room for `more` bytes. Takes a large buffer from those that this thread has released.
void reserve_bytes(std::string& out, std::size_t more);

/// Like `out += bytes`, after reserve_bytes().
void append_bytes(std::string& out, std::string_view bytes);

/// Leaves the string empty and without memory. A thread keeps at most 8 MiB for reuse.
void release(std::string& buffer);

}  // namespace lifering::http_detail
