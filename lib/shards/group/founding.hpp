// Decides when nodes that have no group found one.
#pragma once

#include "shards/group/discovery.hpp"
#include "shards/group/roster.hpp"

namespace lifering::shards::detail {

class founding {
 public:
  founding(const context& shared, const discovery& gossip, const roster& members)
      : shared_(shared), gossip_(gossip), roster_(members) {}

  void allow(bool allowed) { allowed_ = allowed; }
  bool is_due() const;

 private:
  const context& shared_;
  const discovery& gossip_;
  const roster& roster_;
  bool allowed_ = false;
};

}  // namespace lifering::shards::detail
