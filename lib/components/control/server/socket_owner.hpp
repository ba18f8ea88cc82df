// Finds out which user has connected to us over loopback.
#pragma once

#include <sys/types.h>

#include <optional>

namespace lifering::control {

/// The user who owns the other end of this TCP connection, according to sock_diag(7). Empty if that
/// end is closed or in another network namespace, or if the system doesn't say. Doesn't block.
std::optional<uid_t> owner_of_other_end(int socket);

}  // namespace lifering::control
