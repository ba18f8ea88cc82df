#include "net/advertise.hpp"

#include <algorithm>
#include <chrono>
#include <functional>

#include "base/text.hpp"
#include "net/address.hpp"
#include "net/dns/name_lookup.hpp"
#include "net/dns/seed.hpp"

namespace lifering::net {
std::optional<advertise_option> advertise_option::parse(std::string_view text) {
  advertise_option result;
  if ((result.address = endpoint::parse(text))) return result;
  const auto parsed = seed::parse(text);
  if (!parsed || parsed->is_service || parsed->address) return std::nullopt;
  result.host = parsed->host;
  if (text.find(':') != std::string_view::npos) result.port = parsed->port;
  return result;
}

std::optional<problem> resolve_advertised(const advertise_option& given, const endpoint& bind,
                                          const std::optional<endpoint>& name_server,
                                          endpoint& out) {
  if (given.address) {
    out = *given.address;
    return std::nullopt;
  }
  constexpr std::chrono::seconds time_max{60};  // Enough for a search past dead name servers.
  name_lookup lookup({.host = given.host, .port = given.port}, {name_server});
  lookup.begin();
  auto [found, error] = lookup.wait(time_max).value_or(lookup_result{.error = errc::timed_out});
  const std::string why = error ? error.message() : "it has no address that others could use";
  std::erase_if(found, [&bind](const endpoint& each) {
    return each.is_v4() ? !bind.is_v4() && !bind.is_unspecified() : bind.is_v4();
  });
  // IPv4 comes first, because members on hosts without IPv6 can reach only that.
  std::stable_partition(found.begin(), found.end(), std::mem_fn(&endpoint::is_v4));
  const auto* usable = best_advertised(found);
  if (usable == nullptr) {
    return problem{errc::invalid_address,
                   "others can't reach us at " + base::quoted(given.host) + ": " + why +
                       "; a name that resolves on this host would be right, or IP:PORT"};
  }
  out = *usable;
  return std::nullopt;
}

const endpoint* best_advertised(std::span<const endpoint> of) {
  const endpoint* best = nullptr;
  for (const endpoint& each : of) {
    if (!is_unicast(each)) continue;
    if (!each.is_loopback()) return &each;
    if (best == nullptr) best = &each;
  }
  return best;
}

}  // namespace lifering::net
