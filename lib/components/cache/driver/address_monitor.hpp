// Finds mistakes in the addresses that cache nodes advertise. Gossip uses another port, so it works
// despite such a mistake. And nodes that have never met can't report each other as unresponsive.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "base/text.hpp"
#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// For each cache address that other members advertise, the name of one such member.
using address_names = std::map<std::string, std::string>;

struct address_problem {
  std::string text;
  /// The other node is outside of our group. Otherwise a third node may be relaying its messages.
  bool splits_cache;
};

class address_monitor {
 public:
  /// An address counts as unreachable once we have had no connection to it for `grace_period`.
  explicit address_monitor(duration grace_period) : grace_period_(grace_period) {}

  /// Returns the most serious problem, if there is one. To be called regularly.
  std::optional<address_problem> check(const std::string& own_address, const address_names& others,
                                       const std::set<std::string>& connected, const view& group,
                                       instant now) {
    std::erase_if(missing_since_, [&](const auto& each) {
      return connected.contains(each.first) || !others.contains(each.first);
    });
    if (const std::string* name = find_or_null(others, own_address))
      return address_problem{base::quoted(*name) + " also advertises the address " + own_address,
                             true};

    std::optional<address_problem> worst;
    for (const auto& [address, name] : others) {
      if (connected.contains(address)) continue;
      const instant since = missing_since_.try_emplace(address, now).first->second;
      if (now < since + grace_period_ || (worst && worst->splits_cache)) continue;
      worst = {"cannot connect to " + base::quoted(name) + " at " + address,
               !group.has_address(address)};
    }
    return worst;
  }

 private:
  const duration grace_period_;
  std::map<std::string, instant> missing_since_;  ///< The addresses without a connection.
};

}  // namespace lifering::cache_detail
