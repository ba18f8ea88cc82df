// Metadata that is too large to ride in gossip: a record then carries its hash, and each member
// pulls the bytes by stream, from the record's subject or from any peer that has them.
#pragma once

#include <cstdint>
#include <vector>

#include "swim/membership/membership.hpp"
#include "swim/membership/stream_sessions.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

class metadata_puller {
 public:
  metadata_puller(shared_state& shared, membership& members, stream_sessions& streams) noexcept
      : shared_(shared), members_(members), streams_(streams) {}

  /// A record was accepted; pulls its metadata if that is lacking.
  void on_record(row_id id);

  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  struct request {
    row_id id = no_row;
    std::uint64_t epoch = 0;
    std::uint64_t hash = 0;
    base::time_point next_try{};    ///< Applies while no pull is under way.
    base::time_point next_spare{};  ///< Applies while a pull is under way.
    unsigned tries = 0;
    unsigned under_way = 0;
  };

  bool still_wanted(const request& what) const noexcept;
  base::time_point due(const request& what) const noexcept;
  void pull(request& what);
  void ended(row_id id, std::uint64_t hash);

  shared_state& shared_;
  membership& members_;
  stream_sessions& streams_;
  std::vector<request> wanted_;  ///< At most one per row.
  std::size_t under_way_ = 0;

  /// Concurrent pulls: a burst of changes must not take all streams.
  static constexpr std::size_t pulls_max = 4;

  /// Under loss TCP backs off, so a second stream often overtakes the first. These are the limits
  /// of streams per record, and of such spare streams in all.
  static constexpr unsigned pulls_per_record_max = 3;
  static constexpr std::size_t spare_pulls_max = 4;
};

}  // namespace lifering::swim
