// A state store in three tables of PostgreSQL. Each call is one statement, however many tenants it
// is about.
#include "stores/postgres.hpp"

#include <lifering/tenants/postgres.hpp>
#include <memory>

#include "base/bytes.hpp"
#include "base/system/clock_and_seed.hpp"

namespace lifering::tenants_detail {
namespace {

using std::chrono::milliseconds;

/// In the statements, @ stands for the name of the table, and # for that name without its schema.
constexpr std::string_view create_sql = R"(
CREATE TABLE IF NOT EXISTS @ (
  tenant_group text, key bytea, state bytea NOT NULL, expires_at timestamptz,
  version bigint NOT NULL DEFAULT extract(epoch FROM clock_timestamp()) * 1000000,
  PRIMARY KEY (tenant_group, key));
CREATE TABLE IF NOT EXISTS @_answers (
  tenant_group text, key bytea, name bytea, answer bytea NOT NULL, expires_at timestamptz NOT NULL,
  version bigint NOT NULL, PRIMARY KEY (key, tenant_group, name));
CREATE TABLE IF NOT EXISTS @_groups (
  tenant_group text PRIMARY KEY, cluster text NOT NULL, id bigint NOT NULL, edition bigint NOT NULL);
CREATE INDEX IF NOT EXISTS #_expiry ON @ (expires_at) WHERE expires_at IS NOT NULL;
CREATE INDEX IF NOT EXISTS #_answers_expiry ON @_answers (expires_at))";

/// Begins each statement that writes. If a synchronous standby is down, a commit hangs despite
/// statement_timeout, and keeps its connection. So each thread takes an advisory lock of its own.
/// Its retries then wait for the lock, where they do time out, and can't use up the connections.
constexpr std::string_view writing_sql = R"(
WITH setup AS MATERIALIZED (
  SELECT pg_advisory_xact_lock($1::int8), CASE current_setting('synchronous_commit')
    WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END))";

constexpr std::string_view read_group_sql =
    "SELECT cluster, id, edition, now() FROM @_groups WHERE tenant_group = $1::text";
constexpr std::string_view add_group_sql = R"(
INSERT INTO @_groups (tenant_group, cluster, id, edition)
SELECT $2::text, $3::text, $4::int8, $5::int8 FROM setup ON CONFLICT DO NOTHING)";

/// A tenant may have millions of answers, so an erasure blanks only the first 2000. If there may be
/// more, it leaves a *marker*: a row with an empty name that never expires. Answers with a lower
/// version count as blank, and remove_expired() works through them. The marker's `answer` is the
/// name up to which it has come.
///
/// The first column is 0 for the time, the place of a query for its record, and the negated place
/// of a name for its answer. LIMIT makes the planner look each row up in the index.
constexpr std::string_view load_sql = R"(
SELECT 0::int8, 0::int8, ''::bytea, now()
UNION ALL
SELECT q.place, t.version, CASE WHEN t.version <> q.known THEN t.state END, NULL
FROM unnest($2::bytea[], $3::int8[]) WITH ORDINALITY AS q (key, known, place),
  LATERAL (SELECT version, state FROM @ WHERE tenant_group = $1::text AND key = q.key LIMIT 1) AS t
UNION ALL
SELECT -q.place, 0, CASE WHEN a.version < (SELECT version FROM @_answers
    WHERE tenant_group = $1::text AND key = q.key AND name = '') THEN '' ELSE a.answer END,
  a.expires_at
FROM unnest($4::bytea[], $5::bytea[]) WITH ORDINALITY AS q (key, name, place),
  LATERAL (SELECT answer, expires_at, version FROM @_answers
           WHERE tenant_group = $1::text AND key = q.key AND name = q.name LIMIT 1) AS a)";

/// `held` locks the rows that have the expected old version. It skips rows that another transaction
/// has locked, so that one tenant can't delay the others. `made` then replaces the locked rows, and
/// creates the new ones. An answer that is added after this statement's snapshot comes with a new
/// version, so its tenant's write is refused too.
constexpr std::string_view save_sql = R"(,
answers AS MATERIALIZED (
  SELECT * FROM unnest($8::bytea[], $9::bytea[], $10::bytea[], $11::timestamptz[], $12::int8[])
    AS a (key, name, answer, expires_at, version)),
writes AS MATERIALIZED (
  SELECT w.* FROM setup,
    unnest($3::bytea[], $4::int8[], $5::int8[], $6::bytea[], $7::timestamptz[])
    AS w (key, before, after, state, deadline)
  WHERE clock_timestamp() < deadline AND key <> ALL (ARRAY(
    SELECT a.key FROM answers AS a, LATERAL (SELECT FROM @_answers
      WHERE tenant_group = $2::text AND key = a.key AND name = a.name LIMIT 1) AS earlier))),
held AS MATERIALIZED (
  SELECT w.* FROM writes AS w, LATERAL (SELECT FROM @
    WHERE tenant_group = $2::text AND key = w.key AND version = w.before
    FOR NO KEY UPDATE SKIP LOCKED) AS locked),
made AS (
  INSERT INTO @ AS t (tenant_group, key, version, state, expires_at)
  SELECT $2::text, key, after, state,
    CASE state WHEN '' THEN clock_timestamp() + interval '60 seconds' END
  FROM (TABLE held UNION ALL SELECT * FROM writes WHERE before = 0) AS w
  ON CONFLICT (tenant_group, key) DO UPDATE
  SET version = excluded.version, state = excluded.state, expires_at = excluded.expires_at
  WHERE t.key IN (SELECT key FROM held) RETURNING key),
added AS (
  INSERT INTO @_answers (tenant_group, key, name, answer, expires_at, version)
  SELECT $2::text, * FROM answers WHERE key = ANY (ARRAY(TABLE made))))";
static_assert(state_store::empty_record_time == std::chrono::seconds(60));
/// Like every part of a statement, this doesn't see the rows that another part adds.
constexpr std::string_view blank_sql = R"(,
earlier AS MATERIALIZED (
  SELECT w.key, w.after, a.ctid AS id FROM writes AS w, LATERAL (SELECT ctid FROM @_answers
    WHERE tenant_group = $2::text AND key = w.key AND name > '' LIMIT 2000) AS a
  WHERE w.key = ANY ($13::bytea[]) AND w.key = ANY (ARRAY(TABLE made))),
blanked AS (
  UPDATE @_answers SET answer = '' WHERE ctid = ANY (ARRAY(SELECT id FROM earlier)) AND answer <> ''),
marked AS (
  INSERT INTO @_answers (tenant_group, key, name, answer, expires_at, version)
  SELECT $2::text, key, '', '', 'infinity', after FROM earlier GROUP BY key, after HAVING count(*) = 2000
  ON CONFLICT (key, tenant_group, name) DO UPDATE SET answer = '', version = excluded.version))";

constexpr std::string_view remove_sql = R"(,
records AS (
  DELETE FROM @ WHERE ctid = ANY (ARRAY(
    SELECT t.ctid FROM setup, @ AS t WHERE expires_at <= now() AND state = ''
    LIMIT 2000 FOR UPDATE OF t SKIP LOCKED)) RETURNING 1),
answers AS (
  DELETE FROM @_answers WHERE ctid = ANY (ARRAY(
    SELECT a.ctid FROM setup, @_answers AS a WHERE expires_at <= now()
    LIMIT 2000 FOR UPDATE OF a SKIP LOCKED)) RETURNING 1),
marker AS MATERIALIZED (
  SELECT a.ctid AS id, a.* FROM setup, @_answers AS a WHERE expires_at = 'infinity' AND name = ''
  LIMIT 1 FOR UPDATE OF a SKIP LOCKED),
chunk AS MATERIALIZED (
  SELECT a.ctid AS id, a.name, a.version < m.version AS is_erased FROM marker AS m,
    LATERAL (SELECT ctid, name, version FROM @_answers
      WHERE tenant_group = m.tenant_group AND key = m.key AND name > m.answer
      ORDER BY name LIMIT 2000) AS a),
blanked AS (
  UPDATE @_answers SET answer = '' WHERE ctid = ANY (ARRAY(SELECT id FROM chunk WHERE is_erased))
  AND answer <> ''),
advanced AS (
  UPDATE @_answers SET answer = (SELECT name FROM chunk ORDER BY name DESC LIMIT 1)
  WHERE ctid = (SELECT id FROM marker) AND EXISTS (TABLE chunk)),
ended AS (
  DELETE FROM @_answers WHERE ctid = (SELECT id FROM marker) AND NOT EXISTS (TABLE chunk))
SELECT WHERE (SELECT count(*) FROM records) = 2000 OR (SELECT count(*) FROM answers) = 2000
  OR EXISTS (TABLE marker))";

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
      const bool is_infinite = value == store_time::max();
      append(as_int8(is_infinite ? INT64_MAX : (value - postgres_epoch).count() * 1000));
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
    // PostgreSQL would cut the names of the other tables and of the indexes to 63 bytes.
    if (table.size() - (table.find('.') + 1) <= 48) return;
    throw_if(problem{
        errc::invalid_option,
        "the table of the state store is " + base::quoted(table) + "; use at most 48 characters"});
  }

  result<state_group> open_group(const std::string& group, const state_group& if_new,
                                 milliseconds timeout) override {
    const stores::deadline_type deadline = stores::deadline_after(timeout);
    return stores::as_result([&] {
      stores::postgres_answer got = run(read_group_, {group}, timeout, deadline);
      if (got.rows() == 0) {
        run(add_group_,
            {own_lock(), group, if_new.cluster, as_int8(if_new.id), as_int8(if_new.edition)},
            timeout, deadline);
        got = run(read_group_, {group}, timeout, deadline);
      }
      if (got.rows() == 0)
        throw stores::store_error{errc::unreachable, "a new row of " + table_ + "_groups is gone"};
      return state_group{std::string(got.at(0, 0)), int8_of(got.at(0, 1)), int8_of(got.at(0, 2)),
                         time_of(got.at(0, 3))};
    });
  }

  result<std::vector<state_record>> load(const std::string& group,
                                         std::span<const state_query> queries,
                                         milliseconds timeout) override {
    array_of<std::string_view> keys, answer_keys, names;
    array_of<std::int64_t> versions;
    std::vector<std::pair<std::size_t, const std::string*>> wanted;  // The query of each name.
    for (std::size_t i = 0; i < queries.size(); ++i) {
      keys.add(queries[i].key);
      versions.add(queries[i].known_version);
      for (const std::string& name : queries[i].answer_names) {
        answer_keys.add(queries[i].key);
        names.add(name);
        wanted.emplace_back(i, &name);
      }
    }
    return stores::as_result([&] {
      const stores::postgres_answer got =
          run(load_, {group, keys.bytes(), versions.bytes(), answer_keys.bytes(), names.bytes()},
              timeout);
      std::vector<state_record> records(queries.size());
      for (int row = 0; row < got.rows(); ++row) {
        const std::int64_t place = int8_of(got.at(row, 0));
        if (place == 0) {
          for (state_record& each : records)
            each.time = time_of(got.at(row, 3));
        } else if (place > 0) {
          state_record& found = records.at(static_cast<std::size_t>(place - 1));
          found.version = int8_of(got.at(row, 1));
          found.state = got.at(row, 2);
        } else {
          const auto [query, name] = wanted.at(static_cast<std::size_t>(-place - 1));
          records[query].answers.push_back(
              {*name, std::string(got.at(row, 2)), time_of(got.at(row, 3))});
        }
      }
      return records;
    });
  }

  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 milliseconds timeout) override {
    array_of<std::string_view> keys, states, answer_keys, names, answers, blanked;
    array_of<std::int64_t> old_versions, new_versions, answer_versions;
    array_of<store_time> deadlines, expiries;
    for (const state_write& each : writes) {
      keys.add(each.key);
      old_versions.add(each.old_version);
      new_versions.add(each.new_version);
      states.add(each.state);
      deadlines.add(each.deadline);
      if (each.blanks_answers) blanked.add(each.key);
      for (const stored_answer& added : each.answers) {
        answer_keys.add(each.key);
        names.add(added.name);
        answers.add(added.bytes);
        expiries.add(added.expires);
        answer_versions.add(each.new_version);
      }
    }
    std::vector<std::string_view> parameters{
        own_lock(),           group,           keys.bytes(),      old_versions.bytes(),
        new_versions.bytes(), states.bytes(),  deadlines.bytes(), answer_keys.bytes(),
        names.bytes(),        answers.bytes(), expiries.bytes(),  answer_versions.bytes()};
    if (!blanked.empty()) parameters.push_back(blanked.bytes());
    return stores::as_result([&] {
      const stores::postgres_answer got =
          run(blanked.empty() ? save_ : save_and_blank_, parameters, timeout);
      std::vector<bool> made(writes.size());
      for (std::size_t i = 0; i < writes.size(); ++i) {
        for (int row = 0; row < got.rows() && !made[i]; ++row)
          made[i] = got.at(row, 0) == writes[i].key;
      }
      return made;
    });
  }

  result<bool> remove_expired(milliseconds timeout) override {
    return stores::as_result([&] { return run(remove_, {own_lock()}, timeout).rows() != 0; });
  }

 private:
  /// The first parameter of `writing_sql`.
  static std::string_view own_lock() {
    thread_local const std::string lock = as_int8(static_cast<std::int64_t>(base::random_seed()));
    return lock;
  }

  /// Joins the parts, and fills in the name of the table.
  std::string sql(std::initializer_list<std::string_view> parts) const {
    std::string text;
    for (const std::string_view part : parts) {
      for (const char c : part)
        text += c == '@' ? table_ : c == '#' ? table_.substr(table_.find('.') + 1) : std::string{c};
    }
    return text;
  }

  stores::postgres_answer run(const std::string& statement,
                              const std::vector<std::string_view>& parameters, milliseconds timeout,
                              std::optional<stores::deadline_type> of_call = {}) {
    const stores::deadline_type deadline = of_call.value_or(stores::deadline_after(timeout));
    // The server gets our timeout too, so that a statement that we have given up doesn't keep its
    // connection. Sequential scans are forbidden, or a plan that was made while a table was empty
    // would never use the index.
    const std::string limit = std::to_string(timeout.count());
    const auto execute = [&](stores::postgres_connection& link) {
      if (link.is_new() && link.is_direct(deadline)) {
        link.query("SET statement_timeout = " + limit +
                       "; SET default_transaction_isolation = 'read committed'; SET jit = off"
                       "; SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off"
                       "; SET enable_bitmapscan = off",
                   deadline);
      }
      if (link.is_direct(deadline)) return link.execute(statement, parameters, deadline);
      return link.execute_after(
          "SELECT set_config('jit', 'off', true), set_config('enable_bitmapscan', 'off', true), "
          "set_config('statement_timeout', '" +
              limit + "', true)",
          statement, parameters, deadline);
    };
    const auto create = [&](stores::postgres_connection& link) {
      return link.query("SET LOCAL statement_timeout = " + limit + ';' + sql({create_sql}),
                        deadline);
    };
    return pool_.run(deadline, execute, create);
  }

  const std::string table_;
  const std::string read_group_ = sql({read_group_sql});
  const std::string add_group_ = sql({writing_sql, add_group_sql});
  const std::string load_ = sql({load_sql});
  const std::string save_ = sql({writing_sql, save_sql, " TABLE made"});
  const std::string save_and_blank_ = sql({writing_sql, save_sql, blank_sql, " TABLE made"});
  const std::string remove_ = sql({writing_sql, remove_sql});
  stores::postgres_pool pool_;
};

}  // namespace
}  // namespace lifering::tenants_detail

std::shared_ptr<lifering::state_store> lifering::postgres_state_store(const std::string& connection,
                                                                      const std::string& table) {
  return std::make_shared<tenants_detail::postgres_states>(connection, table);
}
