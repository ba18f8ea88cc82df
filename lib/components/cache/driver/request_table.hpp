// The callbacks of a cache node's requests. It is used only on the node's thread.
#pragma once

#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// Converts a request's outcome into a result. After an error, `body` is an explanation or empty.
result<std::string> result_of(outcome ended, std::string body);

/// Keeps each callback until its request has ended, and then until deliver() is called. Requests
/// end under the node's mutex, but callbacks must run without it.
class request_table {
 public:
  /// These return the id of the new request.
  call_id add(reply done);
  call_id add_many(multi_reply done);

  void complete(call_id id, result<std::string> ended);
  void complete_many(call_id id, read_results ended);
  /// Queues a callback that was never added for the next deliver().
  void defer(reply done, result<std::string> ended);

  /// Calls the callbacks of the completed requests.
  void deliver();

 private:
  call_id last_id_ = 0;
  std::unordered_map<call_id, reply> replies_;
  std::unordered_map<call_id, multi_reply> multi_replies_;
  std::vector<std::pair<reply, result<std::string>>> completions_;
  std::vector<std::pair<multi_reply, read_results>> multi_completions_;
};

}  // namespace lifering::cache_detail
