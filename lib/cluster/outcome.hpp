// How an operation of the engine has ended.
#pragma once

#include <cstddef>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/cluster/metrics.hpp>
#include <lifering/detail/diagnostics.hpp>
#include <string>
#include <system_error>
#include <type_traits>
#include <utility>

namespace lifering::cluster_detail {

/// The result of any operation. Each kind of operation uses its own fields.
struct outcome {
  std::error_code error{};
  std::string reason{};    ///< The error message, if there is more to say than the code does.
  std::size_t count = 0;   ///< Seeds that answered a join, or peers that acknowledged a leave.
  member_names lagging{};  ///< Members that had not confirmed our ring at the deadline.
  query_result replies{};
  inspection found{};

  /// The public result of the operation that returns this type of value.
  template <class Value>
  result<Value> as() && {
    result<Value> made;
    made.error = error;
    if (error) made.message = reason.empty() ? error.message() : std::move(reason);
    if constexpr (std::is_same_v<Value, std::size_t>) made.value = count;
    if constexpr (std::is_same_v<Value, member_names>) made.value = std::move(lagging);
    if constexpr (std::is_same_v<Value, leave_report>) made.value = {count, std::move(lagging)};
    if constexpr (std::is_same_v<Value, query_result>) made.value = std::move(replies);
    if constexpr (std::is_same_v<Value, inspection>) made.value = std::move(found);
    return made;
  }
};

}  // namespace lifering::cluster_detail
