// Queries: a request of the application to many members, and their responses.
//
// HashiCorp's Serf gossips its queries and sends each response once, so packet loss makes members
// look unresponsive. Since every member has to send its response to the requester anyway, we query
// each one directly and retry until it has responded. A member that stays unresponsive is queried
// over TCP as well.
//
// A query that changes its receiver goes only over TCP unless encryption authenticates it, so
// that no forged datagram has a lasting effect; see config::needs_stream.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <string>

#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Sends the application's queries to other members, and responds to the queries of peers.
class querier {
 public:
  querier(shared_state& shared, stream_handler& streams) : shared_(shared), streams_(streams) {}

  /// The most bytes of a response, and of a request's topic and payload together.
  std::size_t max_payload() const;

  // Sending queries.
  void start(const query_command& command);
  void on_reply(const std::string& from, const query_reply& reply);
  /// Ends our pending query with this id, which completes with errc::canceled.
  void cancel(command_id target);

  // Responding to queries. `stream` is the one that the request came on.
  void on_request(member_index peer, const endpoint& source, const query_request& request,
                  std::optional<stream_id> stream = {});
  /// Sends our application's response to the requester.
  void respond(const respond_command& command);

  /// Repeats our queries to members that have not responded, and ends queries at their deadline.
  void advance();
  base::time_point next_deadline() const noexcept;
  void stop();

  /// The most queries of ours that may be pending.
  static constexpr std::size_t max_queries = 128;
  /// The most queries of peers that may wait for our application's response.
  static constexpr std::size_t max_pending_requests = 128;
  /// The same for the queries of config::is_operator_topic, which are counted apart.
  static constexpr std::size_t max_pending_operator_requests = 96;
  /// How many queries we remember, so that a duplicate gets the same response without another
  /// call of the application.
  static constexpr std::size_t max_remembered = 256;

 private:
  /// The retry state for one member that has not responded to a query yet.
  struct target_state {
    unsigned tries = 0;           ///< How often we have sent the query to this member.
    base::time_point next_try{};  ///< When we may send the query to this member again.
    unsigned stream_after =
        tries_before_stream;  ///< After this many tries we also send it over TCP.
  };

  /// A query of our own application that is still collecting responses.
  struct pending_query {
    command_id id;
    query_request request;
    base::time_point deadline;
    /// When we next send the query to members that are unresponsive.
    base::time_point next_round{};
    /// The members that have not responded yet, by name.
    std::map<std::string, target_state> waiting{};
    /// The next round of requests continues with the member after this name.
    std::string last_target{};
    query_result result{};  ///< The responses that have arrived so far.
  };

  /// A peer's query to us. It is kept after the response, in case the peer repeats it.
  struct received_query {
    std::uint64_t query_id;  ///< Identifies the query in the application's respond_command.
    record_ptr requester;
    std::uint64_t sequence;  ///< The requester's number for the query, which our reply repeats.
    std::optional<stream_id> stream;  ///< The TCP connection that the query came on, if any.
    bool is_from_operator = false;
    std::optional<query_reply> reply{};  ///< Empty until our application has responded.
  };

  /// Whether this query must travel over TCP, because a forged datagram could do harm.
  bool needs_stream(const query_request& request) const;
  /// Sends the query to up to `requests_per_round` of the members that have not responded yet.
  void send_round(pending_query& query);
  void send_request(const pending_query& query, member_index to, target_state& state);
  /// Sends the application's response to the address in the requester's record. The request's
  /// source address could be forged, and an attacker could then flood a third party with large
  /// responses.
  void send_reply(received_query& query);
  /// Ends those of our pending queries that the predicate selects, and reports `error` for them.
  template <class Predicate>
  void complete_if(std::error_code error, Predicate should_complete);

  shared_state& shared_;
  stream_handler& streams_;
  std::list<pending_query> own_queries_;
  std::list<received_query> received_;  ///< The queries that peers have sent us, oldest first.
  std::size_t open_streams_ = 0;        ///< How many TCP connections our own queries have open.

  /// The most members queried in one round. Their responses must fit into a socket's default
  /// receive buffer.
  static constexpr std::size_t requests_per_round = 64;
  /// A member that has not responded to this many datagrams is queried over TCP as well.
  static constexpr unsigned tries_before_stream = 5;
  /// A query is resent every half probe timeout. After this many tries it is resent only once per
  /// probe interval.
  static constexpr unsigned quick_tries = 20;
  /// The most TCP connections that all our queries together keep open.
  static constexpr std::size_t max_streams = 16;
};

}  // namespace lifering::swim
