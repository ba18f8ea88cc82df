// Checks that options::validate() and the functions of a running cluster have in common.
#pragma once

#include <cstddef>
#include <functional>
#include <lifering/cluster.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// The data that this member gossips about itself at its start (its record), taken from the
/// options.
swim::record_fields initial_record(const options& config);

/// Checks that the placement accepts this member with that weight.
std::optional<problem> check_weight(const options& config, lifering::weight weight);

/// Checks the metadata and service addresses of our record against their limits, and that the
/// record fits into a datagram. If it doesn't fit, the problem has the code `if_too_large`.
std::optional<problem> check_record(const options& config, const swim::record_fields& record,
                                    errc if_too_large);

/// Applies the metadata and service addresses of `change` to `record`, and checks the result
/// and the new weight.
std::optional<problem> apply_update(const options& config, const member_update& change,
                                    swim::record_fields& record);

/// An edit of this member's claims: the keys and segments that are explicitly assigned to it.
using claim_change = std::function<void(ring_claims&)>;

/// Changes the keys and segments that `record` claims, and checks that the result is within the
/// limits.
std::optional<problem> apply_claim_change(const options& config, const claim_change& change,
                                          swim::record_fields& record);

/// Returns a problem if `size` exceeds `max`. Its message names the value as `what`, and gives both
/// numbers.
std::optional<problem> check_size(errc code, std::string_view what, std::size_t size,
                                  std::size_t max);

}  // namespace lifering::cluster_detail
