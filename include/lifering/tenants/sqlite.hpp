// A state store for lifering::tenants that needs no server. Link lifering::sqlite, which needs
// SQLite. With file_lease_store(), it suits members that run on one host.
#pragma once

#include <lifering/tenants/state_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Makes a store in the database file `path`, and creates that and the tables at its first call.
/// The guide's page "Your tenants' data" describes them. The folder must exist, on a local file
/// system. Every save waits for the disk. SQLite has one writer at a time, so a member that freezes
/// during a save holds up the changes of all others. So does the erasure of a tenant that has very
/// many stored responses. Throws std::system_error with errc::invalid_option if `path` is empty or
/// ":memory:".
LIFERING_API std::shared_ptr<state_store> sqlite_state_store(const std::string& path);

}  // namespace lifering
