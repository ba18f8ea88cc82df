// Internal, and not installed. The commands of the control API and the command-line tools that
// differ from the application's calls.
#pragma once

#include <chrono>
#include <lifering/cluster.hpp>

#include "internal/diagnostics.hpp"

namespace lifering {

/// A cheap reference to a cluster object, with its rules for threads and errors.
class LIFERING_API operator_commands {
 public:
  explicit operator_commands(const cluster& member) noexcept : cluster_(&member) {}

  /// Takes the place of cluster::serve() if an operator will uncordon this member, so that the
  /// missing call is not reported as a mistake.
  void stay_joining() const;

  /// An operator's cluster::serve(). If the member was already asked to serve, it also starts a
  /// cluster without its seeds, and serves below its quorum until that is next met. It also
  /// calls component::on_uncordon(). A member that has never served still waits for its
  /// application's call to serve, and for its health checks.
  void uncordon() const;

  /// Waits until all peers have confirmed this member's own changes. Unlike
  /// cluster::await_agreement(), it doesn't need equal rings, so it succeeds even while other
  /// members keep changing.
  peer_confirmations confirmed(std::chrono::milliseconds timeout) const;

  /// Like the functions of `cluster`, for the tools that list the lagging peers in JSON.
  peer_confirmations await_agreement(std::chrono::milliseconds timeout) const;
  peer_confirmations leave(std::chrono::milliseconds timeout) const;

 private:
  const cluster* cluster_;
};

}  // namespace lifering
