// Publishes the changes of one protocol step in the order that lifering/cluster/event.hpp
// guarantees: the ring, the member list, the member events, the ring event, and last the
// completions of operations.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/strand.hpp>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <lifering/cluster/options.hpp>
#include <lifering/detail/extension.hpp>
#include <memory>
#include <optional>
#include <vector>

#include "base/log.hpp"
#include "base/threads/mutex.hpp"
#include "base/time.hpp"
#include "cluster/events/dispatcher.hpp"
#include "cluster/events/named_rings.hpp"
#include "cluster/events/present_members.hpp"

namespace lifering::cluster_detail {

/// The changes of one protocol step, or of several steps that are published together.
struct batch {
  present_members::list members;  ///< The present members after the changes.
  std::vector<member_change> changes;
  std::vector<connectivity_event> connectivity_events;
  std::size_t ring_changes = 0;       ///< How many changes affect the ring.
  std::uint64_t services_digest = 0;  ///< present_members::services_digest() after the changes.
  /// Called on the strand once the batch is published. They must not call submit().
  std::vector<std::function<void()>> when_published;
  bool urgent = false;      ///< Concerns our own member, so `ring_gather` doesn't delay it.
  std::error_code error{};  ///< Set by the publisher if the ring could not be built.

  bool can_wait() const noexcept { return !urgent && when_published.empty(); }
};

/// Owns the ring and the member list that the application reads. Any thread may read; the functions
/// for the writer must be called on the strand of the protocol.
///
/// A ring that is quick to build is built on that strand, and any other on the thread of
/// ring_builder. Batches that arrive during a build, or within `ring_gather` after one,
/// are gathered: they are merged into one batch, which needs only one build.
class publisher : public std::enable_shared_from_this<publisher> {
 public:
  explicit publisher(const options& given) : ring_({}, given.placement), named_(given.placement) {}

  // For readers; the functions of lifering::cluster with the same names document these.

  ring_view ring() const noexcept { return ring_.view(); }
  ring_view ring(std::string_view service) const {
    return service.empty() ? ring_.view() : named_.view(service);
  }
  ring_snapshot snapshot(std::string_view service) const;  ///< See routing::snapshot().
  lifering::connectivity connectivity() const noexcept { return connectivity_; }
  present_members::list records() const;
  member_list members() const;
  member_view owner(std::string_view key) const { return ring_.owner(key); }
  std::vector<member> owners(std::string_view key, std::size_t n,
                             std::string_view service = {}) const;

  struct counts {
    std::uint64_t publications = 0;
    std::uint64_t long_builds = 0;  ///< Builds on the ring builder's thread.
    std::uint64_t gathered = 0;     ///< Batches that were not published at once.
  };
  counts count() const;

  // For the writer.

  void set_ring_gather(base::duration time) { gather_ = time; }  ///< For tests, before bind().

  struct environment {
    asio::strand<asio::any_io_executor> strand;
    std::shared_ptr<dispatcher> events;
    base::logger log;
    std::function<base::time_point()> now;          ///< Called from any thread.
    std::function<void(base::time_point)> wake_at;  ///< Asks for a call of advance() at that time.
    /// Called on the strand when the cluster ring or the digest of the services has changed.
    std::function<void(const ring_table&, std::uint64_t services_digest)> on_ring;
    /// A build that is estimated to take longer than this runs on the thread of ring_builder.
    std::chrono::microseconds inline_build_max{1000};
    /// Called on the strand after a publication by that thread. All others happen within a call.
    std::function<void()> on_built = [] {};
  };

  /// Must be called once, before the first batch.
  void bind(environment given);

  /// Publishes the batch now, or gathers it for later.
  void submit(batch next);

  /// Publishes the batch on this thread, however long the build takes.
  void publish_now(batch next);

  /// See swim::config::record_in_rings. For a member that the published rings lack, this is the
  /// first record that they will have, since those rings can't route to it by any earlier one.
  swim::record_ptr record_in_rings(std::string_view name) const;

  /// Publishes the gathered batch if it is due.
  void advance();

  /// Call this before a join. It starts to gather batches, so that all the members that the join
  /// discovers cause only one ring build.
  void expect_join();

  /// Waits for a running build, publishes the batch that is still gathered, and starts no further
  /// build. Afterwards the strand's context may be destroyed.
  void close();

 private:
  const published_ring* kept(std::string_view service) const noexcept {
    return service.empty() ? &ring_ : named_.find(service);
  }
  void start_gathering(base::duration last_build);
  base::time_point due() const;
  bool hand_to_builder();
  static void build_pending(std::shared_ptr<publisher> self);
  void publish(batch& next);
  std::vector<ring_event> publish_rings(batch& next);
  void conclude(const batch& done);

  base::duration gather_ = extension::ring_gather();
  published_ring ring_;
  mutable named_rings named_;
  std::optional<environment> environment_;
  std::atomic<lifering::connectivity> connectivity_{connectivity::alone};

  mutable base::mutex mutex_;
  std::condition_variable build_ended_;
  present_members::list records_ LIFERING_GUARDED_BY(mutex_) =
      std::make_shared<const record_list>();
  mutable std::optional<member_list> members_
      LIFERING_GUARDED_BY(mutex_);  ///< `records_` in public form, made on demand.
  /// The gathered batch. The mutex guards it only while `handed_over_` is set, since at other
  /// times the builder does not read it.
  std::optional<batch> pending_;
  /// The members of the batch that the builder's thread is publishing, and otherwise null.
  present_members::list building_ LIFERING_GUARDED_BY(mutex_);
  std::atomic<bool> is_closed_{false};
  counts counts_ LIFERING_GUARDED_BY(mutex_);

  // Used on the strand only.
  bool handed_over_ = false;              ///< From hand_to_builder() until that build is concluded.
  std::uint64_t submitted_services_ = 0;  ///< The services digest of the last submitted batch.
  std::uint64_t concluded_services_ = 0;  ///< Likewise for the last batch that was published.
  base::time_point build_began_{};
  base::time_point last_ring_change_{};
  base::time_point earliest_due_{};  ///< due() lies between this time and the next.
  base::time_point latest_due_{};
};

}  // namespace lifering::cluster_detail
