#include <lifering/cluster/endpoint.hpp>
#include "cache/store/store.hpp"

#include "base/option_checks.hpp"
#include "base/text.hpp"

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
  base::option_checks check;
  check.range("the length of name", name.size(), 1, 64);
  check.range("replicas", replicas, 1, 8);
  check.range("shard_bits", shard_bits, 1, 16);
  check.range("request_timeout", request_timeout, 1ms, 1h);
  check.range("peer_timeout", peer_timeout, 10ms, 1h);
  check.range("lease", lease, 100ms, 1min);
  if (check.result()) return check.result();
  check.range("partition_timeout", partition_timeout, 2 * lease, std::chrono::years{10});
  check.range("move_keys_per_second", move_keys_per_second, 0, rate_max);
  check.range("move_bytes_per_second", move_bytes_per_second, 0, rate_max);
  check.range("requests_max", requests_max, 1, 10'000'000);
  check.range("request_bytes_max", request_bytes_max, 1, SIZE_MAX);
  return check.result();
}

std::string to_string(const options& settings) {
  return base::quoted(settings.name) + " with 2^" + std::to_string(settings.shard_bits) +
         " shards and " + std::to_string(settings.replicas) + " replicas";
}

std::string to_string(const status& state) {
  return std::string{state.serving ? "serving" : "not serving"} + " as one of " +
         std::to_string(state.nodes) + " nodes, " + std::to_string(state.shards_owned) +
         " shards owned, " + std::to_string(state.shards_moving) + " moving";
}

std::string to_string(const memory_store::usage& used) {
  return std::to_string(used.entries) + " entries in " + std::to_string(used.bytes) + " bytes";
}

std::string to_string(const memory_store::entry& found) {
  return base::quoted(found.value);
}

}  // namespace lifering::shards
