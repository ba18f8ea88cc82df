// The pending calls of one map's erase_on_owner(): their batches, retries and deadlines.
//
// Each owner has at most one batch in flight, and the calls that arrive meanwhile form the next. A
// single call is thus sent immediately, a burst takes few queries, and an unresponsive owner
// occupies only one query.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <lifering/detail/operation.hpp>
#include <lifering/error.hpp>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering::state_detail {

/// A state machine without clocks, threads or I/O. eraser.cpp has its driver.
class erasure_queue {
 public:
  using time_point = std::chrono::steady_clock::time_point;
  using completion = std::shared_ptr<async_detail::completion<result<>>>;
  /// Returns the name of a key's current owner, which is empty if it has none.
  using owner_lookup = std::function<std::string(std::string_view key)>;

  /// The keys of one query.
  struct batch {
    std::string owner;
    std::vector<std::string> keys{};
  };

  /// How the query of a batch has ended.
  struct reply {
    std::string owner;
    result<> outcome{};                   ///< timed_out causes a retry.
    std::set<std::uint32_t> not_owned{};  ///< See erasure.proto.
  };

  explicit erasure_queue(owner_lookup owner_of) : owner_of_(std::move(owner_of)) {}

  void add(std::string key, time_point deadline, completion done);

  /// Returns a batch of at most `max_bytes` to send, unless `max_in_flight` batches await a reply.
  std::optional<batch> next_batch(std::size_t max_bytes, std::size_t max_in_flight);

  /// Call it exactly once for each batch.
  void on_reply(const reply& received, time_point now);

  /// Ends the calls whose deadline has passed, and queues the retries that are due.
  void advance(time_point now);
  time_point next_deadline() const noexcept;

  void fail_all(const failure& reason);

  /// The most bytes that encoding adds to a key: its field number and its length.
  static constexpr std::size_t key_overhead = 4;

 private:
  /// The deadline, and a serial number. An id can stay in a queue after its call has ended.
  using call_id = std::pair<time_point, std::uint64_t>;

  struct call {
    std::string key;
    completion done;
  };

  /// The calls for one owner. A lane either has a batch in flight, or is listed in `ready_`.
  struct lane {
    std::deque<call_id> waiting;
    std::vector<call_id> in_flight;
  };

  /// Appends a call to the lane of its key's current owner, unless the call has ended.
  void route(call_id id);
  batch take_batch(const std::string& owner, std::size_t max_bytes);
  void finish(call_id id, result<> outcome);

  /// The memory limit of the pending calls, each of which counts as its key plus `call_overhead`.
  static constexpr std::size_t max_pending_bytes = 16 << 20;
  static constexpr std::size_t call_overhead = 512;
  /// Keeps the response small enough for an owner with a lower `limits.datagram`.
  static constexpr std::size_t max_batch_keys = 128;
  /// Gives gossip time to resolve a disagreement about the owner.
  static constexpr std::chrono::milliseconds retry_delay{50};

  const owner_lookup owner_of_;
  std::map<call_id, call> calls_;
  std::map<std::string, lane> lanes_;
  std::deque<std::string> ready_;  ///< The owners that wait for their turn to get a batch.
  std::deque<std::pair<time_point, call_id>> retries_;
  std::uint64_t next_serial_ = 0;
  std::size_t pending_bytes_ = 0;
};

}  // namespace lifering::state_detail
