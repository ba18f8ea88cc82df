// Converts between the exceptions and the results of code that the application has supplied.
#pragma once

#include <lifering/error.hpp>
#include <utility>

namespace lifering::base {

/// Calls `work`, and returns any exception that it throws as an error.
result<> run_catching(const auto& work) try {
  work();
  return {};
} catch (const std::system_error& error) {
  return {error.code() ? error.code() : std::make_error_code(std::errc::io_error), error.what()};
} catch (const std::exception& error) {
  return {std::make_error_code(std::errc::io_error), error.what()};
} catch (...) {
  return {std::make_error_code(std::errc::io_error),
          "unknown exception (not derived from std::exception)"};
}

/// As result::or_throw(), but an error that has no message gets the message of its error code.
template <class Value>
Value value_or_throw(result<Value> outcome) {
  if (!outcome && outcome.message.empty()) outcome.message = outcome.error.message();
  return std::move(outcome).or_throw();
}

}  // namespace lifering::base
