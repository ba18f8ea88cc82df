// A state store in a file of SQLite. Each save is one transaction.
#include <sqlite3.h>

#include <algorithm>
#include <lifering/tenants/sqlite.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>
#include <variant>

#include "base/text.hpp"
#include "stores/support.hpp"

namespace lifering::tenants_detail {
namespace {

using std::chrono::milliseconds;

/// The store's clock, in milliseconds. All members are on one host.
std::int64_t current_time() {
  return static_cast<std::int64_t>(base::wall_clock_ms());
}

std::int64_t number_of(store_time time) {
  return time.time_since_epoch().count();
}

/// Replaces SQLite's automatic checkpoint, which runs after a commit. That one lets other
/// connections continue to write, so under steady writes it never catches up, and the WAL grows
/// without limit. So beyond 16 MiB, we block the writers during the checkpoint.
int checkpoint(void*, sqlite3* database, const char* name, int wal_pages) {
  constexpr int passive_pages = 1000, blocking_pages = 4000;
  if (wal_pages < passive_pages) return SQLITE_OK;
  const int mode =
      wal_pages < blocking_pages ? SQLITE_CHECKPOINT_PASSIVE : SQLITE_CHECKPOINT_RESTART;
  sqlite3_wal_checkpoint_v2(database, name, mode, nullptr, nullptr);  // The next commit retries.
  return SQLITE_OK;
}

class sqlite_states final : public state_store {
 public:
  explicit sqlite_states(std::string path) : path_(std::move(path)) {}

  result<state_group> open_group(const std::string& group, const state_group& if_new,
                                 milliseconds timeout) override {
    return call(reader_, timeout, [&](connection& db) {
      const char* const read =
          "SELECT id, cluster, edition FROM lifering_tenants_groups "
          "WHERE tenant_group = CAST(? AS TEXT)";
      std::optional<row> found = run(db, read, {group});
      if (!found) {
        run(db,
            "INSERT OR IGNORE INTO lifering_tenants_groups (tenant_group, cluster, id, edition) "
            "VALUES (CAST(? AS TEXT), CAST(? AS TEXT), ?, ?)",
            {group, if_new.cluster, if_new.id, if_new.edition});
        found = run(db, read, {group});
      }
      if (!found) fail(db);
      return state_group{found->bytes, found->number, found->other_number,
                         store_time(milliseconds(current_time()))};
    });
  }

  result<std::vector<state_record>> load(const std::string& group,
                                         std::span<const state_query> queries,
                                         milliseconds timeout) override {
    return call(reader_, timeout, [&](connection& db) {
      std::vector<state_record> records;
      const store_time began{milliseconds(current_time())};
      run(db, "BEGIN");
      for (const state_query& each : queries) {
        row found =
            run(db,
                "SELECT version, CASE WHEN version <> ?3 THEN state END FROM lifering_tenants "
                "WHERE tenant_group = CAST(?1 AS TEXT) AND key = ?2",
                {group, each.key, each.known_version})
                .value_or(row{});
        records.push_back({found.number, std::move(found.bytes), {}, began});
        for (const std::string& name : each.response_names) {
          if (const auto kept = find_response(db, group, each.key, name))
            records.back().responses.push_back(
                {name, kept->bytes, store_time(milliseconds(kept->number))});
        }
      }
      run(db, "COMMIT");
      return records;
    });
  }

  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 milliseconds timeout) override {
    return call(writer_, timeout, [&](connection& db) {
      std::vector<bool> made;
      run(db, "BEGIN IMMEDIATE");
      for (const state_write& each : writes) {
        made.push_back(write(db, group, each));
        if (made.back()) new_responses_ += std::ssize(each.responses);
      }
      run(db, "COMMIT");
      return made;
    });
  }

  result<bool> remove_expired(milliseconds timeout) override {
    return call(writer_, timeout, [&](connection& db) {
      // The limit is small because all saves wait meanwhile. It increases with the write rate, so
      // that cleanup keeps up with sustained writes.
      const auto limit = std::min<std::int64_t>(250 + std::exchange(new_responses_, 0), 2500);
      bool has_more = false;
      for (const char* statement :
           {"DELETE FROM lifering_tenants WHERE rowid IN (SELECT rowid FROM lifering_tenants "
            "WHERE expires_at <= ? AND length(CAST(state AS BLOB)) = 0 LIMIT ?)",
            "DELETE FROM lifering_tenants_responses WHERE rowid IN (SELECT rowid "
            "FROM lifering_tenants_responses WHERE expires_at <= ? LIMIT ?)"}) {
        run(db, statement, {current_time(), limit});
        has_more = has_more || sqlite3_changes(db.handle.get()) == limit;
      }
      return has_more;
    });
  }

 private:
  struct connection {
    std::mutex mutex;
    std::unique_ptr<sqlite3, decltype(&sqlite3_close)> handle{nullptr, sqlite3_close};
    stores::deadline_type deadline{};
  };

  /// The first three columns of a result.
  struct row {
    std::int64_t number = 0;
    std::string bytes{};
    std::int64_t other_number = 0;
  };

  std::optional<row> find_response(connection& db, std::string_view group, std::string_view key,
                                   std::string_view name) const {
    return run(db,
               "SELECT expires_at, response FROM lifering_tenants_responses "
               "WHERE tenant_group = CAST(? AS TEXT) AND key = ? AND name = ?",
               {group, key, name});
  }

  /// Returns whether the write was made.
  bool write(connection& db, std::string_view group, const state_write& wanted) const {
    const std::int64_t now = current_time();
    if (now >= number_of(wanted.deadline)) return false;
    for (const stored_response& each : wanted.responses) {
      if (find_response(db, group, wanted.key, each.name)) return false;
    }
    run(db,
        wanted.old_version == 0
            ? "INSERT OR IGNORE INTO lifering_tenants (tenant_group, key, version, state, "
              "expires_at) "
              "VALUES (CAST(?1 AS TEXT), ?2, ?4, ?5, nullif(?6, 0))"
            : "UPDATE lifering_tenants SET version = ?4, state = ?5, expires_at = nullif(?6, 0) "
              "WHERE tenant_group = CAST(?1 AS TEXT) AND key = ?2 AND version = ?3",
        {group, wanted.key, wanted.old_version, wanted.new_version, wanted.state,
         wanted.state.empty() ? now + milliseconds(empty_record_time).count() : 0});
    if (sqlite3_changes(db.handle.get()) != 1) return false;
    if (wanted.blanks_responses) {
      run(db,
          "UPDATE lifering_tenants_responses SET response = x'' "
          "WHERE tenant_group = CAST(? AS TEXT) AND key = ? AND response <> x''",
          {group, wanted.key});
    }
    for (const stored_response& each : wanted.responses) {
      run(db,
          "INSERT INTO lifering_tenants_responses (tenant_group, key, name, response, expires_at) "
          "VALUES (CAST(? AS TEXT), ?, ?, ?, ?)",
          {group, wanted.key, each.name, each.bytes, number_of(each.expires)});
    }
    return true;
  }

  template <class Work>
  result<std::invoke_result_t<Work, connection&>> call(connection& db, milliseconds timeout,
                                                       Work work) {
    const stores::deadline_type deadline = stores::deadline_after(timeout);
    const std::lock_guard lock(db.mutex);
    db.deadline = deadline;
    auto made = stores::as_result([&] {
      if (!db.handle) open(db);
      return work(db);
    });
    if (!made) db.handle.reset();  // Closing the connection also rolls its transaction back.
    return made;
  }

  void open(connection& db) const {
    sqlite3* opened = nullptr;
    const int code = sqlite3_open(path_.c_str(), &opened);
    db.handle.reset(opened);
    if (code != SQLITE_OK) fail(db);
    run(db, "PRAGMA journal_mode = WAL");
    run(db, "PRAGMA synchronous = FULL");
    run(db, "PRAGMA journal_size_limit = 33554432");
    sqlite3_wal_hook(opened, checkpoint, nullptr);
    // A key that is imported as text would never be found, so the check rejects it.
    for (const char* statement :
         {"CREATE TABLE IF NOT EXISTS lifering_tenants (tenant_group TEXT, "
          "key BLOB CHECK (typeof(key) = 'blob'), state BLOB NOT NULL, expires_at INTEGER, "
          "version INTEGER NOT NULL DEFAULT (strftime('%s', 'now') * 1000000), "
          "PRIMARY KEY (tenant_group, key))",
          "CREATE TABLE IF NOT EXISTS lifering_tenants_responses (tenant_group TEXT, key BLOB, "
          "name BLOB, response BLOB NOT NULL, expires_at INTEGER NOT NULL, "
          "PRIMARY KEY (key, tenant_group, name))",
          "CREATE TABLE IF NOT EXISTS lifering_tenants_groups (tenant_group TEXT PRIMARY KEY, "
          "cluster TEXT NOT NULL, id INTEGER NOT NULL, edition INTEGER NOT NULL)",
          "CREATE INDEX IF NOT EXISTS lifering_tenants_expiry ON lifering_tenants (expires_at) "
          "WHERE expires_at IS NOT NULL",
          "CREATE INDEX IF NOT EXISTS lifering_tenants_responses_expiry "
          "ON lifering_tenants_responses (expires_at)"})
      run(db, statement);
  }

  /// Runs one statement, and returns its first row. While the database is locked, this function
  /// retries, because SQLite's busy handler isn't called while processes set up a new file.
  std::optional<row> run(
      connection& db, const char* text,
      std::initializer_list<std::variant<std::string_view, std::int64_t>> values = {}) const {
    for (;; std::this_thread::sleep_for(milliseconds(1))) {
      sqlite3_stmt* prepared = nullptr;
      int code = sqlite3_prepare_v2(db.handle.get(), text, -1, &prepared, nullptr);
      const std::unique_ptr<sqlite3_stmt, decltype(&sqlite3_finalize)> owner(prepared,
                                                                             sqlite3_finalize);
      for (int place = 1; const auto& each : values) {
        if (code != SQLITE_OK) break;
        const auto* bytes = std::get_if<std::string_view>(&each);
        // A null pointer would mean NULL.
        code = bytes ? sqlite3_bind_blob64(prepared, place++, bytes->empty() ? "" : bytes->data(),
                                           bytes->size(), nullptr)
                     : sqlite3_bind_int64(prepared, place++, std::get<std::int64_t>(each));
      }
      if (code == SQLITE_OK) code = sqlite3_step(prepared);
      if (code == SQLITE_DONE) return std::nullopt;
      if (code == SQLITE_ROW) {
        const int columns = sqlite3_column_count(prepared);
        row found{sqlite3_column_int64(prepared, 0)};
        if (columns > 1) {
          const auto* bytes = static_cast<const char*>(sqlite3_column_blob(prepared, 1));
          found.bytes.assign(bytes, bytes + sqlite3_column_bytes(prepared, 1));
        }
        if (columns > 2) found.other_number = sqlite3_column_int64(prepared, 2);
        return found;
      }
      if (code != SQLITE_BUSY || stores::milliseconds_until(db.deadline) == 0) fail(db);
    }
  }

  [[noreturn]] void fail(const connection& db) const {
    throw stores::store_error{errc::unreachable, "SQLite at " + base::quoted_path(path_) + ": " +
                                                     sqlite3_errmsg(db.handle.get())};
  }

  const std::string path_;
  connection reader_, writer_;
  /// The number of responses saved since the last remove_expired(). The writer's mutex guards it.
  std::int64_t new_responses_ = 0;
};

}  // namespace
}  // namespace lifering::tenants_detail

std::shared_ptr<lifering::state_store> lifering::sqlite_state_store(const std::string& path) {
  if (path.empty() || path == ":memory:") {
    throw_if(problem{errc::invalid_option,
                     "invalid state store path " + base::quoted(path) +
                         "; expected a file path such as /var/lib/shop/tenants.db"});
  }
  return std::make_shared<tenants_detail::sqlite_states>(path);
}
