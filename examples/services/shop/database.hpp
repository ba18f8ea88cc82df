// The shop's SQL, for the tables of schema.sql. Nothing here depends on lifering.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>

#include "postgres.hpp"

struct cart {
  long version = 0;  // 0 until the first write.
  std::map<std::string, long> quantities;
};

// Thread-safe. Each transaction is a single statement, so a member that pauses can't keep a row
// locked. After an exception, it is unknown whether a write has been committed.
class database {
 public:
  explicit database(const std::string& address)
      : pool_(address), probe_(address, std::chrono::seconds(1)) {}

  // One statement reads both tables, so that the version belongs to the items.
  cart load_cart(const std::string& customer) {
    const auto rows = pool_.query(
        "SELECT version, product, quantity FROM carts LEFT JOIN cart_items USING (customer) "
        "WHERE customer = $1",
        {customer});
    cart loaded;
    for (const auto& row : rows) {
      loaded.version = std::stol(row[0]);
      if (!row[1].empty()) loaded.quantities[row[1]] = std::stol(row[2]);
    }
    return loaded;
  }

  // Returns false, and changes nothing, if the cart no longer has this version.
  bool store_item(const std::string& customer, long version, const std::string& product,
                  long quantity) {
    if (version == 0)  // A later write must not restore a cart that has been deleted.
      pool_.query("INSERT INTO carts VALUES ($1, 0) ON CONFLICT DO NOTHING", {customer});
    const char* const sql = R"(
        WITH checked AS (
          UPDATE carts SET version = version + 1
          WHERE customer = $1 AND version = $2 RETURNING customer)
        INSERT INTO cart_items SELECT customer, $3, $4 FROM checked
        ON CONFLICT (customer, product) DO UPDATE SET quantity = $4)";
    const auto changed =
        pool_.query(sql, {customer, std::to_string(version), product, std::to_string(quantity)});
    return !changed.empty();
  }

  // Moves one item, and increments the versions of both carts. Returns false, and changes nothing,
  // if the customer's cart no longer has this version. The recipient's version needs no check,
  // because the database computes the recipient's quantity.
  bool move_item(const std::string& customer, long version, const std::string& product,
                 const std::string& recipient) {
    const char* const sql = R"(
        WITH locked AS (  -- In key order, so that opposite moves can't deadlock.
          SELECT * FROM carts WHERE customer IN ($1, $4) ORDER BY customer FOR UPDATE),
        taken AS (
          UPDATE cart_items SET quantity = quantity - 1
          WHERE customer = $1 AND product = $3
            AND (SELECT version FROM locked WHERE customer = $1) = $2 RETURNING product),
        incremented AS (
          INSERT INTO carts SELECT unnest(ARRAY[$1, $4]), 1 FROM taken
          ON CONFLICT (customer) DO UPDATE SET version = carts.version + 1 RETURNING customer)
        INSERT INTO cart_items SELECT customer, $3, 1 FROM incremented WHERE customer = $4
        ON CONFLICT (customer, product) DO UPDATE SET quantity = cart_items.quantity + 1)";
    const auto changed = pool_.query(sql, {customer, std::to_string(version), product, recipient});
    return !changed.empty();
  }

  std::optional<std::string> load_price(const std::string& product) {
    const auto rows = pool_.query("SELECT price FROM prices WHERE product = $1", {product});
    if (rows.empty()) return std::nullopt;
    return rows[0][0];
  }

  void store_price(const std::string& product, const std::string& price) {
    pool_.query("INSERT INTO prices VALUES ($1, $2) ON CONFLICT (product) DO UPDATE SET price = $2",
                {product, price});
  }

  // The probe has a separate connection with a short timeout. An open connection misses a changed
  // password, so the pool is checked too after it has failed to connect.
  bool is_healthy() {
    const std::string tables = "{carts,cart_items,prices}";
    return probe_.can_write_to(tables) && (pool_.is_connected() || pool_.can_write_to(tables));
  }

 private:
  postgres pool_;
  postgres probe_;
};
