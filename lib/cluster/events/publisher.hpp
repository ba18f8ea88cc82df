// Publishes the changes of one protocol step in the order that lifering/event.hpp guarantees: the
// ring, the member list, the member events, the ring event, and last the completions of operations.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/strand.hpp>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <lifering/options.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "base/log.hpp"
#include "base/time.hpp"
#include "cluster/events/dispatcher.hpp"
#include "cluster/events/roster.hpp"

namespace lifering::cluster_detail {

/// The changes of one protocol step, or of several steps that are published together.
struct batch {
  roster::list members;  ///< The present members after the changes.
  std::vector<member_change> changes;
  std::vector<connectivity_event> connectivity_events;
  std::size_t ring_changes = 0;                       ///< How many changes affect the ring.
  std::vector<std::function<void()>> when_published;  ///< Run on the strand; must not submit().
  bool urgent = false;      ///< Concerns our own member, so `ring_gather` doesn't delay it.
  std::error_code error{};  ///< Set by the publisher if the ring could not be built.

  bool can_wait() const noexcept { return !urgent && when_published.empty(); }
};

/// Has readers on any thread and one writer on a strand.
///
/// A cheap ring is built on the strand, an expensive one on the ring builder's thread. Batches that
/// arrive during a build, or within `options::ring_gather` after one, are gathered into one.
class publisher : public std::enable_shared_from_this<publisher> {
 public:
  explicit publisher(const options& given)
      : gather_(given.ring_gather),
        history_time_(given.previous_owner_time),
        ring_(given.placement) {}

  // For readers; the functions of lifering::cluster with the same names document these.

  ring_view ring() const noexcept { return ring_.view(); }
  lifering::connectivity connectivity() const noexcept { return connectivity_; }
  roster::list records() const;
  member_list members() const;
  std::vector<member> owners(std::string_view key, std::size_t n) const;
  std::optional<member> previous_owner(std::string_view key) const;
  bool wait_for(std::size_t n, std::chrono::milliseconds timeout) const;

  struct counts {
    std::uint64_t publications = 0;
    std::uint64_t long_builds = 0;  ///< Builds on the ring builder's thread.
    std::uint64_t gathered = 0;     ///< Batches that had to wait.
  };
  counts count() const;

  // For the writer.

  struct environment {
    asio::strand<asio::any_io_executor> strand;
    std::shared_ptr<dispatcher> events;
    base::logger log;
    std::function<base::time_point()> now;           ///< Called from any thread.
    std::function<void(base::time_point)> wake_at;   ///< Asks for a call of advance() at that time.
    std::function<void(const ring_table&)> on_ring;  ///< Called on the strand with each new ring.
    std::chrono::microseconds inline_build_max{1000};  ///< The longest build for the strand.
  };

  /// Must be called once, before the first batch.
  void bind(environment given);

  /// Publishes the batch now, or gathers it for later.
  void submit(batch next);

  /// Publishes the batch on this thread, however long the build takes.
  void publish_now(batch next);

  /// Publishes the gathered batch if it is due.
  void advance();

  /// Starts a gathering period, so that the members that a join brings make one ring.
  void expect_join();

  /// Frees the replaced rings that previous_owner() no longer needs.
  void expire_history();

  /// Disconnects, and publishes the gathered batch unless disconnect() was called before.
  void close();

  /// Wakes wait_for(), waits for a running build, and starts no further one. Afterwards the
  /// strand's context may be destroyed. Safe from any thread.
  void disconnect();

 private:
  struct replaced_view {
    ring_snapshot ring;
    roster::list members;
    base::time_point expires;
  };

  void start_gathering(base::duration last_build);
  base::time_point due() const;
  bool hand_to_builder();
  static void build_pending(std::shared_ptr<publisher> self);
  void publish(batch& next);
  std::optional<ring_event> publish_ring(batch& next);
  void conclude(const batch& done);

  const base::duration gather_;
  const base::duration history_time_;
  hash_ring ring_;
  std::optional<environment> environment_;
  std::atomic<lifering::connectivity> connectivity_{connectivity::alone};

  mutable std::mutex mutex_;  ///< Guards this group.
  mutable std::condition_variable changed_;
  roster::list records_ = std::make_shared<const record_list>();
  mutable std::optional<member_list> members_;  ///< `records_` in public form, made on demand.
  roster::list incoming_;                       ///< The next `records_`, while its ring is built.
  std::vector<replaced_view> history_;          ///< Newest first.
  std::optional<batch> pending_;  ///< The strand needs the mutex for it only while `handed_over_`.
  bool builder_running_ = false;
  std::atomic<bool> disconnected_{false};
  counts counts_;

  // Used on the strand only.
  bool handed_over_ = false;  ///< From hand_to_builder() until that build is concluded.
  base::time_point build_began_{};
  base::time_point last_ring_change_{};
  base::time_point earliest_due_{};  ///< Bounds of due().
  base::time_point latest_due_{};
};

}  // namespace lifering::cluster_detail
