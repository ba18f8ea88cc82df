// Takes this node's requests to a holder of their shard. A request is never passed on: a node that
// has lost the shard answers with a newer assignment, so there can be neither loops nor deadlocks.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "shards/key_hash.hpp"
#include "shards/server.hpp"

namespace lifering::shards::detail {

class router {
 public:
  static constexpr unsigned hops_max = 3;

  router(context& shared, group& members, const replicator& shards, server& local)
      : shared_(shared), group_(members), shards_(shards), local_(local) {}

  /// `asked.id` must be unique. The outcome goes to effects::complete().
  void submit(request asked);
  void on_response(session_id from, response answer);
  void advance();
  /// Fails every request.
  void abort();
  bool busy() const { return !calls_.empty(); }

 private:
  struct call {
    request asked;
    instant deadline;
    session_id sent_to = 0;
    unsigned hops = 0;

    // A response may be older than a read that began after the request was sent. So equal reads
    // that arrive meanwhile wait, and then share the next request.
    bool leads = false;
    std::vector<call_id> sharers{};
    std::vector<call_id> latecomers{};
  };

  void start(call& next);
  session_id destination(const request& asked) const;
  void dispatch(call& next);
  void supervise(call& pending);
  void finish(call& done, outcome result, std::string body = {});
  call* find(call_id id);

  context& shared_;
  group& group_;
  const replicator& shards_;
  server& local_;
  std::map<call_id, call> calls_;
  std::size_t bytes_ = 0;
  std::unordered_map<std::string_view, call*, key_hash> leaders_;  ///< Reads under way, by key.
  std::vector<call_id> unsent_;
  instant supervised_{};
};

}  // namespace lifering::shards::detail
