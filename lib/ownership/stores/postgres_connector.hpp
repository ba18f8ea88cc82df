// Finds the PostgreSQL server that accepts writes, among those of a connection string.
//
// libpq tries them one after another, and waits at least 2 s for each that is silent. A member that
// has just lost a call to a timeout doesn't have that long. So the attempts overlap here, as in
// "Happy Eyeballs" (RFC 8305).
#pragma once

#include <libpq-fe.h>
#include <netdb.h>
#include <poll.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "ownership/stores/support.hpp"

namespace lifering::ownership_detail {

using postgres_link = std::unique_ptr<PGconn, decltype(&PQfinish)>;

inline std::string server_of(const postgres_link& link) {
  const char* const host = PQhost(link.get());
  const char* const port = PQport(link.get());
  return std::string(host != nullptr ? host : "") + " port " + (port != nullptr ? port : "");
}

/// It is not thread-safe.
class postgres_connector {
 public:
  explicit postgres_connector(std::string connection) : connection_(std::move(connection)) {}

  /// Returns a connection that doesn't block, or throws a store_error that names every server.
  postgres_link connect(deadline_type deadline) {
    std::deque<server> waiting = servers();
    std::vector<attempt> running;
    std::string errors;
    deadline_type next_start{};
    while (milliseconds_until(deadline) > 0 && !(waiting.empty() && running.empty())) {
      if (!waiting.empty() && milliseconds_until(next_start) == 0) {
        running.push_back(start_next(waiting));
        next_start = deadline_after(head_start);
      } else {
        advance(running, waiting.empty() ? deadline : std::min(deadline, next_start));
      }
      for (attempt& each : running) {
        if (each.state == PGRES_POLLING_OK && PQsetnonblocking(each.link.get(), 1) == 0) {
          last_used_ = each.position;
          return std::move(each.link);
        }
        if (each.state == PGRES_POLLING_READING || each.state == PGRES_POLLING_WRITING) continue;
        errors +=
            "; at " + server_of(each.link) + ": " + first_line(PQerrorMessage(each.link.get()));
        each.link.reset();
        next_start = {};
      }
      std::erase_if(running, [](const attempt& each) { return !each.link; });
    }
    for (const attempt& each : running)
      errors += "; at " + server_of(each.link) + ": it has not answered in time";
    throw store_error{running.empty() ? errc::unreachable : errc::timed_out,
                      "PostgreSQL" + (errors.empty() ? ": no time to connect" : errors.substr(1))};
  }

 private:
  static constexpr std::chrono::milliseconds head_start{250};

  /// An empty text leaves the choice to libpq.
  struct server {
    std::size_t position = 0;  ///< In the list of hosts.
    std::string host{};
    std::string address{};
    std::string port{};
  };

  struct attempt {
    std::size_t position;
    postgres_link link;
    PostgresPollingStatusType state;
  };

  postgres_link start(const server& at, const char* ssl_mode = "") const {
    // A later value overrides an earlier one, unless it is empty.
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
                                  connection_.c_str(),
                                  at.host.c_str(),
                                  at.address.c_str(),
                                  at.port.c_str(),
                                  ssl_mode,
                                  nullptr};
    return {PQconnectStartParams(names, values, 1), PQfinish};
  }

  /// Beginning with the one that was used last.
  std::deque<server> servers() const {
    // libpq shows what the string, the environment and a service file add up to only for a
    // connection. With an invalid option, that fails before it has touched the network.
    const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
        PQconninfo(start({}, "invalid").get()), PQconninfoFree);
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
    const auto last = std::ranges::find(found, last_used_, &server::position);
    std::rotate(found.begin(), last, found.end());
    return found;
  }

  /// A name is replaced by its addresses first, since libpq would stay with a silent one.
  attempt start_next(std::deque<server>& waiting) const {
    const server next = waiting.front();
    addrinfo hints{}, *addresses = nullptr;
    hints.ai_socktype = SOCK_STREAM;
    const bool is_name =
        next.address.empty() && next.host.find_first_of("/@") != 0 && !next.host.empty();
    if (is_name && ::getaddrinfo(next.host.c_str(), nullptr, &hints, &addresses) == 0) {
      waiting.pop_front();
      auto place = waiting.begin();
      for (const addrinfo* each = addresses; each != nullptr; each = each->ai_next) {
        char text[NI_MAXHOST] = "";
        ::getnameinfo(each->ai_addr, each->ai_addrlen, text, sizeof text, nullptr, 0,
                      NI_NUMERICHOST);
        place = waiting.insert(place, {next.position, next.host, text, next.port}) + 1;
      }
      ::freeaddrinfo(addresses);
    }
    postgres_link link = start(waiting.front());
    waiting.pop_front();
    PQsetNoticeProcessor(
        link.get(), [](void*, const char*) {}, nullptr);
    const bool has_failed = PQstatus(link.get()) == CONNECTION_BAD;
    return {next.position, std::move(link),
            has_failed ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING};
  }

  /// Waits until an attempt can go on, and lets it.
  static void advance(std::vector<attempt>& running, deadline_type limit) {
    std::vector<pollfd> sockets;
    for (const attempt& each : running) {
      const short event = each.state == PGRES_POLLING_READING ? POLLIN : POLLOUT;
      sockets.push_back({PQsocket(each.link.get()), event, 0});
    }
    ::poll(sockets.data(), sockets.size(), milliseconds_until(limit));
    for (std::size_t i = 0; i < running.size(); ++i) {
      if (sockets[i].revents != 0) running[i].state = PQconnectPoll(running[i].link.get());
    }
  }

  const std::string connection_;
  std::size_t last_used_ = 0;
};

}  // namespace lifering::ownership_detail
