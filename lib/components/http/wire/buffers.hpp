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

/// Appends several texts, which must not be parts of `out`, in one step. Inline, a literal needs no
/// call of memcpy().
template <class... Texts>
[[gnu::always_inline]] inline void append_all(std::string& out, const Texts&... texts) {
  const std::size_t before = out.size();
  const std::size_t size = (before + ... + std::string_view(texts).size());
  out.resize_and_overwrite(size, [size](char*, std::size_t) { return size; });
  char* next = out.data() + before;
  ((next += std::string_view(texts).copy(next, std::string_view::npos)), ...);
}

/// Leaves the string empty and without memory. A thread keeps at most 8 MiB for reuse.
void release(std::string& buffer);

}  // namespace lifering::http_detail
