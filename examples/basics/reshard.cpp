// Shards a table over four databases, adds a fifth, and moves exactly the rows that diff() reports.
// Each row is stored with its key's hash, so a range of hashes is a range of an index.
#include <cstdint>
#include <functional>
#include <lifering/ring.hpp>
#include <map>
#include <print>
#include <stdexcept>
#include <string>

namespace {

constexpr int user_count = 10'000;

struct user {
  std::string id;
  std::uint32_t hash;
};

/// Stands in for a database with the table `users (id, hash)` and an index on `hash`.
class shard {
 public:
  void insert(const user& row) { by_hash_.emplace(row.hash, row); }

  /// SELECT id, hash FROM users WHERE hash BETWEEN from AND to
  void select(std::uint32_t from, std::uint32_t to, const std::function<void(const user&)>& visit) {
    for (auto at = by_hash_.lower_bound(from), end = by_hash_.upper_bound(to); at != end; ++at)
      visit(at->second);
  }

  /// DELETE FROM users WHERE hash BETWEEN from AND to
  void erase(std::uint32_t from, std::uint32_t to) {
    by_hash_.erase(by_hash_.lower_bound(from), by_hash_.upper_bound(to));
  }

 private:
  std::multimap<std::uint32_t, user> by_hash_;
};

using shard_map = std::map<std::string, shard>;

/// Prints how many rows each shard has. Throws unless every row is stored on its owner and nowhere
/// else.
void verify(shard_map& shards, const lifering::hash_ring& ring) {
  int total = 0;
  for (auto& entry : shards) {
    const std::string& name = entry.first;
    int rows = 0;
    entry.second.select(0, UINT32_MAX, [&](const user& row) {
      if (ring.owner(row.id) != name) throw std::runtime_error(row.id + " is on the wrong shard");
      ++rows;
    });
    std::println("  {}: {} rows", name, rows);
    total += rows;
  }
  if (total != user_count) throw std::runtime_error("rows are missing");
  std::println("  all {} rows are on the correct shard", total);
}

/// Adds a shard to the ring, and moves the rows that it now owns to it.
void add_shard(shard_map& shards, lifering::hash_ring& ring, const std::string& name) {
  shards.try_emplace(name);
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
  ring.add({name});
  for (const auto& range : moves.ranges())
    shards.at(range.old_owner->name).erase(range.from, range.to);

  std::println("adding {} moved {} rows in {} ranges", name, moved, moves.ranges().size());
}

}  // namespace

int main() try {
  // Use only 2^10 segments, because each hash range that moves requires separate SQL queries.
  lifering::hash_ring ring({.segment_bits = 10});
  shard_map shards;
  for (const char* name : {"shard-1", "shard-2", "shard-3", "shard-4"}) {
    ring.add({name});
    shards.try_emplace(name);
  }

  const auto initial = ring.snapshot();
  for (int i = 0; i < user_count; ++i) {
    const std::string id = "user-" + std::to_string(i);
    shards.at(initial.owner(id)->name).insert({id, initial.token(id)});
  }
  std::println("four shards");
  verify(shards, ring);

  add_shard(shards, ring, "shard-5");
  verify(shards, ring);
} catch (const std::exception& error) {
  std::println(stderr, "reshard: {}", error.what());
  return 1;
}
