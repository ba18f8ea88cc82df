// Access to a member's internals for our own tests and benchmarks. Not for applications.
#pragma once

#include <functional>
#include <lifering/cluster.hpp>
#include <memory>

namespace lifering::cluster_detail {

struct member_threads;

/// One protocol thread and one thread for listeners, which any number of members share. If each of
/// hundreds of members had its own threads, a benchmark would measure only the scheduler.
class LIFERING_API shared_threads {
 public:
  shared_threads();

  /// Creates a member that runs on the shared threads. Destroy it before this object.
  std::unique_ptr<cluster> make_member(options config) const;

 private:
  std::shared_ptr<member_threads> threads_;
};

/// These override the time for which changes are coalesced before a ring is built, and the size of
/// the event queue. Call them before the port is opened.
LIFERING_API void set_ring_coalescing_time(const cluster& member, std::chrono::milliseconds time);
LIFERING_API void set_event_queue_size(const cluster& member, std::size_t events);

/// Calls `work` on the protocol's thread of a running member. While it blocks, the member is frozen
/// as by SIGSTOP: its port stays open, and nothing responds there.
LIFERING_API void post_to_protocol_thread(const cluster& member, std::function<void()> work);

}  // namespace lifering::cluster_detail
