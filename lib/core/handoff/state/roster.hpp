// Which peers have come and gone, and whether this member is on the larger side of a partition that
// is healing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "handoff/state/context.hpp"

namespace lifering::handoff_detail {

class roster {
 public:
  struct news {
    bool has_departure = false;
    bool has_failure = false;  ///< A peer has gone without a drain.
    bool has_return = false;   ///< Such a peer is back.
  };

  explicit roster(const context& shared) : context_(shared) {}

  /// Follows a new view.
  news observe();
  /// Makes the peers that have returned a part of our side.
  void end_heal();

  /// The name of a present process, or null.
  const std::string* name_of(process_id process) const;
  /// A present peer's process, or 0.
  process_id process_named(std::string_view name) const;
  bool has_failed(process_id process) const;
  /// How long this process has been present, or 0 if it is suspected.
  milliseconds known_for(process_id process) const;

  bool has_lost_peers() const { return lost_ > 0; }
  /// Whether a peer has gone without a drain, and has not returned.
  bool has_seen_failure() const { return peers_.size() > context_.cluster.peers.size(); }
  bool is_healing() const { return returned_ > 0; }
  /// The present members, without those that have returned.
  std::uint32_t side() const;
  /// Whether our side outnumbers the peers that were lost together with those that have returned.
  bool is_larger() const;

 private:
  enum class standing : std::uint8_t { present, lost, returned };
  struct peer {
    std::string name;
    standing state = standing::present;
    bool is_draining = false;
    instant arrived_at{};
    instant lost_at{};
  };

  /// The same as the default of `limits.tombstones`.
  static constexpr std::size_t max_lost = 4096;

  const context& context_;
  std::map<process_id, peer> peers_;
  std::size_t lost_ = 0;
  std::size_t returned_ = 0;
};

}  // namespace lifering::handoff_detail
