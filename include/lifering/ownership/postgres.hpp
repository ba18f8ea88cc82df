// PostgreSQL as the lease store of lifering::ownership. Link lifering::postgres, which needs libpq.
//
//     lifering::ownership keys(cluster, lifering::postgres_lease_store("host=db"), handlers);
//
// The server must be PostgreSQL 13 or later. **Use synchronous replication if it can fail over.**
// An asynchronous replica can undo acknowledged writes; see <lifering/ownership.hpp>. PgBouncer
// works, also in transaction mode. Give the leases a separate pool, so that renewals don't wait
// behind slow queries.
//
// The table is created if it doesn't exist. If the role lacks that privilege, create it yourself,
// and grant SELECT, INSERT, UPDATE and DELETE on it:
//
//     CREATE TABLE lifering_leases (lease_group text, key text, version text NOT NULL,
//                                   value text NOT NULL, PRIMARY KEY (lease_group, key));
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Creates a thread-safe store that keeps leases in one table. `connection` is a libpq connection
/// string or URI. If it lists several hosts, the store uses the first one that responds and accepts
/// writes. To rotate the password without a restart, use `passfile=PATH`.
///
/// Throws errc::invalid_option if `connection` is malformed, or `table` is not `[schema.]name` in
/// a-z, 0-9 and '_'.
LIFERING_API std::shared_ptr<lease_store> postgres_lease_store(
    const std::string& connection, const std::string& table = "lifering_leases");

}  // namespace lifering
