// Converts the exceptions of code that the application has supplied into results.
#pragma once

#include <lifering/error.hpp>

namespace lifering::base {

/// Calls `work`, and returns any exception that it throws as an error.
result<> run_catching(const auto& work) try {
  work();
  return {};
} catch (const std::system_error& error) {
  return failure(error.code(), error.what());
} catch (const std::exception& error) {
  return failure(std::errc::io_error, error.what());
} catch (...) {
  return failure(std::errc::io_error, "unknown exception (not derived from std::exception)");
}

}  // namespace lifering::base
