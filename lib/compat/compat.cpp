// Parsing a placement by its system's name, and the functions that work for every system.
#include <lifering/compat.hpp>

#include "base/check.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

const compat_rule* rule_in(const placement_options& placement) {
  return static_cast<const compat_rule*>(placement.foreign.rule());
}

/// The default placement of the system whose name begins the text. Its own text is that name.
std::optional<placement_options> system_of(std::string_view text) {
  for (const placement_options& each :
       {nginx{}.placement(), haproxy{}.placement(), ketama{}.placement(), envoy_ring{}.placement(),
        maglev{}.placement(), redis_slots{}.placement(), kafka{}.placement()}) {
    if (each.foreign.text() == text.substr(0, text.find(':'))) return each;
  }
  return std::nullopt;
}

}  // namespace

bool is_name(std::string_view text) noexcept {
  return system_of(text).has_value();
}

placement_options parse(std::string_view text) {
  const auto found = system_of(text);
  if (!found) {
    throw_if(invalid_placement(
        "placement \"" + std::string{text.substr(0, text.find(':'))} +
        "\" is unknown; use nginx, haproxy, ketama, envoy_ring, maglev, redis_slots "
        "or kafka"));
  }
  auto rule = rule_in(*found)->read(option_reader{text});
  throw_if(rule->validate());
  return placement_by(std::move(rule));
}

placement_options with_servers(const placement_options& placement, std::vector<std::string> order,
                               std::vector<server_id> ids) {
  LIFERING_CHECK(placement.foreign);
  return placement_by(rule_in(placement)->with_servers(std::move(order), std::move(ids)));
}

std::optional<std::uint32_t> slot(const placement_options& placement, std::string_view key) {
  return placement.foreign ? rule_in(placement)->slot(key) : std::nullopt;
}

}  // namespace lifering::compat
