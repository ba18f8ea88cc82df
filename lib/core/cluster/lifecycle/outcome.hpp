// How an operation has ended.
#pragma once

#include <cstddef>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <string>
#include <system_error>
#include <type_traits>
#include <utility>

#include "internal/diagnostics.hpp"
#include "swim/values/effect.hpp"

namespace lifering::cluster_detail {

/// The result of any operation. Each kind of operation uses its own fields.
struct outcome {
  std::error_code error{};
  std::string reason{};  ///< The error message. If it is empty, that of the code is used.
  /// After a join, how many seeds responded. After a leave, how many peers acknowledged it.
  std::size_t count = 0;
  member_names lagging{};  ///< Members that had not confirmed our ring at the deadline.
  query_result replies{};
  /// What member_diagnostics::inspect() has found out about the process at an address.
  inspection inspected{};

  /// The outcome of a command to the protocol.
  static outcome of(const swim::completed& done) {
    const bool has_both = !done.lookups.empty() && !done.detail.empty();
    return {done.error, done.lookups + (has_both ? "; " : "") + done.detail, done.count,
            done.names};
  }

  /// The success or failure, without a value.
  result<> status() const { return error ? failure(error, reason) : result<>(); }

  /// Converts to the public result type. `Value` selects the fields that become the result's value.
  template <class Value>
  result<Value> as() && {
    if constexpr (std::is_same_v<Value, peer_confirmations>) {
      return peer_confirmations{status(), count, lagging};  // The value itself carries the error.
    } else {
      if (error) return failure(status());
      if constexpr (std::is_void_v<Value>) return {};
      if constexpr (std::is_same_v<Value, query_result>) return std::move(replies);
      if constexpr (std::is_same_v<Value, inspection>) return std::move(inspected);
    }
  }
};

}  // namespace lifering::cluster_detail
