#include "control/peer_service.hpp"

#include <algorithm>

#include "base/text.hpp"

namespace lifering::control {

peer_service::peer_service(cluster& member) : cluster_(member) {
  extension(cluster_).attach(*this);
  const auto serve = [this](const char* name, auto answer) {
    listeners_.push_back(messenger(cluster_).on_query(name, std::bind_front(answer, this)));
  };
  serve(topic::view, &peer_service::answer_view);
  serve(topic::confirmed, &peer_service::answer_confirmed);
  serve(topic::phase, &peer_service::answer_phase);
  serve(topic::keys, &peer_service::answer_keys);
  serve(topic::reach, &peer_service::answer_reach);
  serve(topic::rejections, &peer_service::answer_rejections);
}

peer_service::~peer_service() {
  for (const auto& each : listeners_)
    each.remove();
  extension(cluster_).detach(*this);
}

// Changes of keys are not among these, since they are refused without encryption. A confirmation
// changes nothing, but makes us ping all peers, so a forged datagram must not cause one either.
bool peer_service::changes_member(std::string_view asked, std::string_view payload) const {
  return asked == topic::phase || asked == topic::confirmed ||
         (asked == topic::balancer && payload != "status");
}

void peer_service::log_change(const incoming_query& query, const std::string& what) const {
  extension(cluster_).log(log_level::warning, "Control request from the member " +
                                                  base::quoted(query.from) + " at " +
                                                  query.source.to_string() + ": " + what);
}

std::chrono::milliseconds sweep_time(const cluster& asker, std::size_t members) {
  constexpr int members_per_probe_timeout = 512;  // See swim::querier.
  return monitor(asker).settings().protocol.probe_timeout * static_cast<int>(members) /
         members_per_probe_timeout;
}

std::chrono::milliseconds query_timeout(const cluster& asker, std::size_t members) {
  const auto resending = 10 * monitor(asker).settings().protocol.probe_timeout;
  return std::max(resending, std::chrono::milliseconds(2000)) + sweep_time(asker, members);
}

std::chrono::milliseconds query_timeout(const cluster& asker) {
  return query_timeout(asker, asker.members().size());
}

std::future<result<inspection>> begin_inspection(const cluster& asker, const endpoint& address) {
  std::promise<result<inspection>> inspected;
  auto pending = inspected.get_future();
  extension(asker).inspect(address, [inspected = std::move(inspected)](auto found) mutable {
    inspected.set_value(std::move(found));
  });
  return pending;
}

const member& member_after(const member_list& members, const std::string& name) {
  const auto next = std::ranges::upper_bound(members, name, {}, &member::name);
  return next == members.end() ? members[0] : *next;
}

}  // namespace lifering::control
