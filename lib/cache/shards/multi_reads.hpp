// Reads of many keys that end together. Each owner gets one ordinary read, with the other keys that
// it owns as *riders*. It answers a rider only if it can do so at once, as it would a local read.
//
// A rider that comes back without an answer, for any reason but an overload, is asked for again by
// a request of its own. So riders need no rules for moves or failures.
#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

class multi_reads {
 public:
  /// The ids of the requests that this class makes begin here.
  static constexpr call_id first_request_id = call_id{1} << 62;

  explicit multi_reads(context& shared) : shared_(shared) {}

  /// `reads` must not be empty, and `owners` has each shard's. The responses go to
  /// effects::complete_many().
  void add(call_id id, read_list reads, const session_list& owners);
  bool has_requests() const { return !requests_.empty(); }
  /// The caller must pass the end of each to on_end().
  std::vector<request> take_requests() { return std::exchange(requests_, {}); }
  void on_end(response answer);

 private:
  struct multi_read {
    read_list reads;
    instant deadline;
    std::vector<response> responses;
    std::size_t unanswered;
  };
  /// What one request asks for.
  struct part {
    call_id whole;
    std::vector<std::size_t> positions;  ///< In `reads`: of its own key, and then of its riders.
  };

  void make_request(part asked);

  context& shared_;
  std::map<call_id, multi_read> wholes_;
  std::map<call_id, part> parts_;
  std::vector<request> requests_;
  call_id next_request_id_ = first_request_id;
};

}  // namespace lifering::cache_detail
