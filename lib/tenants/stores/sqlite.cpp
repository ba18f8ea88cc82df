// A state store in a file of SQLite. Each save is one transaction.
#include <sqlite3.h>

#include <lifering/tenants/sqlite.hpp>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>
#include <variant>

#include "base/text.hpp"
#include "stores/support.hpp"

namespace lifering::tenants_detail {
namespace {

using std::chrono::milliseconds;

class sqlite_states final : public state_store {
 public:
  explicit sqlite_states(std::string path) : path_(std::move(path)) {}

  result<state_record> load(const std::string& group, std::string_view key,
                            milliseconds timeout) override {
    return call(reader_, timeout, [&](connection& link) {
      return run(link,
                 "SELECT version, record FROM lifering_tenants WHERE tenant_group = ? AND key = ?",
                 {group, key});
    });
  }

  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 milliseconds timeout) override {
    return call(writer_, timeout, [&](connection& link) {
      std::vector<bool> made;
      run(link, "BEGIN IMMEDIATE");
      for (const state_write& each : writes) {
        run(link,
            each.old_version == 0 ? "INSERT OR IGNORE INTO lifering_tenants SELECT ?1, ?2, ?4, ?5"
                                  : "UPDATE lifering_tenants SET version = ?4, record = ?5 "
                                    "WHERE tenant_group = ?1 AND key = ?2 AND version = ?3",
            {group, each.key, each.old_version, each.new_version, each.bytes});
        made.push_back(sqlite3_changes(link.handle.get()) == 1);
      }
      run(link, "COMMIT");
      return made;
    });
  }

 private:
  struct connection {
    std::mutex mutex;
    std::unique_ptr<sqlite3, decltype(&sqlite3_close)> handle{nullptr, sqlite3_close};
    stores::deadline_type deadline{};
  };

  template <class Work>
  result<std::invoke_result_t<Work, connection&>> call(connection& link, milliseconds timeout,
                                                       Work work) {
    const stores::deadline_type deadline = stores::deadline_after(timeout);
    const std::lock_guard lock(link.mutex);
    link.deadline = deadline;
    auto made = stores::as_result([&] {
      if (!link.handle) open(link);
      return work(link);
    });
    if (!made) link.handle.reset();  // Closing the connection also rolls its transaction back.
    return made;
  }

  void open(connection& link) const {
    sqlite3* opened = nullptr;
    const int code = sqlite3_open(path_.c_str(), &opened);
    link.handle.reset(opened);
    if (code != SQLITE_OK) fail(link);
    run(link, "PRAGMA journal_mode = WAL");
    run(link, "PRAGMA synchronous = FULL");
    run(link,
        "CREATE TABLE IF NOT EXISTS lifering_tenants (tenant_group BLOB, key BLOB, "
        "version INTEGER NOT NULL, record BLOB NOT NULL, PRIMARY KEY (tenant_group, key))");
  }

  /// Runs one statement, and returns its first row as a record. While the database is locked, it
  /// retries by itself, because SQLite's busy handler isn't called while processes set up a new
  /// file.
  state_record run(
      connection& link, const char* text,
      std::initializer_list<std::variant<std::string_view, std::int64_t>> values = {}) const {
    for (;; std::this_thread::sleep_for(milliseconds(1))) {
      sqlite3_stmt* prepared = nullptr;
      int code = sqlite3_prepare_v2(link.handle.get(), text, -1, &prepared, nullptr);
      const std::unique_ptr<sqlite3_stmt, decltype(&sqlite3_finalize)> row(prepared,
                                                                           sqlite3_finalize);
      for (int place = 1; const auto& each : values) {
        if (code != SQLITE_OK) break;
        const auto* bytes = std::get_if<std::string_view>(&each);
        code = bytes ? sqlite3_bind_blob64(prepared, place++, bytes->data(), bytes->size(), nullptr)
                     : sqlite3_bind_int64(prepared, place++, std::get<std::int64_t>(each));
      }
      if (code == SQLITE_OK) code = sqlite3_step(prepared);
      if (code == SQLITE_DONE || (code == SQLITE_ROW && sqlite3_column_count(prepared) < 2))
        return {};
      if (code == SQLITE_ROW) {
        const auto* bytes = static_cast<const char*>(sqlite3_column_blob(prepared, 1));
        return {sqlite3_column_int64(prepared, 0),
                {bytes, bytes + sqlite3_column_bytes(prepared, 1)}};
      }
      if (code != SQLITE_BUSY || stores::milliseconds_until(link.deadline) == 0) fail(link);
    }
  }

  [[noreturn]] void fail(const connection& link) const {
    throw stores::store_error{errc::unreachable, "SQLite at " + base::quoted_path(path_) + ": " +
                                                     sqlite3_errmsg(link.handle.get())};
  }

  const std::string path_;
  connection reader_, writer_;
};

}  // namespace
}  // namespace lifering::tenants_detail

std::shared_ptr<lifering::state_store> lifering::sqlite_state_store(const std::string& path) {
  if (path.empty() || path == ":memory:") {
    throw_if(problem{errc::invalid_option, "the path of the state store is " + base::quoted(path) +
                                               "; name a file, such as /var/lib/shop/tenants.db"});
  }
  return std::make_shared<tenants_detail::sqlite_states>(path);
}
