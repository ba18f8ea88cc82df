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

namespace topic {
inline constexpr char view[] = "lifering.view";
inline constexpr char confirmed[] = "lifering.confirmed";
inline constexpr char phase[] = "lifering.phase";
inline constexpr char keys[] = "lifering.keys";
inline constexpr char reach[] = "lifering.reach";
inline constexpr char rejections[] = "lifering.rejections";
inline constexpr char balancer[] = "lifering.balancer.operator";  ///< Balancers answer this one.
}  // namespace topic

/// The answer to topic::reach if both protocols work. A dash stands for one that doesn't.
inline constexpr char reached_by_both[] = "udp tcp";

/// Answers those queries for as long as it exists, on the thread that runs the cluster's listeners.
/// Each answer_ function is defined in the source file of the route that sends the query.
class peer_service : part {
 public:
  explicit peer_service(cluster& member);
  ~peer_service() override;
  peer_service(const peer_service&) = delete;
  peer_service& operator=(const peer_service&) = delete;

 private:
  bool changes_member(std::string_view asked, std::string_view payload) const override;
  void answer_view(const incoming_query& query);
  void answer_confirmed(const incoming_query& query);
  void answer_phase(const incoming_query& query);
  void answer_keys(const incoming_query& query);
  void answer_reach(const incoming_query& query);
  void answer_rejections(const incoming_query& query);
  /// Calls `done` with a text such as "udp -", unless that member is unknown or can't be tried now.
  void try_to_reach(const std::string& name, std::function<void(std::string)> done);
  void log_change(const incoming_query& query, const std::string& what) const;

  cluster& cluster_;
  /// The id of the key that the most recent rotation has installed on this member.
  std::string rotating_to_;
  /// Until when a routine survey need not try the path to the next member. An inspection that sets
  /// it may end after this object.
  const std::shared_ptr<std::atomic<std::chrono::steady_clock::time_point>> path_trusted_until_ =
      std::make_shared<std::atomic<std::chrono::steady_clock::time_point>>();
  std::vector<lifering::listener> listeners_;
};

/// How long it takes to send a query once to that many members.
std::chrono::milliseconds sweep_time(const cluster& asker, std::size_t members);

/// How long to wait for the answers to a query to that many members, or to all: long enough to
/// resend it about twenty times to one that does not answer. That is 2 s with the default options.
std::chrono::milliseconds query_timeout(const cluster& asker, std::size_t members);
std::chrono::milliseconds query_timeout(const cluster& asker);

/// Asks over UDP and TCP who listens at that address. A blocked callback of the application delays
/// the result, so wait for it with a timeout.
std::future<result<inspection>> begin_inspection(const cluster& asker, const endpoint& address);

/// The member that follows this name in a list that is not empty. The first follows the last.
const member& member_after(const member_list& members, const std::string& name);

}  // namespace lifering::control
