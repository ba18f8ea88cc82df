// One change of a member's own claims, and the form in which another member asks for it.
#pragma once

#include <cstdint>
#include <functional>
#include <lifering/claims.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/events/roster.hpp"

namespace lifering::cluster_detail {

/// Edits the claims that this member has on one ring.
struct claim_change {
  std::string ring;
  std::function<void(ring_claims&)> edit;
};

/// The topic of the query with which one member asks another to change its pins. The answer is
/// the member's incarnation after the change, in decimal digits, or else the error message.
inline constexpr std::string_view pin_topic = "lifering.pin";

/// The first byte of such a query. The length of the ring's name follows in one byte, then that
/// name, a pin's generation in decimal digits, a space, and the key.
enum class pin_verb : char { pin = 'p', unpin = 'u', dedicate = 'd', undedicate = 'n' };

std::string pin_request(pin_verb verb, std::string_view ring, std::string_view key,
                        std::uint64_t generation = 0);

/// Returns nothing if the request is malformed.
std::optional<claim_change> read_pin_request(std::string_view request);

/// The members that have to drop their pin of this key, because a later pin of it is in effect.
/// Pins from the options never replace each other: the member that wins may be about to leave.
std::vector<std::string> with_replaced_pin(const record_list& members, std::string_view ring,
                                           std::string_view key);

}  // namespace lifering::cluster_detail
