// The error code of an exception, as a value that a test can compare.
#pragma once

#include <system_error>

namespace lifering_test {

/// The code of the std::system_error that `call` throws, or an empty one if it returns.
std::error_code thrown_by(auto call) try {
  static_cast<void>(call());
  return {};
} catch (const std::system_error& error) {
  return error.code();
}

}  // namespace lifering_test
