// Keeps the accounts of a member's users in memory, in front of a database that all members share.
#include <chrono>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/state_map.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <stdexcept>
#include <string>

using namespace std::chrono_literals;

struct account {
  long balance = 0;
  long version = 0;
};

// Stands in for your database.
class database {
 public:
  account load(const std::string& user) { return rows_[user]; }

  // UPDATE accounts SET balance = $2, version = $3 WHERE name = $1 AND version = $4
  bool store_if_version(const std::string& user, const account& updated, long expected) {
    if (rows_[user].version != expected) return false;
    rows_[user] = updated;
    return true;
  }

 private:
  std::map<std::string, account> rows_;
};

struct bank {
  lifering::cluster& cluster;
  database& db;
  lifering::state_map<account> accounts{cluster, {.expiry = 1min, .capacity = 100'000}};

  long balance_of(const std::string& user) {
    auto held = accounts.lock(user).or_throw();  // Waits only for this user's other requests.
    const long balance = held.get_or_emplace([&] { return db.load(user); }).balance;
    held.commit();  // Unlocks. Without this call, the account is discarded.
    return balance;
  }

  void deposit(const std::string& user, long amount) {
    auto held = accounts.lock(user).or_throw();
    for (int attempt = 0; attempt < 100; ++attempt) {
      if (!held.has_value() || attempt > 0) held.emplace(db.load(user));
      const long expected = held->version++;
      held->balance += amount;
      if (db.store_if_version(user, *held, expected)) return held.commit();
    }
    throw std::runtime_error("too many conflicting writes");
  }
};

int main() {
  lifering::testing::network network;
  lifering::cluster a(network.options("a"));
  lifering::cluster b(network.options("b"));
  database db;
  bank at_a{a, db};
  bank at_b{b, db};
  a.start().or_throw();
  b.start().or_throw();
  if (!lifering::testing::eventually([&] { return a.ring().size() == 2 && b.ring().size() == 2; }))
    return 1;

  const auto move_keys = [](lifering::cluster& from, lifering::cluster& to) {
    to.serve();
    from.drain();
    from.await_agreement(1min).or_throw();
  };

  move_keys(b, a);
  at_a.deposit("alice", 10);
  move_keys(a, b);
  at_b.deposit("alice", 10);
  move_keys(b, a);
  std::cout << "after the key has returned: " << at_a.balance_of("alice") << '\n';

  at_b.deposit("alice", 10);  // A late request reaches the former owner.
  at_a.deposit("alice", 10);
  std::cout << "after both members have written: " << at_a.balance_of("alice") << '\n';
}
