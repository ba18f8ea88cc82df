// A pin assigns one key to a member manually. This file decides which of two pins of a key wins,
// and how one member requests a change of another's pins. ring/claims.hpp applies the pins to a
// ring.
#pragma once

#include <cstdint>
#include <lifering/ring/claims.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/lifecycle/present_members.hpp"
#include "cluster/validation.hpp"

namespace lifering::cluster_detail {

/// The topic of the query with which one member requests a change of another's pins. On success the
/// response is the member's new incarnation number (the version of its gossiped data) in decimal
/// digits. On failure it is the error message.
inline constexpr std::string_view pin_topic = "lifering.pin";

/// The first byte of a `pin_topic` query. A pin's generation follows in decimal digits, then a
/// space and the key.
enum class pin_action : char { pin = 'p', unpin = 'u', dedicate = 'd', undedicate = 'n' };

/// Encodes the payload of a `pin_topic` query.
std::string pin_request(pin_action action, std::string_view key, std::uint64_t generation = 0);

/// Returns nothing if the request is malformed.
std::optional<claim_change> read_pin_request(std::string_view request);

/// If the key is pinned to that member, returns the pin's generation. That is a version number:
/// when several members have a pin of one key, the greatest generation wins.
std::optional<std::uint64_t> generation_of_pin(const member& subject, std::string_view key);

/// Returns the generation (version number) for a new pin, chosen so that it wins over all earlier
/// pins of the key. It is greater than that of any pin of `members` or `gone`. It is also at least
/// the wall-clock time in milliseconds, so that it wins over pins that we can't see, such as one
/// saved by a member that is down. A wrong clock affects only the order against such unseen pins.
std::uint64_t next_generation(const record_list& members, const std::vector<member>& gone,
                              std::string_view key);

/// One member's pin of a key.
struct member_pin {
  std::string member;
  /// Orders the pins of one key: the greatest generation wins.
  std::uint64_t generation;
  bool is_in_effect;  ///< True if the member takes keys.
};

/// The pins of one key in the order in which a ring ranks them, the latest first.
std::vector<member_pin> pins_of(const record_list& members, std::string_view key);

/// Returns the members that must drop their pin of this key, because the key has since been pinned
/// to another serving member. A pin from a member's options (generation 0) never replaces other
/// pins, because that member may be about to leave.
std::vector<std::string> members_with_replaced_pin(const record_list& members,
                                                   std::string_view key);

}  // namespace lifering::cluster_detail
