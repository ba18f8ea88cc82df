// A ring together with the members from which it was built, published in one atomic step. So a
// reader gets a key's owner and that member's addresses without a lock, and they always match.
#pragma once

#include <atomic>
#include <cstddef>
#include <lifering/cluster/event.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/lifecycle/owned_keys.hpp"
#include "cluster/lifecycle/present_members.hpp"
#include "ring/publication/publication.hpp"
#include "ring/snapshot.hpp"

namespace lifering::cluster_detail {

/// Any thread may read. Only one thread at a time may call the functions from stage() on.
class published_ring {
 public:
  /// Creates the ring of `service`, or the cluster ring if `service` is empty, as yet without
  /// members. `placement` says how keys are mapped to members.
  published_ring(std::string_view service, const placement_options& placement,
                 std::string_view own_name);

  /// A ring_view may outlive this object. The ring data that it refers to is then moved to a global
  /// list, from which the destructor of another published_ring frees it once the view is gone.
  ~published_ring();

  const std::string& service() const noexcept { return service_; }

  ring_view view() const noexcept {
    // A hazard pointer, which keeps the state alive for as long as the view exists.
    const auto pin = published_.acquire();
    return ring_detail::snapshot::as_view(pin.state->ring.get(), pin.hazard);
  }
  member_view owner(std::string_view key) const;
  std::vector<member> owners(std::string_view key, std::size_t n) const;
  std::size_t owners(std::string_view key, std::span<member_view> out) const;
  /// See owned_keys::since().
  std::optional<std::uint64_t> owned_since(std::string_view key, token_state tokens) const noexcept;

  /// Builds the ring of these members for publish(), and returns the event if it differs from the
  /// last one. Throws as hash_ring::assign() does, and then changes nothing.
  std::optional<ring_event> stage(const present_members::list& members, revision number);

  /// Unless a ring is staged, stages the current one with this member list. If a ring node has no
  /// member in that list, as after a failed build, owner() and owners() leave it out.
  void stage_members(const present_members::list& members);

  /// Makes what is staged visible to the readers.
  void publish();

  void rebuild(const present_members::list& members, revision number) {
    stage(members, number);
    publish();
  }

  /// Appends an event that moves nothing, if this member has acquired a key in the revision
  /// `acquired_since` or later, and `events` has none for this ring yet. For the writer only.
  void add_token_event(revision acquired_since, std::vector<ring_event>& events) const;

 private:
  /// One version of the ring, with the member list that belongs to it.
  struct state {
    state(std::shared_ptr<const ring_detail::snapshot> built, present_members::list present,
          std::shared_ptr<const owned_keys> keys);
    ~state();
    const member* member_of(const ring_node& node) const;
    /// Calls `visit` with the member of each of the key's first `n` nodes.
    void visit_owners(std::string_view key, std::size_t n, auto visit) const;

    const std::shared_ptr<const ring_detail::snapshot> ring;
    const present_members::list members;
    const std::shared_ptr<const owned_keys> owned;
    /// A cache of the lifering::member for each ring node, indexed by the node's number. An entry
    /// is null until a reader needs it, because a lifering::member is several times larger than the
    /// compact record from which it is decoded, and most are never needed.
    mutable std::vector<std::atomic<const member*>> decoded;
  };

  /// The event for the step from the published ring to `next`.
  ring_event event_for(const ring_detail::snapshot& next, double moved) const;

  const std::string service_;  ///< The name of the ring's service; empty for the cluster ring.
  const std::string own_name_;
  /// The current ring and member list, which any thread can read without a lock.
  ring_detail::publication<state> published_;
  std::shared_ptr<const state> staged_;
};

}  // namespace lifering::cluster_detail
