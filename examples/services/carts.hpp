// A tenant's shopping cart, which is in the memory of its holder, and otherwise in PostgreSQL.
#pragma once

#include <lifering/ownership.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <sstream>
#include <stdexcept>
#include <string>

#include "database.hpp"

// Several requests of one tenant can run at once, so its state needs a mutex.
class cart {
 public:
  void set(const std::string& product, int quantity) {
    const std::lock_guard lock(mutex_);
    quantities_[product] = quantity;
  }
  void add_one(const std::string& product) {
    const std::lock_guard lock(mutex_);
    ++quantities_[product];
  }
  std::map<std::string, int> items() const {
    const std::lock_guard lock(mutex_);
    return quantities_;
  }

 private:
  mutable std::mutex mutex_;
  std::map<std::string, int> quantities_;
};

inline cart& cart_of(const lifering::tenure& held) {
  return *held.get<std::shared_ptr<cart>>();
}

// Reads the row, and writes our fencing token to it, which shuts out all earlier holders.
inline void load_cart(database& db, const lifering::tenure& held) {
  const auto row = db.query(
      "INSERT INTO carts VALUES ($1, $2, '') ON CONFLICT (tenant) "
      "DO UPDATE SET token = $2 WHERE carts.token <= $2 RETURNING items",
      {held.key(), std::to_string(held.fencing_token())});
  if (!row) throw std::runtime_error("a later holder has acquired the tenant");
  held.state() = std::make_shared<cart>();
  std::istringstream lines(*row);
  std::string product;
  for (int quantity = 0; lines >> product >> quantity;)
    cart_of(held).set(product, quantity);
}

// Changes no row if a later holder has come. Throws if the database is down, and is then repeated.
inline void store_cart(database& db, const lifering::tenure& held) {
  std::string lines;
  for (const auto& [product, quantity] : cart_of(held).items())
    lines += product + ' ' + std::to_string(quantity) + '\n';
  db.query("UPDATE carts SET items = $3 WHERE tenant = $1 AND token = $2 RETURNING tenant",
           {held.key(), std::to_string(held.fencing_token()), lines});
}

// A cart has no job to stop, so `lose`, `pause` and `resume` have nothing to do. Giving the last
// two keeps the carts in memory while the database restarts.
inline lifering::ownership_handlers cart_handlers(const std::shared_ptr<database>& db) {
  return {.acquire = [db](const lifering::tenure& held) { load_cart(*db, held); },
          .release = [db](const lifering::tenure& held) { store_cart(*db, held); },
          .pause = [](const lifering::tenure&) {},
          .resume = [](const lifering::tenure&) {}};
}
