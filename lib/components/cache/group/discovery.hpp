// The addresses of the other cache nodes whose members gossip reports as present. Members can
// disagree about that, so no guarantee depends on it.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// The addresses of the other cache nodes that gossip currently knows of.
class discovery {
 public:
  /// Replaces the addresses, and returns whether one has been removed.
  bool update(const std::set<std::string>& addresses, instant now) {
    const auto is_gone = [&](const auto& each) { return !addresses.contains(each.first); };
    const bool has_shrunk = std::erase_if(listed_since_, is_gone) != 0;
    for (const std::string& address : addresses)
      listed_since_.try_emplace(address, now);
    return has_shrunk;
  }

  /// Whether gossip currently knows of a cache node at this address.
  bool lists(const std::string& address) const { return listed_since_.contains(address); }
  /// Whether the view contains every node that gossip first listed after `time`.
  bool has_only_members_since(instant time, const view& current) const {
    return std::ranges::all_of(listed_since_, [&](const auto& each) {
      return each.second <= time || current.has_address(each.first);
    });
  }
  /// The addresses, each with the time since which gossip lists it.
  const std::map<std::string, instant>& all() const { return listed_since_; }

 private:
  /// The cache nodes' addresses, each with the time since which gossip has known of it.
  std::map<std::string, instant> listed_since_;
};

}  // namespace lifering::cache_detail
