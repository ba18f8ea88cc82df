// Gets rid of the backups that no holder keeps current. Only a segment's owner knows whether one is
// still needed, or has changes that it lacks, so we ask it until it can tell.
#pragma once

#include "handoff/peers/links.hpp"
#include "handoff/peers/mover.hpp"
#include "handoff/state/holdings.hpp"

namespace lifering::handoff_detail {

class audit {
 public:
  audit(context& shared, const roster& peers, holdings& held, links& connections, mover& outgoing)
      : context_(shared), roster_(peers), held_(held), links_(connections), mover_(outgoing) {}

  void on_reply(const link& from, const pb::Reply& reply);
  void advance();
  instant next_deadline() const { return next_at_; }

  /// Whether we have a backup that an owner which responds may need. Linear in the segments.
  bool has_needed_backup() const;

 private:
  /// Returns whether the owner can be asked about the backup. Otherwise, this decides alone.
  bool review(std::uint32_t segment, link& owner);

  context& context_;
  const roster& roster_;
  holdings& held_;
  links& links_;
  mover& mover_;
  instant next_at_ = instant::max();
  instant earliest_{};
  milliseconds interval_ = retry_delay;
};

}  // namespace lifering::handoff_detail
