// A state store for lifering::tenants that needs no server. Link lifering::sqlite, which needs
// SQLite. With file_lease_store(), it suits members that run on one host.
#pragma once

#include <lifering/tenants/state_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Returns a store that uses the database file `path`. Its first call creates the file and the
/// tables, which "Managing tenant data" in the guide describes. The directory must exist, on a
/// local file system. Every save is flushed to disk. SQLite allows one writer at a time, so a
/// member that is paused during a save blocks the changes of all other members. Erasing a tenant
/// that has very many stored responses has the same effect. Throws std::system_error with
/// errc::invalid_option if `path` is empty or ":memory:".
LIFERING_API std::shared_ptr<state_store> sqlite_state_store(const std::string& path);

}  // namespace lifering
