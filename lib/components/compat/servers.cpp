#include "compat/servers.hpp"

#include <algorithm>
#include <map>
#include <set>

#include "base/text.hpp"
#include "compat/option_text.hpp"

namespace lifering::compat {

namespace {

/// The weight times `unit`, rounded. A positive weight never becomes 0.
std::uint32_t whole_weight(weight value, std::uint32_t unit) {
  const std::uint64_t exact = std::uint64_t{value.thousandths()} * unit;
  const std::uint64_t rounded = (exact + 500) / 1000;
  return static_cast<std::uint32_t>(exact == 0 ? 0 : std::max<std::uint64_t>(rounded, 1));
}

}  // namespace

std::vector<server> servers_of(ring_detail::node_span nodes, const std::vector<std::string>& order,
                               const std::vector<server_id>& ids, std::uint32_t unit) {
  std::vector<server> servers;
  for (const ring_node* node : nodes) {
    const auto id = std::ranges::lower_bound(ids, node->name, {}, &server_id::name);
    const bool has_id = id != ids.end() && id->name == node->name;
    servers.push_back({node, static_cast<std::uint32_t>(servers.size() + 1),
                       whole_weight(node->weight, unit), has_id ? id->id : node->name, has_id});
  }
  std::map<std::string_view, std::size_t> positions;
  for (const std::string& name : order)
    positions.emplace(name, positions.size());
  std::ranges::stable_sort(servers, {}, [&](const server& each) {
    const auto listed = positions.find(each.node->name);
    return listed != positions.end() ? listed->second : positions.size();
  });
  return servers;
}

std::vector<server> with_positive_weight(std::vector<server> servers) {
  std::erase_if(servers, [](const server& each) { return each.weight == 0; });
  return servers;
}

std::uint64_t total_weight(const std::vector<server>& servers) {
  std::uint64_t sum = 0;
  for (const server& each : servers) {
    sum += each.weight;
  }
  return sum;
}

std::optional<problem> validate_weights(std::string_view system, ring_detail::node_span nodes,
                                        std::uint32_t unit, std::uint32_t max) {
  for (const ring_node* node : nodes) {
    const std::uint64_t exact = std::uint64_t{node->weight.thousandths()} * unit;
    if (exact % 1000 != 0 || exact / 1000 > max) {
      return problem{errc::invalid_weight,
                     std::string{system} + ": invalid weight " + to_string(node->weight) + " for " +
                         base::quoted(node->name) + ": the weight multiplied by the unit option (" +
                         std::to_string(unit) + ") must be an integer no greater than " +
                         std::to_string(max)};
    }
  }
  return std::nullopt;
}

std::optional<problem> validate_distinct(std::string_view system,
                                         const std::vector<server>& servers,
                                         const std::function<std::string(const server&)>& text_of) {
  std::map<std::string, std::set<std::string_view>> names_by_text;
  for (const server& each : servers)
    names_by_text[text_of(each)].insert(each.node->name);
  for (const auto& [text, names] : names_by_text) {
    if (names.size() == 1) continue;
    return invalid_placement(std::string{system} + ": " + base::quoted(*names.begin()) + " and " +
                             base::quoted(*std::next(names.begin())) +
                             " both map to server identity " + base::quoted(text) +
                             ", so their ring points would collide; use distinct names or ids");
  }
  return std::nullopt;
}

void warn_of_keyless_servers(std::string_view system, const std::vector<server>& keyless,
                             std::string_view lacking, std::string_view advice,
                             std::vector<std::string>& warnings) {
  if (keyless.empty()) return;
  const std::size_t others = keyless.size() - 1;
  std::string subject = base::quoted(keyless.front().node->name);
  if (others > 0)
    subject +=
        " and " + std::to_string(others) + (others == 1 ? " other server" : " other servers");
  warnings.push_back(std::string{system} + ": " + subject +
                     (others == 0 ? " has no " : " have no ") + std::string{lacking} +
                     " and will receive no keys; " + std::string{advice});
}

void warn_of_ignored_weights(std::string_view placement, ring_detail::node_span nodes,
                             std::vector<std::string>& warnings) {
  const ring_node* first = nullptr;
  for (const ring_node* node : nodes) {
    if (node->weight.owns_nothing()) continue;
    if (first == nullptr) first = node;
    if (node->weight == first->weight) continue;
    return warnings.push_back(
        std::string{placement} + " ignores weights, but " + base::quoted(first->name) +
        " has weight " + to_string(first->weight) + " and " + base::quoted(node->name) +
        " has weight " + to_string(node->weight) + "; use equal weights or a different placement");
  }
}

std::optional<problem> validate_point_count(std::string_view system, std::uint64_t points) {
  if (points <= ring_detail::max_points) {
    return std::nullopt;
  }
  return problem{errc::too_many_points,
                 std::string{system} + ": ring is too large: the weights require " +
                     std::to_string(points) + " points, but the limit is " +
                     std::to_string(ring_detail::max_points) + "; reduce the weights"};
}

}  // namespace lifering::compat
