// The questions that members ask each other for /status, /keys, /why and /phase.
#pragma once

#include <chrono>
#include <lifering/cluster.hpp>
#include <span>
#include <string>
#include <vector>

namespace lifering::control {

namespace topic {
inline constexpr char view[] = "lifering.view";
inline constexpr char phase[] = "lifering.phase";
inline constexpr char keys[] = "lifering.keys";
inline constexpr char reach[] = "lifering.reach";
inline constexpr char rejections[] = "lifering.rejections";
}  // namespace topic

/// Answers those questions while it lives, on the listeners' thread. Each answer is defined in the
/// file of the route that asks for it.
class peer_service {
 public:
  explicit peer_service(cluster& member);
  ~peer_service();
  peer_service(const peer_service&) = delete;
  peer_service& operator=(const peer_service&) = delete;

 private:
  void answer_view(const incoming_query& query);
  void answer_phase(const incoming_query& query);
  void answer_keys(const incoming_query& query);
  void answer_reach(const incoming_query& query);
  void answer_rejections(const incoming_query& query);

  cluster& cluster_;
  std::string rotating_to_;  ///< The id of the key that a rotation has installed last.
  std::vector<listener_id> listeners_;
};

/// Time for some twenty tries at each member: 2 s in a LAN.
std::chrono::milliseconds query_timeout(const cluster& asker);

/// `"a", "b" and "c"`; of a long list the first ten.
std::string name_list(std::span<const std::string> names);

}  // namespace lifering::control
