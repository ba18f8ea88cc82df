// The list of all kinds of placement, and the functions of placement_options, most of which forward
// to the placement_rule of the selected kind.
#include <lifering/ring/placement.hpp>

#include "base/check.hpp"
#include "ring/claims.hpp"
#include "ring/placement_rule.hpp"

namespace lifering {
namespace ring_detail {

const placement_rule& classic_rule() noexcept;
const placement_rule& mixed_rule() noexcept;
const placement_rule& slots_rule() noexcept;
const placement_rule& foreign_adapter_rule() noexcept;

namespace {

/// An entry of the table that maps each kind of placement to its name and its implementation.
struct known_placement {
  placement_kind kind;
  std::string_view name;
  const placement_rule& (*rule)() noexcept;
};

constexpr known_placement known_placements[] = {
    {placement_kind::classic, "classic", classic_rule},
    {placement_kind::mixed, "mixed", mixed_rule},
    {placement_kind::slots, "slots", slots_rule},
    {placement_kind::foreign, "foreign", foreign_adapter_rule},
};

// Part of every placement's id. Increase it whenever a code change moves keys to other owners, so
// that members of the old and the new version reject each other instead of disagreeing
// silently.
constexpr std::uint64_t revision = 1;

const known_placement* find_placement(placement_kind kind) noexcept {
  const auto* found = std::ranges::find(known_placements, kind, &known_placement::kind);
  return found != std::end(known_placements) ? found : nullptr;
}

}  // namespace

const placement_rule& rule_of(const placement_options& options) noexcept {
  const known_placement* known = find_placement(options.kind);
  LIFERING_CHECK(known != nullptr);
  return known->rule();
}

}  // namespace ring_detail

std::string_view to_string(placement_kind kind) noexcept {
  const auto* known = ring_detail::find_placement(kind);
  return known != nullptr ? known->name : "unknown";
}

std::optional<placement_kind> parse_placement(std::string_view word) noexcept {
  for (const auto& each : ring_detail::known_placements) {
    if (each.name == word && each.kind != placement_kind::foreign) return each.kind;
  }
  return std::nullopt;
}

placement_options placement_options::classic() {
  return {.kind = placement_kind::classic};
}

placement_options placement_options::mixed() {
  return {.kind = placement_kind::mixed};
}

placement_options placement_options::slots() {
  return {.kind = placement_kind::slots};
}

placement_options placement_options::slots(std::uint32_t bits) {
  return {.segment_bits = bits};
}

std::optional<problem> placement_options::validate() const {
  using ring_detail::invalid_placement;
  if (ring_detail::find_placement(kind) == nullptr) {
    return invalid_placement("unknown placement kind " +
                             std::to_string(static_cast<unsigned>(kind)) +
                             ": expected classic, mixed or slots");
  }
  if (foreign && kind != placement_kind::foreign) {
    return invalid_placement("placement_options::foreign is set, but kind is " +
                             std::string{to_string(kind)} + "; expected placement_kind::foreign");
  }
  if (auto found = ring_detail::rule_of(*this).validate(*this)) return found;
  if (hash != nullptr && hash_id == 0) {
    return invalid_placement("hash_id must be nonzero when a custom hash function is set");
  }
  if (hash == nullptr && hash_id != 0) {
    return invalid_placement("invalid hash_id " + std::to_string(hash_id) +
                             ": expected 0 when no custom hash function is set");
  }
  return std::nullopt;
}

std::optional<problem> placement_options::validate(std::span<const ring_node> nodes) const {
  if (auto found = validate()) return found;
  for (const ring_node& node : nodes) {
    if (auto found = ring_detail::check_claims(*this, node)) return found;
  }
  return ring_detail::rule_of(*this).validate(*this, ring_detail::sorted_by_name(nodes));
}

std::vector<std::string> placement_options::warnings(std::span<const ring_node> nodes) const {
  if (const auto found = validate()) return {found->text};
  return ring_detail::rule_of(*this).warnings(*this, ring_detail::sorted_by_name(nodes));
}

std::string placement_options::text() const {
  return std::string{foreign ? foreign.text() : to_string(kind)};
}

std::string to_string(const placement_options& placement) {
  return placement.text();
}

std::string_view to_string(const foreign_placement& placement) noexcept {
  return placement.text();
}

std::uint64_t placement_options::id() const noexcept {
  ring_detail::hash64 digest{3};
  digest.add(ring_detail::revision).add(to_string(kind)).add(hash_id);
  if (const auto* known = ring_detail::find_placement(kind)) known->rule().add_to_id(*this, digest);
  return digest.value();
}

}  // namespace lifering
