// Connections to PostgreSQL on which no call exceeds its deadline. They keep nothing in the
// session that a pooler such as PgBouncer would lose between two transactions.
#pragma once

#include <libpq-fe.h>
#include <poll.h>

#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/text.hpp"
#include "stores/postgres_connector.hpp"

namespace lifering::stores {

/// Throws std::system_error unless libpq can parse the text. `store` names the store in the error.
inline void check_connection_string(const std::string& text, const std::string& store) {
  // Don't pass on libpq's own error message, which may quote the password.
  if (postgres_options(PQconninfoParse(text.c_str(), nullptr), PQconninfoFree)) return;
  throw_if(problem{
      errc::invalid_option,
      "invalid PostgreSQL connection string for " + store +
          "; expected a format such as \"host=db dbname=shop\" or \"postgresql://db/shop\""});
}

/// Throws std::system_error unless the name is safe to use in SQL without quoting.
inline void check_table_name(std::string_view name, const std::string& store) {
  const auto is_identifier = [](std::string_view word) {
    return !word.empty() && (word[0] < '0' || word[0] > '9') &&
           word.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") == word.npos;
  };
  const std::size_t dot = name.find('.');
  if (is_identifier(name.substr(0, dot)) &&
      (dot == name.npos || is_identifier(name.substr(dot + 1))))
    return;
  throw_if(
      problem{errc::invalid_option, "invalid table name " + base::quoted(name) + " for " + store +
                                        "; expected a name such as my_table or shop.my_table"});
}

struct postgres_response {
  std::string state{};  ///< The SQLSTATE, if a statement has failed.
  std::string error{};  ///< Empty if all statements have succeeded, and have been committed.
  postgres_result last{nullptr, PQclear};  ///< The result of the last statement.

  int rows() const { return PQntuples(last.get()); }
  /// The text of one field, which is valid as long as this object. NULL gives an empty text.
  std::string_view at(int row, int column) const {
    return {PQgetvalue(last.get(), row, column),
            static_cast<std::size_t>(PQgetlength(last.get(), row, column))};
  }
};

/// One connection, which is not thread-safe. The error of a statement is returned. If the
/// connection breaks or the deadline passes, a store_error is thrown, and the connection is
/// unusable.
class postgres_connection {
 public:
  postgres_connection(postgres_connector& connector, deadline_type deadline)
      : handle_(connector.connect(deadline)) {}

  /// Runs the statements as one transaction, in one round trip. The results are text.
  postgres_response query(const std::string& statements, deadline_type deadline) {
    return finish(PQsendQuery(handle_.get(), statements.c_str()), deadline);
  }

  /// Runs one statement, which is prepared on its first use. That needs is_direct(). Parameters and
  /// results are binary, so give each parameter its type, as in `$1::bytea`.
  postgres_response execute(const std::string& statement,
                            std::span<const std::string_view> parameters, deadline_type deadline) {
    const auto [count, values, sizes, formats] = binary_parameters(parameters);
    auto prepared = prepared_names_.find(statement);
    if (prepared == prepared_names_.end()) {
      const std::string name = "lifering_" + std::to_string(prepared_names_.size());
      postgres_response got = finish(
          PQsendPrepare(handle_.get(), name.c_str(), statement.c_str(), count, nullptr), deadline);
      if (!got.error.empty()) return got;
      prepared = prepared_names_.emplace(statement, name).first;
    }
    return finish(PQsendQueryPrepared(handle_.get(), prepared->second.c_str(), count, values.data(),
                                      sizes.data(), formats.data(), binary),
                  deadline);
  }

  /// As execute(), but for a connection through a pooler. The statement `setup` runs before it in
  /// the same transaction and round trip, so it can make the settings that a pooler doesn't keep.
  /// The transaction is READ COMMITTED. `setup` can't choose that, since no query may precede it.
  postgres_response execute_after(const std::string& setup, const std::string& statement,
                                  std::span<const std::string_view> parameters,
                                  deadline_type deadline) {
    const auto [count, values, sizes, formats] = binary_parameters(parameters);
    PGconn* const connection = handle_.get();
    const auto send = [&](const char* text) {
      return PQsendQueryParams(connection, text, 0, nullptr, nullptr, nullptr, nullptr, binary) !=
             0;
    };
    const bool was_sent =
        PQenterPipelineMode(connection) != 0 &&
        send("SET transaction_isolation = 'read committed'") && send(setup.c_str()) &&
        PQsendQueryParams(connection, statement.c_str(), count, nullptr, values.data(),
                          sizes.data(), formats.data(), binary) != 0 &&
        PQpipelineSync(connection) != 0;
    // Return the first error, or else the result of the last of the three statements.
    postgres_response got;
    for (int i = 0; i < 3; ++i) {
      postgres_response next = finish(was_sent, deadline);
      if (got.error.empty()) got = std::move(next);
    }
    // The commit comes after the results, and can fail too.
    postgres_response commit = finish(1, deadline);
    if (!commit.error.empty()) finish(1, deadline);
    if (PQexitPipelineMode(connection) == 0) fail_connection();
    return std::move(got.error.empty() && !commit.error.empty() ? commit : got);
  }

  /// Whether we are connected to the server itself, and not through a pooler. The first call finds
  /// out by comparing the server's process id with the one from the login, which a pooler makes up.
  bool is_direct(deadline_type deadline) {
    if (!is_direct_) {
      const postgres_response got = query("SELECT pg_backend_pid()", deadline);
      is_direct_ = got.rows() == 1 && got.at(0, 0) == std::to_string(PQbackendPID(handle_.get()));
    }
    return *is_direct_;
  }

  /// Whether nothing has been sent since the login.
  bool is_new() const { return is_new_; }

  /// Whether the idle connection is still open. A readable socket means that it isn't, since a
  /// server sends data between two statements only when it closes the connection.
  bool is_open() const {
    pollfd socket{PQsocket(handle_.get()), POLLIN, 0};
    return ::poll(&socket, 1, 0) <= 0;  // A signal interrupts it only if nothing is readable.
  }

  /// Throws a store_error that names the server.
  [[noreturn]] void fail(errc code, const std::string& reason) const {
    throw store_error{code, "PostgreSQL at " + server_of(handle_) + ": " + reason};
  }

 private:
  static constexpr int binary = 1;  ///< libpq's number for that format.

  /// Parameters in the form that libpq takes.
  struct binary_parameters {
    explicit binary_parameters(std::span<const std::string_view> given)
        : count(static_cast<int>(given.size())), formats(given.size(), binary) {
      for (const std::string_view each : given) {
        values.push_back(each.empty() ? "" : each.data());  // A null pointer would mean NULL.
        sizes.push_back(static_cast<int>(each.size()));
      }
    }
    int count;
    std::vector<const char*> values;
    std::vector<int> sizes;
    std::vector<int> formats;
  };

  /// Flushes the query that was just sent, and waits for its results. `was_sent` is what libpq's
  /// function PQsend...() has returned.
  postgres_response finish(int was_sent, deadline_type deadline) {
    is_new_ = false;
    if (was_sent == 0) fail_connection();
    for (int more = 0; (more = PQflush(handle_.get())) != 0; await(POLLIN | POLLOUT, deadline)) {
      if (more < 0) fail_connection();
    }
    postgres_response got;
    for (;;) {  // Read all results, because rows can arrive before the commit fails.
      while (PQisBusy(handle_.get()) != 0)
        await(POLLIN, deadline);
      PGresult* const next_result = PQgetResult(handle_.get());
      if (next_result == nullptr) return got;
      got.last.reset(next_result);
      const ExecStatusType status = PQresultStatus(next_result);
      if (status == PGRES_PIPELINE_SYNC) return got;
      if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK && got.error.empty()) {
        const char* const state = PQresultErrorField(next_result, PG_DIAG_SQLSTATE);
        got.state = state != nullptr ? state : "";
        got.error = first_line(PQresultErrorMessage(next_result)) + " (" + got.state + ')';
      }
    }
  }

  /// Waits until the socket is ready for these poll() events, and reads what has arrived.
  void await(short events, deadline_type deadline) {
    pollfd socket{PQsocket(handle_.get()), events, 0};
    if (socket.fd < 0) fail_connection();
    if (::poll(&socket, 1, milliseconds_until(deadline)) == 0)
      fail(errc::timed_out, "timed out waiting for a response");
    if (PQconsumeInput(handle_.get()) == 0) fail_connection();
  }

  [[noreturn]] void fail_connection() const {
    fail(errc::unreachable, first_line(PQerrorMessage(handle_.get())));
  }

  const postgres_handle handle_;
  /// The names of the prepared statements, by their text.
  std::map<std::string, std::string> prepared_names_;
  /// Whether we are connected without a pooler. Empty until is_direct() has checked.
  std::optional<bool> is_direct_;
  bool is_new_ = true;  ///< Nothing has been sent since the login.
};

/// A connection_pool for the servers of one connection string, for statements on one table.
class postgres_pool {
 public:
  /// Throws std::system_error if `connection` or `table` is malformed. `store` is a phrase for that
  /// error, such as "the lease store".
  postgres_pool(const std::string& connection, const std::string& table, const std::string& store)
      : table_(table), connector_(connection) {
    check_connection_string(connection, store);
    check_table_name(table, store);
  }

  /// Returns `execute(connection)`. If the table doesn't exist, it calls `create_table(connection)`
  /// and tries again. Throws a store_error if the statement fails.
  postgres_response run(deadline_type deadline, const auto& execute, const auto& create_table) {
    const auto work = [&](postgres_connection& server) {
      postgres_response got = execute(server);
      if (got.state == undefined_table) {
        // Ignore an error from creating the table if the statement works afterwards. Another member
        // may have created the table at the same time.
        const std::string error = create_table(server).error;
        got = execute(server);
        if (got.state == undefined_table && !error.empty())
          got.error = "failed to create table " + table_ + ": " + error;
      }
      // Close the connection after any error, so that the next call looks for the writable server
      // again. After a failover, this server may reject all writes.
      if (!got.error.empty()) server.fail(errc::unreachable, got.error);
      return got;
    };
    return connections_.use(work, connector_, deadline);
  }

 private:
  static constexpr std::string_view undefined_table = "42P01";  ///< An SQLSTATE.

  const std::string table_;
  postgres_connector connector_;
  connection_pool<postgres_connection> connections_;
};

}  // namespace lifering::stores
