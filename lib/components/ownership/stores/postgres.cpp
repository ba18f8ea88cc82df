// A lease store in a table of PostgreSQL. Each call is one statement, and none reads a clock.
#include <algorithm>
#include <lifering/ownership/postgres.hpp>
#include <memory>

#include "ownership/stores/postgres_connection.hpp"

namespace lifering::ownership_detail {
namespace {

using std::chrono::milliseconds;

/// Quotes an ASCII text as an SQL literal, in the form E'...', which no server setting affects. We
/// use literals because a query with bound parameters can't set its timeout in the same round trip.
std::string literal(std::string_view text) {
  std::string quoted = "E'";
  for (const char c : text)
    quoted.append(c == '\'' || c == '\\' ? 2 : 1, c);
  return quoted + '\'';
}

class postgres_store final : public lease_store {
 public:
  postgres_store(const std::string& connection, const std::string& table)
      : table_(table), pool_(connection, table) {}

  result<std::vector<lease_record>> list(const std::string& group, milliseconds timeout) override {
    return as_result([&] { return run(select(group), timeout); });
  }

  result<std::vector<lease_record>> get(const std::string& group,
                                        const std::vector<std::string>& keys,
                                        milliseconds timeout) override {
    std::string wanted = "NULL";
    for (const std::string& key : keys)
      wanted += ", " + literal(key);
    return as_result([&] { return run(select(group) + " AND key IN (" + wanted + ')', timeout); });
  }

  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           milliseconds timeout) override {
    const std::string version = random_version();
    const std::string statement =
        record.version.empty()
            ? insert_lock_ + "INSERT INTO " + table_ +
                  " (lease_group, key, version, value) VALUES (" + literal(group) + ", " +
                  literal(record.key) + ", " + literal(version) + ", " + literal(record.value) +
                  ") ON CONFLICT DO NOTHING"
            : "UPDATE " + table_ + " SET version = " + literal(version) +
                  ", value = " + literal(record.value) + where(group, record.key, record.version);
    return as_result(
        [&] { return change(statement, timeout) ? std::optional(version) : std::nullopt; });
  }

  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     milliseconds timeout) override {
    return as_result(
        [&] { return change("DELETE FROM " + table_ + where(group, key, version), timeout); });
  }

 private:
  std::string select(const std::string& group) const {
    return "SELECT key, version, value FROM " + table_ + " WHERE lease_group = " + literal(group);
  }

  static std::string where(const std::string& group, const std::string& key,
                           const std::string& version) {
    return " WHERE lease_group = " + literal(group) + " AND key = " + literal(key) +
           " AND version = " + literal(version);
  }

  /// Returns whether the statement has changed a row. The change is then durable on the server and
  /// its synchronous standbys, whatever the default is. Only `remote_apply` is stronger than `on`.
  bool change(const std::string& statement, milliseconds timeout) {
    return !run("SELECT set_config('synchronous_commit', 'on', true) "
                "WHERE current_setting('synchronous_commit') <> 'remote_apply'; " +
                    statement + " RETURNING key, version, ''",
                timeout)
                .empty();
  }

  std::vector<lease_record> run(const std::string& statements, milliseconds timeout) {
    const deadline_type deadline = deadline_after(timeout);
    const postgres_response got = pool_.run(
        deadline, [&](postgres_connection& server) { return send(server, statements, deadline); },
        [&](postgres_connection& server) { return send(server, create_table_, deadline); });
    std::vector<lease_record> records;
    for (int row = 0; row < got.rows(); ++row) {
      records.push_back(
          {std::string(got.at(row, 0)), std::string(got.at(row, 1)), std::string(got.at(row, 2))});
    }
    return records;
  }

  /// Sends the statements as one transaction. The timeout is set on the server too, so that a
  /// statement that we have given up on doesn't keep a connection busy. READ COMMITTED is enough
  /// because each statement is atomic, and a higher isolation level would make concurrent
  /// statements fail.
  static postgres_response send(postgres_connection& server, const std::string& statements,
                                deadline_type deadline) {
    return server.query(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = " +
            std::to_string(std::max(milliseconds_until(deadline), 1)) + "; " + statements,
        deadline);
  }

  const std::string table_;
  const std::string create_table_ =
      "CREATE TABLE IF NOT EXISTS " + table_ +
      " (lease_group text, key text, version text NOT NULL, value text NOT NULL, "
      "PRIMARY KEY (lease_group, key))";
  /// A statement that takes an advisory lock before each INSERT. If a synchronous standby is down,
  /// a commit hangs despite statement_timeout, and keeps its connection. Our retries then wait for
  /// this lock, where they do time out, so they can't use up the server's connections.
  const std::string insert_lock_ =
      "SELECT pg_advisory_xact_lock(" + std::to_string(base::random_seed() >> 1) + "); ";
  postgres_pool pool_;
};

}  // namespace
}  // namespace lifering::ownership_detail

std::shared_ptr<lifering::lease_store> lifering::postgres_lease_store(const std::string& connection,
                                                                      const std::string& table) {
  return std::make_shared<ownership_detail::postgres_store>(connection, table);
}
