// Ownership of file descriptors, for code that calls the system directly.
#pragma once

#include <unistd.h>

#include <cerrno>
#include <system_error>

namespace lifering::base {

/// Returns the result of a system call. If it is negative, throws std::system_error with errno.
template <class Result>
Result checked(Result result) {
  if (result < 0) throw std::system_error(errno, std::generic_category());
  return result;
}

/// Owns a file descriptor and closes it.
class descriptor {
 public:
  /// Takes the result of a call such as open() or socket(), and throws as checked() does.
  explicit descriptor(int result) : value_(checked(result)) {}
  ~descriptor() { ::close(value_); }
  descriptor(const descriptor&) = delete;
  descriptor& operator=(const descriptor&) = delete;

  int get() const noexcept { return value_; }

 private:
  const int value_;
};

}  // namespace lifering::base
