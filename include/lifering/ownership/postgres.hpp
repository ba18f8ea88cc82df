// PostgreSQL as the lease store of lifering::ownership. Link lifering::postgres, which needs libpq.
//
//     lifering::ownership tenants(cluster, lifering::postgres_lease_store("host=db dbname=shop"),
//                                 handlers);
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Makes a store that keeps leases in one table of PostgreSQL 13 or later. It is thread-safe.
///
/// `connection` is a connection string or URI of libpq, and libpq's environment variables apply. Of
/// several hosts, or addresses of one name, the first that answers and accepts writes is chosen.
/// The one that was used last is tried first, and each gets 250 ms before the next is tried beside
/// it, so a silent server or name costs no lease. `connect_timeout` has no effect.
///
/// Each call is one transaction, at the level READ COMMITTED whatever the default is. It keeps
/// nothing in the session, so PgBouncer may stand in between, also in its transaction mode. But
/// give the leases a pool of their own there, by another user or another name for the database.
/// Otherwise renewals wait behind the service's slow queries. The server is told to give up when
/// the call does, so a locked table doesn't collect connections.
///
/// To rotate the password without a restart, keep it in a file, and write `passfile=PATH` instead
/// of `password=...`. libpq reads that file for every new connection, provided that only its owner
/// may read it (mode 0600). Its line is `*:*:*:USER:PASSWORD`. Open connections outlast the change.
///
/// The table is created if it doesn't exist. If the role may not do that, create it yourself, and
/// grant SELECT, INSERT, UPDATE and DELETE on it:
///
///     CREATE TABLE lifering_leases (lease_group text, key text, version text NOT NULL,
///                                   value text NOT NULL, PRIMARY KEY (lease_group, key));
///
/// A failover to an *asynchronous* replica can undo acknowledged writes. <lifering/ownership.hpp>
/// says what that can cost.
///
/// Throws std::system_error with errc::invalid_option if libpq can't read `connection`, or if
/// `table` is not a name of a-z, 0-9 and '_', with an optional schema and a dot in front.
LIFERING_API std::shared_ptr<lease_store> postgres_lease_store(
    const std::string& connection, const std::string& table = "lifering_leases");

}  // namespace lifering
