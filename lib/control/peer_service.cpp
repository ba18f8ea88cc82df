#include "control/peer_service.hpp"

#include <algorithm>
#include <functional>

#include "base/text.hpp"

namespace lifering::control {

peer_service::peer_service(cluster& member)
    : cluster_(member),
      listener_(member.on_query(std::bind_front(&peer_service::on_query, this))) {}

void peer_service::on_query(const incoming_query& query) {
  if (query.topic == topic::view) answer_view(query);
  if (query.topic == topic::phase) answer_phase(query);
  if (query.topic == topic::keys) answer_keys(query);
  if (query.topic == topic::reach) answer_reach(query);
  if (query.topic == topic::rejections) answer_rejections(query);
}

std::chrono::milliseconds query_timeout(const cluster& asker) {
  // In a large cluster the pace of a query counts too: 512 members in each probe timeout.
  const auto probe_timeouts = 10 + static_cast<int>(asker.members().size() / 256);
  return std::max(probe_timeouts * asker.settings().protocol.probe_timeout,
                  std::chrono::milliseconds(2000));
}

std::string name_list(std::span<const std::string> names) {
  const auto shown = std::min<std::size_t>(names.size(), 10);
  std::string text;
  for (std::size_t i = 0; i < shown; ++i)
    text += (i == 0 ? "" : i + 1 == names.size() ? " and " : ", ") + base::quoted(names[i]);
  if (shown < names.size()) text += " and " + std::to_string(names.size() - shown) + " more";
  return text;
}

}  // namespace lifering::control
