// How an operation has ended.
#pragma once

#include <cstddef>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/detail/diagnostics.hpp>
#include <string>
#include <system_error>
#include <type_traits>
#include <utility>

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
  /// What extension::inspect() has found out about the process at an address.
  inspection inspected{};

  /// The outcome of a command to the protocol.
  static outcome of(const swim::completed& done) {
    const bool has_both = !done.lookups.empty() && !done.detail.empty();
    return {done.error, done.lookups + (has_both ? "; " : "") + done.detail, done.count,
            done.names};
  }

  /// Converts to the public result type. `Value` selects the fields that become the result's value.
  template <class Value>
  result<Value> as() && {
    result<Value> output;
    output.error = error;
    if (error) output.message = reason.empty() ? error.message() : std::move(reason);
    if constexpr (std::is_same_v<Value, std::size_t>) output.value = count;
    if constexpr (std::is_same_v<Value, member_names>) output.value = std::move(lagging);
    if constexpr (std::is_same_v<Value, leave_report>) output.value = {count, std::move(lagging)};
    if constexpr (std::is_same_v<Value, query_result>) output.value = std::move(replies);
    if constexpr (std::is_same_v<Value, inspection>) output.value = std::move(inspected);
    return output;
  }
};

}  // namespace lifering::cluster_detail
