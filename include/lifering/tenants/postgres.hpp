// PostgreSQL as the state store of lifering::tenants. Link lifering::postgres, which needs libpq.
#pragma once

#include <lifering/tenants/state_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Creates a store that keeps each tenant in a row of `table`, whose name has up to 48 characters.
/// It opens a connection for each concurrent call. What <lifering/ownership/postgres.hpp>
/// says about connection strings, PgBouncer, passwords and exceptions applies here too.
///
/// Three more tables have the same name followed by `_responses`, `_erasures` and `_groups`. All
/// are created if they don't exist. The guide's page "Managing tenant data" describes them, and has
/// the statements for a role that may not create tables.
///
/// Every save is flushed to disk, even if `synchronous_commit` is off. A failover can lose saves
/// unless the standby is synchronous.
LIFERING_API std::shared_ptr<state_store> postgres_state_store(
    const std::string& connection, const std::string& table = "lifering_tenants");

}  // namespace lifering
