// A ring together with the members from which it was built, published in one atomic step. So a
// reader gets a key's owner and that member's addresses without a lock, and they always match.
#pragma once

#include <atomic>
#include <cstddef>
#include <lifering/cluster/event.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/events/present_members.hpp"
#include "ring/publication/publication.hpp"
#include "ring/snapshot.hpp"

namespace lifering::cluster_detail {

/// Any thread may read. Only one thread at a time may call rebuild() or set_members().
class published_ring {
 public:
  /// An empty ring of that service, or the cluster ring if `service` is empty. `placement` applies
  /// unless the members of a service ring ask for a number of segments.
  published_ring(std::string_view service, const placement_options& placement);

  /// Views may outlive this object. What they refer to is then freed by a later destructor.
  ~published_ring();

  const std::string& service() const noexcept { return service_; }

  ring_view view() const noexcept {
    const auto pin = published_.acquire();
    return ring_detail::snapshot::as_view(pin.state->ring.get(), pin.hazard);
  }
  member_view owner(std::string_view key) const;
  std::vector<member> owners(std::string_view key, std::size_t n) const;

  /// Publishes the ring of these members, and returns the event if it differs from the last one.
  /// Throws as hash_ring::assign() does, and then changes nothing.
  std::optional<ring_event> rebuild(const present_members::list& members);

  /// Publishes members whose changes don't affect the ring. A node of the ring that is not among
  /// them, as after a rebuild that has failed, is left out by owner() and owners().
  void set_members(const present_members::list& members);

 private:
  struct state {
    state(std::shared_ptr<const ring_detail::snapshot> built, present_members::list present);
    ~state();
    const member* member_of(const ring_node& node) const;

    const std::shared_ptr<const ring_detail::snapshot> ring;
    const present_members::list members;
    /// The public form of each node's record, by node number. The first reader that needs one makes
    /// it, because it is several times larger than the record, and most are never asked for.
    mutable std::vector<std::atomic<const member*>> decoded;
  };

  const std::string service_;
  const placement_options placement_;
  ring_detail::publication<state> published_;
};

}  // namespace lifering::cluster_detail
