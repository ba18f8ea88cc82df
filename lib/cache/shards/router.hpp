// Takes this node's requests to a holder of their shard. A request is never passed on: a node that
// has lost the shard answers with a newer assignment, so there can be neither loops nor deadlocks.
#pragma once

#include <map>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "cache/shards/multi_reads.hpp"
#include "cache/shards/server.hpp"
#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {

class router {
 public:
  static constexpr unsigned hops_max = 3;

  router(context& shared, group& members, const replicator& shards, server& local)
      : shared_(shared), group_(members), shards_(shards), local_(local) {}

  /// `asked.id` must be unique and below 2^62. The outcome goes to effects::complete().
  void submit(request asked);
  /// The same for the `forwarder` of another session. The outcome goes to effects::send_back().
  void submit_for(session_id guest, request asked);
  void submit_many(call_id id, read_list reads) {
    multi_reads_.add(id, std::move(reads), shards_.owners());
  }
  void on_response(session_id from, response answer);
  void advance();
  /// Fails every request.
  void abort();
  bool busy() const { return !calls_.empty() || multi_reads_.has_requests(); }

  /// Keys that the router erases by requests of its own, which it repeats until they succeed.
  key_log& erasures() { return erasures_; }
  bool erasing() const { return !erasures_.empty() || erasures_under_way_ != 0; }

 private:
  struct call {
    request asked;
    instant deadline;
    session_id sent_to = 0;
    unsigned hops = 0;

    // Equal reads share the request of the first, which leads. But a read that begins after the
    // request was sent must not use its response, which may be older than the read. Such
    // latecomers wait, and then share the next request.
    bool leads = false;
    std::vector<call_id> sharers{};
    std::vector<call_id> latecomers{};
  };

  /// From here on, ids are those of erasures and of guests' requests.
  static constexpr call_id first_own_id = call_id{1} << 63;
  static constexpr std::size_t erasures_under_way_max = 256;

  void add(request asked);
  void start_erasures();
  void complete(const request& asked, response answer);
  void start(call& next);
  session_id destination(const request& asked) const;
  void dispatch(call& next);
  void supervise(call& pending);
  void give_up(call& pending);
  void finish(call& done, response answer);
  outcome outcome_if_dropped(const call& pending) const;

  context& shared_;
  group& group_;
  const replicator& shards_;
  server& local_;
  std::map<call_id, call> calls_;
  std::size_t bytes_ = 0;
  std::unordered_map<std::string_view, call*, key_hash> leaders_;  ///< Reads under way, by key.
  std::vector<call_id> unsent_;
  instant supervised_{};
  multi_reads multi_reads_{shared_};
  key_log erasures_;
  std::size_t erasures_under_way_ = 0;
  std::map<call_id, std::pair<session_id, call_id>> guests_;  ///< Who has asked, under which id.
  call_id next_own_id_ = first_own_id;
};

}  // namespace lifering::cache_detail
