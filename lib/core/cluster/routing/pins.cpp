#include "cluster/routing/pins.hpp"

#include <algorithm>
#include <utility>

#include "base/system/clock_and_seed.hpp"
#include "base/text.hpp"

namespace lifering::cluster_detail {

std::optional<std::uint64_t> generation_of_pin(const member& subject, std::string_view key) {
  const auto& pins = subject.claims.pins;
  const auto found = pins.find(key);
  return found == pins.end() ? std::nullopt : std::optional(found->second);
}

std::vector<member_pin> pins_of(const record_list& members, std::string_view key) {
  std::vector<member_pin> pins;
  for (const auto& record : members) {
    // A substring search rules out nearly all records, so that they need not be decoded.
    if (record->text(swim::text_field::claims).find(key) == std::string_view::npos) continue;
    const member each = swim::to_member(*record);
    if (const auto generation = generation_of_pin(each, key))
      pins.push_back({each.name, *generation, each.takes_keys()});
  }
  std::ranges::stable_sort(pins, std::greater{}, &member_pin::generation);
  return pins;
}

std::vector<std::string> members_with_replaced_pin(const record_list& members,
                                                   std::string_view key) {
  std::vector<std::string> names;
  bool is_replaced = false;
  for (const member_pin& each : pins_of(members, key)) {
    if (is_replaced) names.push_back(each.member);
    if (each.is_in_effect && each.generation != 0) is_replaced = true;
  }
  return names;
}

std::string pin_request(pin_action action, std::string_view key, std::uint64_t generation) {
  return static_cast<char>(action) + std::to_string(generation) + ' ' + std::string(key);
}

std::optional<claim_change> read_pin_request(std::string_view request) {
  if (request.empty()) return std::nullopt;
  const auto action = static_cast<pin_action>(request[0]);
  const std::size_t space = request.find(' ', 1);
  std::uint64_t generation = 0;
  if (space == request.npos || !base::parse_number(request.substr(1, space - 1), generation))
    return std::nullopt;
  const std::string key(request.substr(space + 1));
  const auto pin = [=](ring_claims& own) { own.pins[key] = std::max(own.pins[key], generation); };
  const auto unpin = [=](ring_claims& own) { own.pins.erase(key); };
  if (action == pin_action::pin) return pin;
  if (action == pin_action::unpin) return unpin;
  if (action != pin_action::dedicate && action != pin_action::undedicate) return std::nullopt;
  return [=](ring_claims& own) { own.dedicated = action == pin_action::dedicate; };
}

std::uint64_t next_generation(const record_list& members, const std::vector<member>& gone,
                              std::string_view key) {
  std::uint64_t highest = base::wall_clock_ms();
  for (const member_pin& each : pins_of(members, key))
    highest = std::max(highest, each.generation);
  for (const member& each : gone)
    highest = std::max(highest, generation_of_pin(each, key).value_or(0));
  return std::min(highest + 1, max_pin_generation);
}

}  // namespace lifering::cluster_detail
