// PostgreSQL as the state store of lifering::tenants. Link lifering::postgres, which needs libpq.
#pragma once

#include <lifering/tenants/state_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Makes a store that keeps each tenant in a row of one table. It opens a connection for each call
/// that runs at a time. What <lifering/ownership/postgres.hpp> says about connection strings,
/// PgBouncer, passwords and exceptions applies here too.
///
/// The table is created if it doesn't exist. If the role may not do that, create it yourself, and
/// grant SELECT, INSERT and UPDATE on it:
///
///     CREATE TABLE lifering_tenants (tenant_group bytea, key bytea, version bigint NOT NULL,
///                                    record bytea NOT NULL, PRIMARY KEY (tenant_group, key));
///
/// Every save waits for the disk, even where `synchronous_commit` is off. Only a synchronous
/// standby keeps all of them through a failover.
LIFERING_API std::shared_ptr<state_store> postgres_state_store(
    const std::string& connection, const std::string& table = "lifering_tenants");

}  // namespace lifering
