// Reads many keys as one operation. Each owner gets one ordinary request for one of its keys, which
// also carries its other keys as *batched reads*. The owner serves a batched read only if it can
// do so immediately.
//
// A batched read that gets no response is retried as a separate request, unless the owner
// is overloaded. So batched reads need no rules for moves or failures.
#pragma once

#include <map>
#include <utility>
#include <vector>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// Splits a read of many keys into one request for each owner, and collects the responses.
class multi_reads {
 public:
  /// The ids of the requests that this class makes begin here.
  static constexpr call_id first_request_id = call_id{1} << 62;

  explicit multi_reads(machine_context& context) : context_(context) {}

  /// `reads` must not be empty, and `owners` has the owner of each shard. The responses go to
  /// effects::complete_many().
  void add(call_id id, read_list reads, const node_list& owners);
  bool has_requests() const { return !requests_.empty(); }
  /// Returns the requests to send. The caller must pass the response to each of them to
  /// on_response().
  std::vector<shard_request> take_requests() { return std::exchange(requests_, {}); }
  void on_response(response resp);

 private:
  /// A read of many keys that has not ended yet.
  struct multi_read {
    read_list reads;
    instant deadline;
    std::vector<response> responses;
    std::size_t outstanding;  ///< How many of `reads` have no response yet.
  };
  /// The part of a multi_read that is sent to one owner in a single request.
  struct sub_request {
    call_id parent = 0;     ///< The id of the multi_read to which this request belongs.
    std::size_t bytes = 0;  ///< The total size of this request's keys and request bodies.
    /// The indexes of this request's keys in `multi_read::reads`. The first is the request's main
    /// key, and the others are batched with it.
    std::vector<std::size_t> positions{};
  };

  /// Builds the shard_request for these keys, and queues it for take_requests().
  void make_request(sub_request sub);

  machine_context& context_;
  std::map<call_id, multi_read> multi_reads_;
  std::map<call_id, sub_request> sub_requests_;
  /// The requests that take_requests() has not returned yet.
  std::vector<shard_request> requests_;
  call_id next_request_id_ = first_request_id;
};

}  // namespace lifering::cache_detail
