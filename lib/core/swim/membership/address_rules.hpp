// Which addresses a member of this cluster can have. Loopback addresses are accepted only while all
// members run on a single host.
#pragma once

#include <string_view>

#include "swim/membership/failure_detector.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

class address_rules {
 public:
  address_rules(shared_state& shared, failure_detector& detector) noexcept
      : shared_(shared), detector_(detector) {}

  /// The reason why no member can have that address, or an empty text if one can.
  std::string_view problem_of(const endpoint& address) const;
  /// Called when a record has been stored at index `id` of the member table.
  void on_record(member_index id);

 private:
  shared_state& shared_;
  failure_detector& detector_;
  bool spans_hosts_ = false;  ///< A member on another host has been admitted.
};

}  // namespace lifering::swim
