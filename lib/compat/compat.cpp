// Parsing a placement by its system's name, and the functions that work for every system.
#include <lifering/compat.hpp>

#include "base/check.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

struct system {
  std::string_view name;
  placement_options (*read)(option_reader&);
};

constexpr system systems[] = {
    {"nginx", read_nginx},           {"haproxy", read_haproxy}, {"ketama", read_ketama},
    {"envoy_ring", read_envoy_ring}, {"maglev", read_maglev},   {"redis_slots", read_redis_slots},
    {"kafka", read_kafka},
};

const system* find(std::string_view text) noexcept {
  const std::string_view name = text.substr(0, text.find(':'));
  for (const system& each : systems) {
    if (each.name == name) {
      return &each;
    }
  }
  return nullptr;
}

}  // namespace

bool is_name(std::string_view text) noexcept {
  return find(text) != nullptr;
}

placement_options parse(std::string_view text) {
  const system* found = find(text);
  if (found == nullptr) {
    throw_if(invalid_placement(
        "placement \"" + std::string{text.substr(0, text.find(':'))} +
        "\" is unknown; use nginx, haproxy, ketama, envoy_ring, maglev, redis_slots "
        "or kafka"));
  }
  option_reader given{text};
  return found->read(given);
}

placement_options with_servers(const placement_options& placement, std::vector<std::string> order,
                               std::vector<server_id> ids) {
  LIFERING_CHECK(placement.foreign);
  const auto* rule = static_cast<const compat_rule*>(placement.foreign.rule());
  return placement_by(rule->with_servers(std::move(order), std::move(ids)));
}

std::optional<std::uint32_t> slot(const placement_options& placement, std::string_view key) {
  const auto* rule = static_cast<const compat_rule*>(placement.foreign.rule());
  return rule != nullptr ? rule->slot(key) : std::nullopt;
}

}  // namespace lifering::compat
