// Finds the PostgreSQL server that accepts writes, among those of a connection string.
//
// libpq tries the servers one after another, and waits at least 2 s for each that is unresponsive.
// Our lease could expire in that time. So the attempts overlap here, as in "Happy Eyeballs" (RFC
// 8305).
#pragma once

#include <libpq-fe.h>
#include <poll.h>

#include <algorithm>
#include <atomic>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "ownership/stores/host_lookups.hpp"

namespace lifering::ownership_detail {

using postgres_handle = std::unique_ptr<PGconn, decltype(&PQfinish)>;
using postgres_options = std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)>;
using postgres_result = std::unique_ptr<PGresult, decltype(&PQclear)>;

inline std::string server_of(const postgres_handle& connection) {
  const char* const host = PQhost(connection.get());
  const char* const port = PQport(connection.get());
  return std::string(host != nullptr ? host : "") + " port " + (port != nullptr ? port : "");
}

/// Opens connections to the writable server among those of a connection string. It is thread-safe.
class postgres_connector {
 public:
  explicit postgres_connector(std::string connection) : connection_string_(std::move(connection)) {}

  /// Returns a connection that doesn't block, or throws a store_error that names every server.
  postgres_handle connect(deadline_type deadline) {
    std::deque<server> waiting = servers();
    std::vector<attempt> running;
    std::string errors;
    deadline_type next_start{};
    while (milliseconds_until(deadline) > 0 && !(waiting.empty() && running.empty())) {
      if (!waiting.empty() && milliseconds_until(next_start) == 0) {
        running.push_back(begin(waiting.front()));
        waiting.pop_front();
        next_start = deadline_after(attempt_delay);
      } else {
        await(running, waiting.empty() ? deadline : std::min(deadline, next_start));
      }
      for (attempt& each : running) {
        if (!each.connection) look_up(each, waiting);
        if (each.is_ready) advance(each, waiting.size() + running.size() > 1);
        if (each.state == PGRES_POLLING_OK) {
          last_used_ = each.at.position;
          return std::move(each.connection);
        }
        if (each.state != PGRES_POLLING_FAILED) continue;
        if (each.connection && each.error.empty())
          each.error = first_line(PQerrorMessage(each.connection.get()));
        if (!each.error.empty()) errors += "; at " + each.name() + ": " + each.error;
        next_start = {};
      }
      std::erase_if(running,
                    [](const attempt& each) { return each.state == PGRES_POLLING_FAILED; });
    }
    for (const attempt& each : running) {
      errors += "; at " + each.name() + ": " +
                (each.connection ? "timed out waiting for a response" : host_lookups::timeout_text);
    }
    throw store_error{
        running.empty() && waiting.empty() ? errc::unreachable : errc::timed_out,
        "PostgreSQL" + (errors.empty() ? ": timed out before a connection could be attempted"
                                       : errors.substr(1))};
  }

 private:
  /// For how long an attempt runs alone before the next server is tried in parallel.
  static constexpr std::chrono::milliseconds attempt_delay{250};

  /// One server to try. For an empty field, libpq uses its default.
  struct server {
    std::size_t position = 0;  ///< Its index in the connection string's list of hosts.
    std::string host{};
    std::string address{};  ///< One IP address of `host`, if known.
    std::string port{};
  };

  /// One attempt to connect to one server.
  struct attempt {
    server at;                                      ///< The server that is being tried.
    postgres_handle connection{nullptr, PQfinish};  ///< Null while the server's name is looked up.
    PostgresPollingStatusType state = PGRES_POLLING_WRITING;
    bool is_ready = false;  ///< poll() has reported the event that `state` waits for.
    bool has_sent_query =
        false;  ///< It has logged in, and waits for the response to a first query.
    std::string error{};

    std::string name() const { return connection ? server_of(connection) : at.host; }
  };

  /// Starts a nonblocking connection to that server.
  postgres_handle start(const server& at, const char* ssl_mode = "") const {
    // libpq expands the connection string at "dbname". The parameters before it are thus defaults,
    // and those after it override the string, unless they are empty.
    const char* const names[] = {"target_session_attrs",
                                 "fallback_application_name",
                                 "dbname",
                                 "host",
                                 "hostaddr",
                                 "port",
                                 "sslmode",
                                 nullptr};
    const char* const values[] = {"read-write",
                                  "lifering",
                                  connection_string_.c_str(),
                                  at.host.c_str(),
                                  at.address.c_str(),
                                  at.port.c_str(),
                                  ssl_mode,
                                  nullptr};
    return {PQconnectStartParams(names, values, 1), PQfinish};
  }

  /// The servers of the connection string, beginning with the one that was used last.
  std::deque<server> servers() const {
    // To get libpq's merged settings (string, environment and service file), we must start a
    // connection. An invalid sslmode makes it fail before it touches the network.
    const postgres_options options(PQconninfo(start({}, "invalid").get()), PQconninfoFree);
    std::deque<server> found(1);
    const auto read = [&](const PQconninfoOption& option, std::string server::*field) {
      std::string_view rest = option.val != nullptr ? option.val : "";
      for (std::size_t i = 0, comma = 0; comma != rest.npos; ++i, rest.remove_prefix(comma + 1)) {
        comma = rest.find(',');
        if (i == found.size()) found.push_back({i});
        std::string& value = found[i].*field = rest.substr(0, comma);
        if (value.empty() && option.compiled != nullptr) value = option.compiled;
      }
    };
    for (const PQconninfoOption* each = options.get(); each && each->keyword; ++each) {
      const std::string_view name = each->keyword;
      if (name == "host") read(*each, &server::host);
      if (name == "hostaddr") read(*each, &server::address);
      if (name == "port") read(*each, &server::port);
    }
    const auto last = std::ranges::find(found, last_used_.load(), &server::position);
    std::rotate(found.begin(), last, found.end());
    return found;
  }

  /// Starts connecting to the server, unless its name must first be looked up.
  attempt begin(const server& at) const {
    attempt made{at};
    const bool is_socket_directory = at.host.empty() || at.host.find_first_of("/@") == 0;
    if (at.address.empty() && !is_socket_directory) return made;
    made.connection = start(at);
    if (!made.connection) throw std::bad_alloc();
    PQsetNoticeProcessor(
        made.connection.get(), [](void*, const char*) {}, nullptr);
    if (PQstatus(made.connection.get()) == CONNECTION_BAD) made.state = PGRES_POLLING_FAILED;
    return made;
  }

  /// Once DNS has responded, replaces the attempt for a host name by one waiting attempt for each
  /// of its addresses. That way an unresponsive address can't hold up the others.
  void look_up(attempt& named, std::deque<server>& waiting) {
    const std::optional<host_addresses> found = lookups_.take(named.at.host);
    if (!found) return;
    auto place = waiting.begin();
    for (const std::string& each : found->addresses)
      place = waiting.insert(place, {named.at.position, named.at.host, each, named.at.port}) + 1;
    named.state = PGRES_POLLING_FAILED;
    named.error = found->error;
  }

  /// Waits until the socket of some attempt is ready, or until `limit`.
  static void await(std::vector<attempt>& running, deadline_type limit) {
    std::vector<pollfd> sockets;
    for (const attempt& each : running) {
      if (!each.connection) limit = std::min(limit, deadline_after(host_lookups::poll_interval));
      const short event = each.state == PGRES_POLLING_READING ? POLLIN : POLLOUT;
      sockets.push_back(
          {PQsocket(each.connection.get()), event, 0});  // poll() ignores a socket of -1.
    }
    ::poll(sockets.data(), sockets.size(), milliseconds_until(limit));
    for (std::size_t i = 0; i < running.size(); ++i)
      running[i].is_ready = sockets[i].revents != 0;
  }

  /// Continues a connection attempt whose socket is ready. If there are other servers to try, it
  /// also checks by a query that this one is writable. The login doesn't prove that, since a pooler
  /// such as PgBouncer accepts logins even if its server is dead or read-only.
  static void advance(attempt& each, bool has_other_servers) {
    PGconn* const connection = each.connection.get();
    each.is_ready = false;
    if (!each.has_sent_query) {
      each.state = PQconnectPoll(connection);
      if (each.state != PGRES_POLLING_OK) return;
      each.has_sent_query = has_other_servers;
      if (has_other_servers) each.state = PGRES_POLLING_READING;
      if (PQsetnonblocking(connection, 1) != 0 ||
          (has_other_servers && PQsendQuery(connection, "SHOW transaction_read_only") == 0))
        each.state = PGRES_POLLING_FAILED;
      return;
    }
    if (PQconsumeInput(connection) == 0) each.state = PGRES_POLLING_FAILED;
    while (each.state == PGRES_POLLING_READING && PQisBusy(connection) == 0) {
      const postgres_result next_result(PQgetResult(connection), PQclear);
      const bool has_row = PQntuples(next_result.get()) == 1 && PQnfields(next_result.get()) == 1;
      if (has_row && PQgetvalue(next_result.get(), 0, 0) == std::string_view("off")) continue;
      if (has_row) each.error = "the server is read-only";
      each.state = next_result ? PGRES_POLLING_FAILED : PGRES_POLLING_OK;
    }
  }

  const std::string connection_string_;
  host_lookups lookups_;
  std::atomic<std::size_t> last_used_{0};  ///< The index of the host to which we last connected.
};

}  // namespace lifering::ownership_detail
