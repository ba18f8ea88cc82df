// Checks that options::validate() and the functions of a running cluster have in common.
#pragma once

#include <cstddef>
#include <lifering/cluster.hpp>
#include <lifering/cluster/options.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "cluster/routing/pins.hpp"
#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// The version of this build, such as "0.1.0".
std::string library_version();

/// Our own record as the options describe it.
swim::record_fields initial_record(const options& given);

/// Checks the metadata and service addresses of our record against their limits, and that the
/// record fits into a datagram. If it doesn't fit, the problem has the code `if_too_large`.
std::optional<problem> check_record(const options& given, const swim::record_fields& record,
                                    errc if_too_large);

/// Applies the metadata and service addresses of `change` to `record`, and checks the result.
std::optional<problem> apply_update(const options& given, const member_update& change,
                                    swim::record_fields& record);

/// Likewise for a change of the claims.
std::optional<problem> apply_claim_change(const options& given, const claim_change& change,
                                          swim::record_fields& record);

/// A problem whose message gives the size of a value and its limit.
problem too_long(errc code, std::string_view what, std::size_t size, std::size_t max);

/// The clause ", whose port is above 65535" if that is true of the address, else an empty string.
std::string port_fault(std::string_view address);

}  // namespace lifering::cluster_detail
