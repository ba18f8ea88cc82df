// Keeps the values of a member's keys in memory, and reloads a value when its key has been away.
#include <chrono>
#include <cstdint>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <mutex>
#include <string>

// Stands in for the database that all members share.
class database {
 public:
  std::string read(const std::string& key) {
    std::cout << "(loading " << key << ")\n";
    return rows_[key];
  }
  void write(const std::string& key, const std::string& value) { rows_[key] = value; }

 private:
  std::map<std::string, std::string> rows_;
};

class write_through_map {
 public:
  write_through_map(lifering::cluster& cluster, database& db) : cluster_(cluster), db_(db) {
    listener_ = cluster.on_event([this](const lifering::ring_event&) { free_moved_keys(); });
  }
  ~write_through_map() { listener_.remove(); }

  std::string get(const std::string& key) {
    const std::lock_guard lock(mutex_);
    const auto since = cluster_.owned_since(key);  // Read this before you access the database.
    const auto found = entries_.find(key);
    if (found != entries_.end() && found->second.since == since) return found->second.value;
    std::string value = db_.read(key);
    if (since) entries_[key] = {*since, value};  // Only the owner keeps state.
    return value;
  }

  void set(const std::string& key, const std::string& value) {
    const std::lock_guard lock(mutex_);
    const auto since = cluster_.owned_since(key);
    entries_.erase(key);  // A write that throws may still have taken effect.
    db_.write(key, value);
    if (since) entries_[key] = {*since, value};
  }

 private:
  struct entry {
    std::uint64_t since = 0;
    std::string value;
  };

  // This only saves memory. get() is correct even if the listener runs late.
  void free_moved_keys() {
    const std::lock_guard lock(mutex_);
    std::erase_if(entries_, [this](const auto& each) {
      return each.second.since != cluster_.owned_since(each.first);
    });
  }

  lifering::cluster& cluster_;
  database& db_;
  std::mutex mutex_;
  std::map<std::string, entry> entries_;
  lifering::listener listener_;
};

int main() {
  lifering::testing::network network;
  lifering::cluster a(network.options("a"));
  lifering::cluster b(network.options("b"));
  database db;
  write_through_map at_a(a, db);
  write_through_map at_b(b, db);
  a.start();
  b.start();
  if (!lifering::testing::eventually([&] { return a.ring().size() == 2 && b.ring().size() == 2; }))
    return 1;

  const auto move_keys = [](lifering::cluster& from, lifering::cluster& to) {
    to.serve();
    from.drain();
    from.await_agreement(std::chrono::minutes(1)).or_throw();
  };
  const auto read_at_a = [&] { std::cout << "a reads " + at_a.get("alice") + '\n'; };

  move_keys(b, a);
  at_a.set("alice", "Paris");
  read_at_a();
  move_keys(a, b);
  at_b.set("alice", "Rome");
  move_keys(b, a);
  read_at_a();
  read_at_a();
}
