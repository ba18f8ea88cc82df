// A state store in a table of PostgreSQL. Each call is one statement, however many writes it has.
#include "stores/postgres.hpp"

#include <lifering/tenants/postgres.hpp>
#include <memory>

#include "base/bytes.hpp"
#include "base/system/clock_and_seed.hpp"

namespace lifering::tenants_detail {
namespace {

using std::chrono::milliseconds;

std::string as_int8(std::int64_t number) {
  std::string bytes;
  base::append_big_endian(bytes, static_cast<std::uint64_t>(number), 8);
  return bytes;
}

/// One field of all writes, as an array in PostgreSQL's binary format.
template <class Field>
std::string as_array(std::span<const state_write> writes, Field state_write::*field) {
  constexpr bool is_number = std::is_integral_v<Field>;
  constexpr std::size_t dimensions = 1, flags = 0, type = is_number ? 20 : 17, first_index = 1;
  std::string bytes;
  for (const std::size_t each : {dimensions, flags, type, writes.size(), first_index})
    base::append_big_endian(bytes, each, 4);
  for (const state_write& each : writes) {
    if constexpr (is_number) {
      base::append_big_endian(bytes, 8, 4);
      bytes += as_int8(each.*field);
    } else {
      base::append_big_endian(bytes, (each.*field).size(), 4);
      bytes += each.*field;
    }
  }
  return bytes;
}

class postgres_states final : public state_store {
 public:
  postgres_states(const std::string& connection, const std::string& table)
      : table_(table), pool_(connection, table, "the state store") {}

  result<state_record> load(const std::string& group, std::string_view key,
                            milliseconds timeout) override {
    return stores::as_result([&] {
      const stores::postgres_answer got = run(load_, {group, key}, timeout);
      if (got.rows() == 0) return state_record{};
      return state_record{static_cast<std::int64_t>(base::read_big_endian(got.at(0, 0))),
                          std::string(got.at(0, 1))};
    });
  }

  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 milliseconds timeout) override {
    // Each save takes an advisory lock with this thread's random id. If a synchronous standby is
    // down, a commit hangs despite statement_timeout, and keeps its connection. The thread's
    // retries then wait for the lock, where they do time out, so they can't use up the server's
    // connections.
    thread_local const std::string lock = as_int8(static_cast<std::int64_t>(base::random_seed()));
    return stores::as_result([&] {
      const stores::postgres_answer got = run(
          save_,
          {group, as_array(writes, &state_write::key), as_array(writes, &state_write::old_version),
           as_array(writes, &state_write::new_version), as_array(writes, &state_write::bytes),
           lock},
          timeout);
      std::vector<bool> made(writes.size());
      for (std::size_t i = 0; i < writes.size(); ++i) {
        for (int row = 0; row < got.rows() && !made[i]; ++row)
          made[i] = got.at(row, 0) == writes[i].key;
      }
      return made;
    });
  }

 private:
  stores::postgres_answer run(const std::string& statement,
                              const std::vector<std::string_view>& parameters,
                              milliseconds timeout) {
    const stores::deadline_type deadline = stores::deadline_after(timeout);
    const auto execute = [&](stores::postgres_connection& link) {
      // Set our timeout on the server. Also forbid sequential scans, or a query plan that was
      // cached while the table was empty would never use the index.
      if (link.is_new() && link.is_direct(deadline)) {
        link.query("SET statement_timeout = " + std::to_string(timeout.count()) +
                       "; SET default_transaction_isolation = 'read committed'; SET jit = off"
                       "; SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off",
                   deadline);
      }
      return link.execute(statement, parameters, deadline);
    };
    return pool_.run(deadline, execute, [&](auto& link) { return link.query(create_, deadline); });
  }

  const std::string table_;
  const std::string create_ = "CREATE TABLE IF NOT EXISTS " + table_ +
                              " (tenant_group bytea, key bytea, version bigint NOT NULL,"
                              " record bytea NOT NULL, PRIMARY KEY (tenant_group, key))";
  const std::string load_ = "SELECT version, record FROM " + table_ +
                            " WHERE tenant_group = $1::bytea AND key = $2::bytea";
  /// The subquery `held` locks the rows that have the expected old version. It skips rows that
  /// another transaction has locked, so that one tenant can't delay the others. The INSERT then
  /// replaces the locked rows, and creates the new ones.
  const std::string save_ =
      "WITH writes AS MATERIALIZED (SELECT w.* FROM (SELECT pg_advisory_xact_lock($6::int8), "
      "CASE current_setting('synchronous_commit') WHEN 'off' "
      "THEN set_config('synchronous_commit', 'on', true) END) AS setup, "
      "unnest($2::bytea[], $3::int8[], $4::int8[], $5::bytea[]) AS w (key, before, after, "
      "record)), "
      "held AS MATERIALIZED (SELECT w.* FROM writes AS w, LATERAL (SELECT FROM " +
      table_ +
      " WHERE tenant_group = $1::bytea AND key = w.key AND version = w.before "
      "FOR NO KEY UPDATE SKIP LOCKED) AS locked) INSERT INTO " +
      table_ +
      " AS t (tenant_group, key, version, record) SELECT $1::bytea, key, after, record "
      "FROM (TABLE held UNION ALL SELECT * FROM writes WHERE before = 0) AS w "
      "ON CONFLICT (tenant_group, key) DO UPDATE SET version = excluded.version, "
      "record = excluded.record WHERE t.key IN (SELECT key FROM held) RETURNING key";
  stores::postgres_pool pool_;
};

}  // namespace
}  // namespace lifering::tenants_detail

std::shared_ptr<lifering::state_store> lifering::postgres_state_store(const std::string& connection,
                                                                      const std::string& table) {
  return std::make_shared<tenants_detail::postgres_states>(connection, table);
}
