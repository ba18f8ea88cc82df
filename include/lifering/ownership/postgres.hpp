// PostgreSQL as the lease store of lifering::ownership. Link lifering::postgres, which needs libpq.
//
//     lifering::ownership keys(cluster, lifering::postgres_lease_store("host=db"), handlers);
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Creates a store that keeps leases in one table of PostgreSQL 13 or later. It is thread-safe.
///
/// `connection` is a libpq connection string or URI. If it lists several hosts, the store uses the
/// first one that responds and accepts writes. `connect_timeout` has no effect. To rotate the
/// password without a restart, use `passfile=PATH`, which is read for every new connection.
///
/// PgBouncer works, also in transaction mode. Give the leases their own pool, so that renewals
/// don't wait behind slow queries. A failover to an asynchronous replica can undo acknowledged
/// writes; see <lifering/ownership.hpp>.
///
/// The table is created if it doesn't exist. If the role lacks that privilege, create it yourself,
/// and grant SELECT, INSERT, UPDATE and DELETE on it:
///
///     CREATE TABLE lifering_leases (lease_group text, key text, version text NOT NULL,
///                                   value text NOT NULL, PRIMARY KEY (lease_group, key));
///
/// Throws errc::invalid_option if `connection` is malformed, or `table` is not `[schema.]name` in
/// a-z, 0-9 and '_'.
LIFERING_API std::shared_ptr<lease_store> postgres_lease_store(
    const std::string& connection, const std::string& table = "lifering_leases");

}  // namespace lifering
