// Shards a table over four SQLite files, adds a fifth file, and moves exactly the rows that diff()
// reports. Each row is stored with its key's hash, so a range of hashes is a range of an index.
// Writes the files shard-1.db to shard-5.db in the current directory, and replaces their rows.
#include <sqlite3.h>

#include <cstdint>
#include <functional>
#include <iostream>
#include <lifering/ring.hpp>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>

namespace {

constexpr int user_count = 10'000;

struct user {
  std::string id;
  std::uint32_t hash;
};

/// One SQLite file. Writes are batched in a transaction until commit() is called.
class shard {
 public:
  explicit shard(const std::string& name) {
    sqlite3* opened = nullptr;
    const int status = sqlite3_open((name + ".db").c_str(), &opened);
    database_.reset(opened);
    check(status);
    execute("BEGIN");
    execute("DROP TABLE IF EXISTS users");
    execute("CREATE TABLE users (id TEXT PRIMARY KEY, hash INTEGER NOT NULL)");
    execute("CREATE INDEX by_hash ON users (hash)");
  }

  void commit() {
    execute("COMMIT");
    execute("BEGIN");
  }

  void insert(const user& row) {
    const auto query = prepare("INSERT OR REPLACE INTO users VALUES (?, ?)");
    check(sqlite3_bind_text(query.get(), 1, row.id.c_str(), -1, nullptr));
    check(sqlite3_bind_int64(query.get(), 2, row.hash));
    check(sqlite3_step(query.get()));
  }

  /// Calls `visit` for the rows whose hashes are in the inclusive range [from, to].
  void select(std::uint32_t from, std::uint32_t to, const std::function<void(const user&)>& visit) {
    const auto query = prepare("SELECT id, hash FROM users" + where_hash(from, to));
    while (check(sqlite3_step(query.get())) == SQLITE_ROW) {
      visit({reinterpret_cast<const char*>(sqlite3_column_text(query.get(), 0)),
             static_cast<std::uint32_t>(sqlite3_column_int64(query.get(), 1))});
    }
  }

  void erase(std::uint32_t from, std::uint32_t to) {
    execute("DELETE FROM users" + where_hash(from, to));
  }

 private:
  using statement = std::unique_ptr<sqlite3_stmt, int (*)(sqlite3_stmt*)>;

  static std::string where_hash(std::uint32_t from, std::uint32_t to) {
    return " WHERE hash BETWEEN " + std::to_string(from) + " AND " + std::to_string(to);
  }

  int check(int status) const {
    if (status == SQLITE_OK || status == SQLITE_ROW || status == SQLITE_DONE) return status;
    throw std::runtime_error(sqlite3_errmsg(database_.get()));
  }

  statement prepare(const std::string& sql) {
    sqlite3_stmt* prepared = nullptr;
    check(sqlite3_prepare_v2(database_.get(), sql.c_str(), -1, &prepared, nullptr));
    return {prepared, sqlite3_finalize};
  }

  void execute(const std::string& sql) { check(sqlite3_step(prepare(sql).get())); }

  std::unique_ptr<sqlite3, int (*)(sqlite3*)> database_{nullptr, sqlite3_close};
};

using shard_map = std::map<std::string, shard>;

void commit_all(shard_map& shards) {
  for (auto& [name, file] : shards)
    file.commit();
}

/// Prints how many rows each file has. Throws unless every row is stored on its owner and nowhere
/// else.
void verify(shard_map& shards, const lifering::hash_ring& ring) {
  int total = 0;
  for (auto& entry : shards) {
    const std::string& name = entry.first;
    int rows = 0;
    entry.second.select(0, UINT32_MAX, [&](const user& row) {
      if (ring.owner(row.id) != name) throw std::runtime_error(row.id + " is in the wrong file");
      ++rows;
    });
    std::cout << "  " << name << ": " << rows << " rows\n";
    total += rows;
  }
  if (total != user_count) throw std::runtime_error("rows are missing");
  std::cout << "  all " << total << " rows are on the correct shard\n";
}

/// Adds a shard to the ring, and moves the rows that it now owns into its file.
void add_shard(shard_map& shards, lifering::hash_ring& ring, const std::string& name) {
  shards.try_emplace(name, name);
  const auto before = ring.snapshot();
  const auto moves = diff(before, before.with({name}));

  // Copy first, switch the ring second, delete last. This order keeps every row readable
  // throughout.
  int moved = 0;
  for (const auto& range : moves.ranges()) {
    shards.at(range.old_owner->name).select(range.from, range.to, [&](const user& row) {
      shards.at(range.new_owner->name).insert(row);
      ++moved;
    });
  }
  commit_all(shards);
  ring.add({name});
  for (const auto& range : moves.ranges())
    shards.at(range.old_owner->name).erase(range.from, range.to);
  commit_all(shards);

  std::cout << "adding " << name << " moved " << moved << " rows in " << moves.ranges().size()
            << " ranges\n";
}

}  // namespace

int main() try {
  // Use only 2^10 segments, because each hash range that moves requires separate SQL queries.
  lifering::hash_ring ring({.segment_bits = 10});
  shard_map shards;
  for (const char* name : {"shard-1", "shard-2", "shard-3", "shard-4"}) {
    ring.add({name});
    shards.try_emplace(name, name);
  }

  const auto initial = ring.snapshot();
  for (int i = 0; i < user_count; ++i) {
    const std::string id = "user-" + std::to_string(i);
    shards.at(initial.owner(id)->name).insert({id, initial.token(id)});
  }
  commit_all(shards);
  std::cout << "four shards\n";
  verify(shards, ring);

  add_shard(shards, ring, "shard-5");
  verify(shards, ring);
} catch (const std::exception& error) {
  std::cerr << "reshard: " << error.what() << '\n';
  return 1;
}
