// Reading files that hold secrets.
#pragma once

#include <cstddef>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace lifering::base {

/// Overwrites a secret with zeros, and also the copies that finished calls of this thread may have
/// left on its stack and in its registers.
void wipe(std::span<char> secret) noexcept;

/// A buffer for secret text, whose memory is overwritten with zeros before it is freed. It can be
/// moved but not copied, so that no stray copy of the secret remains.
class secret_text {
 public:
  explicit secret_text(std::size_t size = 0) : data_(new char[size](), wiper{size}), size_(size) {}

  char* data() noexcept { return data_.get(); }
  std::string_view view() const noexcept { return {data_.get(), data_ ? size_ : 0}; }

  /// Keeps the first `size` bytes and overwrites the others. `size` must not exceed the current
  /// size.
  void shrink(std::size_t size) noexcept;

 private:
  /// A deleter that zeroes the buffer before freeing it.
  struct wiper {
    std::size_t capacity;
    void operator()(char* data) const noexcept;
  };

  std::unique_ptr<char[], wiper> data_;
  std::size_t size_;
};

/// Reads a regular file of at most `max_size` bytes that holds a secret. The file must belong to
/// our user or to root, and only its owner may have access. As an exception, a file of root may be
/// readable by our group or root's group. The checks are made on the opened file, so nobody can
/// swap it after them. An error message names the path, but never shows the content.
std::optional<problem> read_secret_file(const std::string& path, std::size_t max_size,
                                        secret_text& out);

}  // namespace lifering::base
