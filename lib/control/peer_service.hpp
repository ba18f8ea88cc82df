// The queries that members send each other to answer /status, /keys, /why and /phase.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <memory>
#include <string>
#include <vector>

namespace lifering::control {

/// The topics of the queries between members.
namespace topic {
inline constexpr char view[] = "lifering.view";
inline constexpr char confirmed[] = "lifering.confirmed";
inline constexpr char phase[] = "lifering.phase";
inline constexpr char keys[] = "lifering.keys";
inline constexpr char reach[] = "lifering.reach";
inline constexpr char rejections[] = "lifering.rejections";
/// Answered by lifering::balancer, and not by peer_service.
inline constexpr char balancer[] = "lifering.balancer.operator";
}  // namespace topic

/// The answer to topic::reach if both UDP and TCP work. In other answers, a dash replaces each
/// protocol that fails.
inline constexpr char udp_and_tcp_work[] = "udp tcp";

/// Answers the queries of other members for as long as it exists, on the thread that runs the
/// cluster's listeners. Each answer_ function is defined in the source file of the route that sends
/// the query.
class peer_service : part {
 public:
  explicit peer_service(cluster& member);
  ~peer_service() override;
  peer_service(const peer_service&) = delete;
  peer_service& operator=(const peer_service&) = delete;

 private:
  using atomic_time = std::atomic<std::chrono::steady_clock::time_point>;

  bool changes_member(std::string_view query_topic, std::string_view payload) const override;
  void answer_view(const incoming_query& query);
  void answer_confirmed(const incoming_query& query);
  void answer_phase(const incoming_query& query);
  void answer_keys(const incoming_query& query);
  void answer_reach(const incoming_query& query);
  void answer_rejections(const incoming_query& query);
  /// Tries UDP and TCP to the named member, and calls `done` with a text such as "udp -". Never
  /// calls `done` if that member is unknown or can't be tried now.
  void try_to_reach(const std::string& name, std::function<void(std::string)> done);
  void log_change(const incoming_query& query, const std::string& description) const;

  cluster& cluster_;
  /// The id of the encryption key that the most recent rotation has installed on this member.
  std::string new_key_id_;
  /// Until this time, a routine survey assumes that the path to the next member works. It is
  /// shared, because the inspection that sets it may outlive this object.
  const std::shared_ptr<atomic_time> path_open_until_ = std::make_shared<atomic_time>();
  std::vector<lifering::listener> listeners_;
};

/// How long it takes to send a query once to each of that many members, since queries are
/// rate-limited.
std::chrono::milliseconds time_to_query_all(const cluster& local, std::size_t members);

/// How long to wait for the answers to a query to that many members, or to all: long enough to
/// resend it about twenty times to one that does not answer. That is 2 s with the default options.
std::chrono::milliseconds query_timeout(const cluster& local, std::size_t members);
std::chrono::milliseconds query_timeout(const cluster& local);

/// Asks over UDP and TCP which process listens at that address. A blocked callback of the
/// application delays the result, so wait for it with a timeout.
std::future<result<inspection>> begin_inspection(const cluster& local, const endpoint& address);

/// The member whose name comes next after `name`, wrapping around to the first member. The list
/// must not be empty.
const member& member_after(const member_list& members, const std::string& name);

}  // namespace lifering::control
