// Converts a member's options into those of its network driver.
#pragma once

#include <lifering/cluster/options.hpp>

#include "net/driver.hpp"

namespace lifering::cluster_detail {

/// Sets the fields that depend only on `config`, which must be valid.
net::driver_options to_network_options(const options& config);

}  // namespace lifering::cluster_detail
