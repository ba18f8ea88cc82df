// Queries: a question of the application to many members, and their answers.
//
// HashiCorp's Serf gossips its queries and sends each answer once, so packet loss makes members
// look silent. Since every member has to send its answer to the asker anyway, we ask each one
// directly and repeat the question until it has answered. A member that stays silent is asked over
// TCP as well.
//
// A question that changes its receiver goes only over TCP unless encryption authenticates it, so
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

/// Sends the application's queries to other members, and answers the queries of peers.
class querier {
 public:
  querier(shared_state& shared, stream_handler& streams) : shared_(shared), streams_(streams) {}

  /// The most bytes of an answer, and of a question's topic and payload together.
  std::size_t max_payload() const;

  // Asking.
  void ask(const query_command& command);
  void on_reply(const std::string& from, const query_reply& reply);
  /// Ends our pending query with this id, which completes with errc::canceled.
  void cancel(command_id target);

  // Answering. `stream` is the one that the request came on.
  void on_request(row_id peer, const endpoint& source, const query_request& request,
                  std::optional<stream_id> stream = {});
  /// Sends our application's answer to the peer that asked.
  void answer(const answer_command& command);

  /// Repeats our queries to members that have not answered, and ends queries at their deadline.
  void advance();
  base::time_point next_deadline() const noexcept;
  void stop();

  /// The most queries of ours that may be pending.
  static constexpr std::size_t max_queries = 128;
  /// The most questions of peers that may wait for our application's answer.
  static constexpr std::size_t max_unanswered = 128;
  /// The same for the questions of config::is_operator_topic, which are counted apart.
  static constexpr std::size_t max_unanswered_of_operator = 96;
  /// How many questions we remember, so that a repeated one gets the same answer without the
  /// application being asked again.
  static constexpr std::size_t max_remembered = 256;

 private:
  /// The retry state for one member that has not answered a query yet.
  struct target_state {
    unsigned tries = 0;           ///< How often we have sent the query to this member.
    base::time_point next_try{};  ///< When we may send the query to this member again.
    unsigned stream_after = tries_before_stream;  ///< After this many tries we also ask over TCP.
  };

  /// A query of our own application that is still collecting answers.
  struct pending_query {
    command_id id;
    query_request request;
    base::time_point deadline;
    base::time_point next_round{};  ///< When we next send the query to members that are silent.
    /// The members that have not answered yet, by name.
    std::map<std::string, target_state> waiting{};
    /// The next round of requests continues with the member after this name.
    std::string last_asked{};
    query_result result{};  ///< The answers that have arrived so far.
  };

  /// A peer's query to us. It is kept after the answer, in case the peer repeats it.
  struct received_query {
    std::uint64_t ticket;  ///< Identifies the query in the application's answer_command.
    record_ptr asker;
    std::uint64_t sequence;  ///< The asker's number for the query, which our reply repeats.
    std::optional<stream_id> stream;  ///< The TCP connection that the query came on, if any.
    bool is_from_operator = false;
    std::optional<query_reply> reply{};  ///< Empty until our application has answered.
  };

  /// Whether this query must travel over TCP, because a forged datagram could do harm.
  bool needs_stream(const query_request& request) const;
  /// Sends the query to up to `requests_per_round` of the members that have not answered yet.
  void send_round(pending_query& query);
  void send_request(const pending_query& query, row_id to, target_state& state);
  /// Sends the application's answer to the address in the asker's record. The request's source
  /// address could be forged, and an attacker could then flood a third party with large answers.
  void send_reply(received_query& query);
  /// Ends those of our pending queries that the predicate selects, and reports `error` for them.
  template <class Predicate>
  void complete_if(std::error_code error, Predicate should_complete);

  shared_state& shared_;
  stream_handler& streams_;
  std::list<pending_query> own_queries_;
  std::list<received_query> received_;  ///< The queries that peers have sent us, oldest first.
  std::size_t open_streams_ = 0;        ///< How many TCP connections our own queries have open.

  /// The most members asked in one round. Their answers must fit into a socket's default
  /// receive buffer.
  static constexpr std::size_t requests_per_round = 64;
  /// A member that has not answered this many datagrams is asked over TCP as well.
  static constexpr unsigned tries_before_stream = 5;
  /// A query is resent every half probe timeout. After this many tries it is resent only once per
  /// probe interval.
  static constexpr unsigned quick_tries = 20;
  /// The most TCP connections that all our queries together keep open.
  static constexpr std::size_t max_streams = 16;
};

}  // namespace lifering::swim
