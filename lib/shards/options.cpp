#include <lifering/endpoint.hpp>
#include <lifering/store.hpp>

#include "shards/range_check.hpp"

namespace lifering::shards {

std::optional<problem> options::validate() const {
  using namespace std::chrono_literals;
  if (!bind.empty() && !endpoint::parse(bind)) {
    return problem{errc::invalid_address, "bind is '" + bind + "'; give IP:PORT or [IPV6]:PORT"};
  }
  if (const auto at = endpoint::parse(advertise);
      !advertise.empty() && (!at || at->is_unspecified() || at->port == 0)) {
    return problem{errc::invalid_address,
                   "advertise is '" + advertise + "'; give an IP:PORT that other nodes reach"};
  }
  constexpr std::uint64_t rate_max = 1'000'000'000'000;
  detail::range_check check;
  check("the length of name", name.size(), 1, 64);
  check("replicas", replicas, 1, 8);
  check("shard_bits", shard_bits, 1, 16);
  check("request_timeout", request_timeout, 1ms, 1h);
  check("peer_timeout", peer_timeout, 10ms, 1h);
  check("lease", lease, 100ms, 1min);
  if (check.first) return check.first;
  check("partition_timeout", partition_timeout, 2 * lease, std::chrono::years{10});
  check("move_keys_per_second", move_keys_per_second, 0, rate_max);
  check("move_bytes_per_second", move_bytes_per_second, 0, rate_max);
  check("requests_max", requests_max, 1, 10'000'000);
  return check.first;
}

}  // namespace lifering::shards
