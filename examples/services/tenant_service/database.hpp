// A small pool of connections to PostgreSQL. This code is independent of lifering.
#pragma once

#include <libpq-fe.h>

#include <array>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

/// Runs SQL statements, each in a separate transaction. Thread-safe.
class database {
 public:
  /// Takes a libpq connection string, such as "host=db dbname=shop". Connects when needed.
  explicit database(std::string address) : address_(std::move(address)) {}

  /// Returns the first column of the statement's first row, or nothing if there is no row. The hash
  /// of `parameters[0]` selects the pooled connection. Throws std::runtime_error if the statement
  /// fails. The statement must be idempotent, because it is retried once if the connection breaks.
  std::optional<std::string> query(const char* statement,
                                   const std::vector<std::string>& parameters) {
    std::vector<const char*> values;
    for (const std::string& parameter : parameters)
      values.push_back(parameter.c_str());

    auto& [mutex, connection] = pool_[std::hash<std::string>()(parameters.at(0)) % pool_.size()];
    const std::lock_guard lock(mutex);
    std::unique_ptr<PGresult, decltype(&PQclear)> rows(nullptr, PQclear);
    // Try twice, because a connection that a restart of the server has broken looks fine until it
    // is used.
    for (int attempt = 0; attempt < 2; ++attempt) {
      if (PQstatus(connection.get()) != CONNECTION_OK) connection.reset(connect());
      if (PQstatus(connection.get()) != CONNECTION_OK) break;
      rows.reset(PQexecParams(connection.get(), statement, static_cast<int>(values.size()), nullptr,
                              values.data(), nullptr, nullptr, 0));
      if (PQstatus(connection.get()) == CONNECTION_OK) break;
    }
    if (PQresultStatus(rows.get()) != PGRES_TUPLES_OK)
      throw std::runtime_error(PQerrorMessage(connection.get()));
    if (PQntuples(rows.get()) == 0) return std::nullopt;
    return PQgetvalue(rows.get(), 0, 0);
  }

 private:
  /// Connects with timeouts. Without them, a locked row or an unreachable server would block a
  /// call for minutes.
  PGconn* connect() const {
    const char* const names[] = {"connect_timeout",     "tcp_user_timeout", "keepalives_idle",
                                 "keepalives_interval", "dbname",           nullptr};
    const char* const values[] = {"2", "4000", "2", "1", address_.c_str(), nullptr};
    PGconn* const connection = PQconnectdbParams(names, values, 1);
    if (PQstatus(connection) == CONNECTION_OK)  // A query would overwrite the connect error.
      PQclear(PQexec(connection, "SET statement_timeout = '5s'"));
    return connection;
  }

  struct pooled_connection {
    std::mutex mutex;
    std::unique_ptr<PGconn, decltype(&PQfinish)> connection{nullptr, PQfinish};
  };

  std::string address_;
  std::array<pooled_connection, 8> pool_;
};
