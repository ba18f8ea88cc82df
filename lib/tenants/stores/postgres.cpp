// A state store in four PostgreSQL tables. Each load and each save is one statement, regardless of
// the number of tenants, so it takes one round trip and one commit.
#include "stores/postgres.hpp"

#include <lifering/tenants/postgres.hpp>
#include <memory>
#include <mutex>

#include "base/bytes.hpp"
#include "base/system/clock_and_seed.hpp"

namespace lifering::tenants_detail {
namespace {

using std::chrono::milliseconds;

// In the statements, {table} stands for the name of the table, and {name} for that name without its
// schema. `LATERAL (... LIMIT 1)` makes the planner look up each row in an index.

/// A tenant may have millions of responses, so an erasure blanks only the first 2000 itself. If
/// there may be more, it adds a row to {table}_erasures. Responses with a lower `version` then
/// count as blank, and remove_expired() blanks them in the order of their names, up to
/// `last_blanked` so far.
constexpr std::string_view create_sql = R"(
CREATE TABLE IF NOT EXISTS {table} (
  tenant_group text, key bytea, state bytea NOT NULL, expires_at timestamptz,
  version bigint NOT NULL DEFAULT extract(epoch FROM clock_timestamp()) * 1000000,
  PRIMARY KEY (tenant_group, key));
CREATE TABLE IF NOT EXISTS {table}_responses (
  tenant_group text, key bytea, name bytea, response bytea NOT NULL,
  expires_at timestamptz NOT NULL, version bigint NOT NULL, PRIMARY KEY (key, tenant_group, name));
CREATE TABLE IF NOT EXISTS {table}_erasures (
  tenant_group text, key bytea, version bigint NOT NULL, last_blanked bytea NOT NULL,
  PRIMARY KEY (tenant_group, key));
CREATE TABLE IF NOT EXISTS {table}_groups (
  tenant_group text PRIMARY KEY, cluster text NOT NULL, id bigint NOT NULL, edition bigint NOT NULL);
CREATE INDEX IF NOT EXISTS {name}_expiry ON {table} (expires_at) WHERE expires_at IS NOT NULL;
CREATE INDEX IF NOT EXISTS {name}_responses_expiry ON {table}_responses (expires_at))";

/// Begins each statement that writes, which must select from `setup`. $1 is own_lock().
///
/// If a synchronous standby is down, a commit hangs despite statement_timeout, and keeps its
/// connection. So each thread takes a separate advisory lock. Its retries then wait for the lock,
/// where they do time out, and can't use up the connections.
constexpr std::string_view writing_sql = R"(
WITH setup AS MATERIALIZED (
  SELECT pg_advisory_xact_lock($1::int8), CASE current_setting('synchronous_commit')
    WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END))";

constexpr std::string_view read_group_sql =
    "SELECT cluster, id, edition, now() FROM {table}_groups WHERE tenant_group = $1::text";
constexpr std::string_view add_group_sql = R"(
INSERT INTO {table}_groups (tenant_group, cluster, id, edition)
SELECT $2::text, $3::text, $4::int8, $5::int8 FROM setup ON CONFLICT DO NOTHING)";

/// Returns a row without a `name` for each query, and a row with a `name` for each response that
/// exists. $1 is the group. `query` is an index into the call's queries.
constexpr std::string_view load_sql = R"(
SELECT wanted.query, now() AS time, record.version,
  CASE WHEN record.version <> wanted.known_version THEN record.state END AS state,
  NULL::bytea AS name, NULL::bytea AS response, NULL::timestamptz AS expires_at
FROM unnest($2::int8[], $3::bytea[], $4::int8[]) AS wanted (query, key, known_version)
  LEFT JOIN LATERAL (SELECT version, state FROM {table}
    WHERE tenant_group = $1::text AND key = wanted.key LIMIT 1) AS record ON true
UNION ALL
SELECT wanted.query, NULL, NULL, NULL, wanted.name,
  CASE WHEN stored.version < (SELECT version FROM {table}_erasures
    WHERE tenant_group = $1::text AND key = wanted.key) THEN '' ELSE stored.response END,
  stored.expires_at
FROM unnest($5::int8[], $6::bytea[], $7::bytea[]) AS wanted (query, key, name),
  LATERAL (SELECT response, expires_at, version FROM {table}_responses
    WHERE tenant_group = $1::text AND key = wanted.key AND name = wanted.name LIMIT 1) AS stored)";
/// The result columns of `load_sql`.
namespace load_column {
enum : int { query, time, version, state, name, response, expires_at };
}

/// Defines `made`, the keys whose writes were made. $2 is the group. It checks the three conditions
/// of a state_write in the steps `allowed` and `locked`.
///
/// A response that is added after this statement's snapshot comes with a new version, so `locked`
/// rejects its tenant's write too.
constexpr std::string_view save_sql = R"(,
writes AS (
  SELECT * FROM unnest($3::bytea[], $4::int8[], $5::int8[], $6::bytea[], $7::timestamptz[])
    AS writes (key, old_version, new_version, state, deadline)),
responses AS MATERIALIZED (
  SELECT * FROM unnest($8::bytea[], $9::bytea[], $10::bytea[], $11::timestamptz[], $12::int8[])
    AS responses (key, name, response, expires_at, version)),
-- The tenants for which one of the new responses exists already.
duplicates AS (
  SELECT responses.key FROM responses, LATERAL (SELECT FROM {table}_responses
    WHERE tenant_group = $2::text AND key = responses.key AND name = responses.name
    LIMIT 1) AS stored),
allowed AS MATERIALIZED (
  SELECT writes.* FROM setup, writes
  WHERE clock_timestamp() < deadline AND key <> ALL (ARRAY(TABLE duplicates))),
-- Skip the rows that another transaction has locked, so that one tenant can't delay the others.
locked AS MATERIALIZED (
  SELECT allowed.* FROM allowed, LATERAL (SELECT FROM {table}
    WHERE tenant_group = $2::text AND key = allowed.key AND version = allowed.old_version
    FOR NO KEY UPDATE SKIP LOCKED) AS record),
-- Replace the locked records, and create the new ones unless they exist. The states of the keys in
-- $13 are kept, so PostgreSQL doesn't write their TOAST chunks again.
made AS (
  INSERT INTO {table} AS record (tenant_group, key, version, state, expires_at)
  SELECT $2::text, key, new_version, state,
    CASE state WHEN '' THEN clock_timestamp() + interval '60 seconds' END
  FROM (TABLE locked UNION ALL SELECT * FROM allowed WHERE old_version = 0) AS accepted
  ON CONFLICT (tenant_group, key) DO UPDATE
  SET version = excluded.version,
    state = CASE WHEN record.key = ANY ($13::bytea[]) THEN record.state ELSE excluded.state END,
    expires_at = CASE WHEN record.key <> ALL ($13::bytea[]) THEN excluded.expires_at END
  WHERE record.key IN (SELECT key FROM locked) RETURNING key),
added AS (
  INSERT INTO {table}_responses (tenant_group, key, name, response, expires_at, version)
  SELECT $2::text, * FROM responses WHERE key = ANY (ARRAY(TABLE made))))";
static_assert(state_store::empty_record_time == std::chrono::seconds(60));

/// Follows `save_sql` if there are erasures, whose keys are $14. Like every part of a statement, it
/// doesn't see the responses that another part adds.
constexpr std::string_view erase_sql = R"(,
earlier AS MATERIALIZED (
  SELECT allowed.key, allowed.new_version, stored.ctid AS row_id
  FROM allowed, LATERAL (SELECT ctid FROM {table}_responses
    WHERE tenant_group = $2::text AND key = allowed.key LIMIT 2000) AS stored
  WHERE allowed.key = ANY ($14::bytea[]) AND allowed.key = ANY (ARRAY(TABLE made))),
blanked AS (
  UPDATE {table}_responses SET response = ''
  WHERE ctid = ANY (ARRAY(SELECT row_id FROM earlier)) AND response <> ''),
unfinished AS (
  INSERT INTO {table}_erasures (tenant_group, key, version, last_blanked)
  SELECT $2::text, key, new_version, '' FROM earlier
  GROUP BY key, new_version HAVING count(*) = 2000
  ON CONFLICT (tenant_group, key) DO UPDATE SET version = excluded.version, last_blanked = ''))";

/// Blanks the next 2000 responses of one unfinished erasure. Returns a row if there was one.
constexpr std::string_view continue_erasure_sql = R"(,
erasure AS MATERIALIZED (
  SELECT erasure.ctid AS row_id, erasure.* FROM setup, {table}_erasures AS erasure
  LIMIT 1 FOR UPDATE OF erasure SKIP LOCKED),
chunk AS MATERIALIZED (
  SELECT stored.ctid AS row_id, stored.name, stored.version < erasure.version AS is_erased
  FROM erasure, LATERAL (SELECT ctid, name, version FROM {table}_responses
    WHERE tenant_group = erasure.tenant_group AND key = erasure.key AND name > erasure.last_blanked
    ORDER BY name LIMIT 2000) AS stored),
blanked AS (
  UPDATE {table}_responses SET response = ''
  WHERE ctid = ANY (ARRAY(SELECT row_id FROM chunk WHERE is_erased)) AND response <> ''),
advanced AS (
  UPDATE {table}_erasures SET last_blanked = (SELECT name FROM chunk ORDER BY name DESC LIMIT 1)
  WHERE ctid = (SELECT row_id FROM erasure) AND EXISTS (TABLE chunk)),
finished AS (
  DELETE FROM {table}_erasures
  WHERE ctid = (SELECT row_id FROM erasure) AND NOT EXISTS (TABLE chunk))
SELECT FROM erasure)";

/// These two delete up to 2000 rows that have expired at $2 or later, the oldest first. They are
/// followed by `deleted_sql`.
constexpr std::string_view delete_records_sql = R"(,
deleted AS (
  DELETE FROM {table} WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM {table}
    WHERE EXISTS (TABLE setup) AND expires_at BETWEEN $2::timestamptz AND now() AND state = ''
    ORDER BY expires_at LIMIT 2000 FOR UPDATE SKIP LOCKED)) RETURNING expires_at))";
constexpr std::string_view delete_responses_sql = R"(,
deleted AS (
  DELETE FROM {table}_responses WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM {table}_responses
    WHERE EXISTS (TABLE setup) AND expires_at BETWEEN $2::timestamptz AND now()
    ORDER BY expires_at LIMIT 2000 FOR UPDATE SKIP LOCKED)) RETURNING expires_at))";
/// Returns whether more rows may be left, and where the next sweep should begin. Sweeps overlap by
/// 10 s, for the rows that were locked or not yet committed.
constexpr std::string_view deleted_sql = R"(
SELECT count(*) = 2000,
  CASE count(*) WHEN 2000 THEN max(expires_at) ELSE now() - interval '10 seconds' END
FROM deleted)";

/// The settings for all statements. A direct connection keeps them. Behind a pooler, each
/// transaction sets them again.
///
/// The server gets our timeout too, so that a statement that we have abandoned doesn't keep its
/// connection. Only index scans are allowed, because a plan that was made for an empty table or
/// from old statistics would scan the whole table.
std::string settings_sql(milliseconds timeout, bool for_one_transaction) {
  return std::string("SELECT set_config(name, value, ") + (for_one_transaction ? "true" : "false") +
         ") FROM (VALUES ('statement_timeout', '" + std::to_string(timeout.count()) + R"('),
  ('default_transaction_isolation', 'read committed'), ('jit', 'off'),
  ('plan_cache_mode', 'force_generic_plan'), ('enable_seqscan', 'off'), ('enable_bitmapscan', 'off')
) AS settings (name, value))";
}

/// PostgreSQL counts microseconds from the year 2000.
constexpr store_time postgres_epoch{std::chrono::seconds(946'684'800)};

std::string as_int8(std::int64_t number) {
  std::string bytes;
  base::append_big_endian(bytes, static_cast<std::uint64_t>(number), 8);
  return bytes;
}

std::int64_t int8_of(std::string_view bytes) {
  return static_cast<std::int64_t>(base::read_big_endian(bytes));
}

/// In PostgreSQL's binary format, in which the extreme values are the two infinities.
std::string as_timestamp(store_time time) {
  if (time == store_time::max()) return as_int8(INT64_MAX);
  if (time == store_time::min()) return as_int8(INT64_MIN);
  return as_int8((time - postgres_epoch).count() * 1000);
}

store_time time_of(std::string_view bytes) {
  return postgres_epoch + milliseconds(int8_of(bytes) / 1000);
}

/// An array in PostgreSQL's binary format.
template <class Element>
class array_of {
 public:
  void add(Element value) {
    ++size_;
    if constexpr (std::is_same_v<Element, std::string_view>) {
      append(value);
    } else if constexpr (std::is_same_v<Element, store_time>) {
      append(as_timestamp(value));
    } else {
      append(as_int8(value));
    }
  }

  bool empty() const { return size_ == 0; }

  /// It is valid until the next add().
  std::string_view bytes() {
    constexpr std::size_t dimensions = 1, flags = 0, first_index = 1;
    constexpr std::size_t type = std::is_same_v<Element, std::string_view> ? 17
                                 : std::is_same_v<Element, store_time>     ? 1184
                                                                           : 20;
    std::string head;
    for (const std::size_t each : {dimensions, flags, type, size_, first_index})
      base::append_big_endian(head, each, 4);
    std::ranges::copy(head, bytes_.begin());
    return bytes_;
  }

 private:
  void append(std::string_view element) {
    base::append_big_endian(bytes_, element.size(), 4);
    bytes_ += element;
  }

  std::string bytes_ = std::string(20, '\0');
  std::size_t size_ = 0;
};

class postgres_states final : public state_store {
 public:
  postgres_states(const std::string& connection, const std::string& table)
      : table_(table), pool_(connection, table, "the state store") {
    // PostgreSQL truncates names to 63 bytes, and those of the other tables and indexes must
    // differ.
    if (table.size() - (table.find('.') + 1) <= 48) return;
    throw_if(
        problem{errc::invalid_option, "invalid table name " + base::quoted(table) +
                                          " for the state store; expected at most 48 characters"});
  }

  result<state_group> open_group(const std::string& group, const state_group& if_new,
                                 milliseconds timeout) override {
    const stores::deadline_type deadline = stores::deadline_after(timeout);
    return stores::as_result([&] {
      stores::postgres_response got = run(read_group_, {group}, timeout, deadline);
      if (got.rows() == 0) {
        run(add_group_,
            {own_lock(), group, if_new.cluster, as_int8(if_new.id), as_int8(if_new.edition)},
            timeout, deadline);
        got = run(read_group_, {group}, timeout, deadline);
      }
      if (got.rows() == 0)
        throw stores::store_error{
            errc::unreachable,
            "failed to read back a newly inserted row from table " + table_ + "_groups"};
      return state_group{std::string(got.at(0, 0)), int8_of(got.at(0, 1)), int8_of(got.at(0, 2)),
                         time_of(got.at(0, 3))};
    });
  }

  result<std::vector<state_record>> load(const std::string& group,
                                         std::span<const state_query> queries,
                                         milliseconds timeout) override {
    array_of<std::string_view> keys, response_keys, names;
    array_of<std::int64_t> indexes, versions, response_indexes;
    for (std::int64_t index = 0; const state_query& each : queries) {
      indexes.add(index);
      keys.add(each.key);
      versions.add(each.known_version);
      for (const std::string& name : each.response_names) {
        response_indexes.add(index);
        response_keys.add(each.key);
        names.add(name);
      }
      ++index;
    }
    return stores::as_result([&] {
      const stores::postgres_response got =
          run(load_,
              {group, indexes.bytes(), keys.bytes(), versions.bytes(), response_indexes.bytes(),
               response_keys.bytes(), names.bytes()},
              timeout);
      std::vector<state_record> records(queries.size());
      for (int row = 0; row < got.rows(); ++row) {
        const auto field = [&](int column) { return got.at(row, column); };
        state_record& record =
            records.at(static_cast<std::size_t>(int8_of(field(load_column::query))));
        if (field(load_column::name).empty()) {
          record.time = time_of(field(load_column::time));
          record.version = int8_of(field(load_column::version));  // NULL becomes 0.
          record.state = field(load_column::state);
        } else {
          record.responses.push_back({std::string(field(load_column::name)),
                                      std::string(field(load_column::response)),
                                      time_of(field(load_column::expires_at))});
        }
      }
      return records;
    });
  }

  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 milliseconds timeout) override {
    array_of<std::string_view> keys, states, response_keys, names, responses, unchanged, blanked;
    array_of<std::int64_t> old_versions, new_versions, response_versions;
    array_of<store_time> deadlines, expiries;
    for (const state_write& each : writes) {
      keys.add(each.key);
      old_versions.add(each.old_version);
      new_versions.add(each.new_version);
      states.add(each.is_state_unchanged ? "" : each.state);
      if (each.is_state_unchanged) unchanged.add(each.key);
      deadlines.add(each.deadline);
      if (each.blanks_responses) blanked.add(each.key);
      for (const stored_response& added : each.responses) {
        response_keys.add(each.key);
        names.add(added.name);
        responses.add(added.bytes);
        expiries.add(added.expires);
        response_versions.add(each.new_version);
      }
    }
    std::vector<std::string_view> parameters{own_lock(),           group,
                                             keys.bytes(),         old_versions.bytes(),
                                             new_versions.bytes(), states.bytes(),
                                             deadlines.bytes(),    response_keys.bytes(),
                                             names.bytes(),        responses.bytes(),
                                             expiries.bytes(),     response_versions.bytes(),
                                             unchanged.bytes()};
    if (!blanked.empty()) parameters.push_back(blanked.bytes());
    return stores::as_result([&] {
      const stores::postgres_response got =
          run(blanked.empty() ? save_ : save_and_erase_, parameters, timeout);
      std::vector<bool> made(writes.size());
      for (std::size_t i = 0; i < writes.size(); ++i) {
        for (int row = 0; row < got.rows() && !made[i]; ++row)
          made[i] = got.at(row, 0) == writes[i].key;
      }
      return made;
    });
  }

  result<bool> remove_expired(milliseconds timeout) override {
    const stores::deadline_type deadline = stores::deadline_after(timeout);
    const std::lock_guard lock(sweep_mutex_);
    return stores::as_result([&] {
      const bool has_records = continue_sweep(record_sweep_, timeout, deadline);
      const bool has_responses = continue_sweep(response_sweep_, timeout, deadline);
      const bool has_erasures = run(continue_erasure_, {own_lock()}, timeout, deadline).rows() != 0;
      return has_records || has_responses || has_erasures;
    });
  }

 private:
  /// The removal of one table's expired rows.
  ///
  /// While any snapshot is open, as during pg_dump, deleted rows stay in the index, and a scan from
  /// its start reads all of them again. So a sweep resumes where the last one has ended. A full
  /// scan is still needed for older rows, such as restored ones. Those scans are spaced by their
  /// cost.
  struct sweep {
    const std::string statement;
    store_time resume_at = store_time(milliseconds(base::wall_clock_ms()));
    bool has_more = false;
    base::time_point next_full_scan{};
  };
  static constexpr int pause_per_full_scan_time = 300;
  static constexpr std::chrono::minutes max_full_scan_pause{5};

  /// Returns whether more expired rows may be left.
  bool continue_sweep(sweep& state, milliseconds timeout, stores::deadline_type deadline) {
    const base::time_point began = base::boot_time();
    const bool is_full_scan = !state.has_more && began >= state.next_full_scan;
    const result<bool> ran = stores::as_result([&] {
      const std::string from = as_timestamp(is_full_scan ? store_time::min() : state.resume_at);
      const stores::postgres_response got =
          run(state.statement, {own_lock(), from}, timeout, deadline);
      state.resume_at = time_of(got.at(0, 1));
      return int8_of(got.at(0, 0)) != 0;
    });
    // Also after an error, so that a full scan that always times out can't stop all cleanup.
    if (is_full_scan) {
      state.next_full_scan =
          began + std::min<base::duration>(pause_per_full_scan_time * (base::boot_time() - began),
                                           max_full_scan_pause);
    }
    if (!ran) throw stores::store_error{ran.error(), ran.message()};
    return state.has_more = *ran;
  }

  /// The first parameter of `writing_sql`.
  static std::string_view own_lock() {
    thread_local const std::string lock = as_int8(static_cast<std::int64_t>(base::random_seed()));
    return lock;
  }

  /// Joins the fragments, and fills in the name of the table.
  std::string sql(std::initializer_list<std::string_view> fragments) const {
    std::string text;
    for (const std::string_view fragment : fragments)
      text += fragment;
    const auto replace = [&](std::string_view placeholder, const std::string& value) {
      for (std::size_t at = 0; (at = text.find(placeholder, at)) != text.npos;)
        text.replace(at, placeholder.size(), value);
    };
    replace("{table}", table_);
    replace("{name}", table_.substr(table_.find('.') + 1));
    return text;
  }

  stores::postgres_response run(const std::string& statement,
                                const std::vector<std::string_view>& parameters,
                                milliseconds timeout,
                                std::optional<stores::deadline_type> of_call = {}) {
    const stores::deadline_type deadline = of_call.value_or(stores::deadline_after(timeout));
    const auto execute = [&](stores::postgres_connection& connection) {
      const bool is_new = connection.is_new();
      if (!connection.is_direct(deadline))
        return connection.execute_after(settings_sql(timeout, true), statement, parameters,
                                        deadline);
      if (is_new) {
        stores::postgres_response set = connection.query(settings_sql(timeout, false), deadline);
        if (!set.error.empty()) return set;
      }
      return connection.execute(statement, parameters, deadline);
    };
    const auto create = [&](stores::postgres_connection& connection) {
      return connection.query("SET LOCAL statement_timeout = " + std::to_string(timeout.count()) +
                                  ';' + sql({create_sql}),
                              deadline);
    };
    return pool_.run(deadline, execute, create);
  }

  const std::string table_;
  const std::string read_group_ = sql({read_group_sql});
  const std::string add_group_ = sql({writing_sql, add_group_sql});
  const std::string load_ = sql({load_sql});
  const std::string save_ = sql({writing_sql, save_sql, " TABLE made"});
  const std::string save_and_erase_ = sql({writing_sql, save_sql, erase_sql, " TABLE made"});
  const std::string continue_erasure_ = sql({writing_sql, continue_erasure_sql});
  stores::postgres_pool pool_;
  std::mutex sweep_mutex_;
  sweep record_sweep_{sql({writing_sql, delete_records_sql, deleted_sql})};
  sweep response_sweep_{sql({writing_sql, delete_responses_sql, deleted_sql})};
};

}  // namespace
}  // namespace lifering::tenants_detail

std::shared_ptr<lifering::state_store> lifering::postgres_state_store(const std::string& connection,
                                                                      const std::string& table) {
  return std::make_shared<tenants_detail::postgres_states>(connection, table);
}
