#include <lifering/cache/options.hpp>
#include <lifering/cluster/endpoint.hpp>

#include "base/option_checks.hpp"
#include "base/text.hpp"

namespace lifering {

std::optional<problem> cache_node_options::validate() const {
  using namespace std::chrono_literals;
  if (!bind.empty() && !endpoint::parse(bind)) {
    return problem{errc::invalid_address,
                   "invalid bind address '" + bind + "': expected IP:PORT or [IPV6]:PORT"};
  }
  if (const auto at = endpoint::parse(advertise);
      !advertise.empty() && (!at || at->is_unspecified() || at->port == 0)) {
    return problem{errc::invalid_address,
                   "invalid advertise address '" + advertise +
                       "': expected a non-wildcard IP address and a nonzero port"};
  }
  constexpr std::uint64_t max_rate = 1'000'000'000'000;
  base::option_checks check;
  check.range("memory", memory, 64 << 10, SIZE_MAX);
  check.range("the length of the name", name.size(), 1, 64);
  check.range("replicas", replicas, 1, 8);
  check.range("request_timeout", request_timeout, 1ms, 1h);
  check.range("peer_timeout", peer_timeout, 10ms, 1h);
  check.range("lease", lease, 100ms, 1min);
  if (check.result()) return check.result();
  if (partition_timeout != std::chrono::milliseconds::max())
    check.range("partition_timeout", partition_timeout, 2 * lease, std::chrono::years{10});
  check.range("move_bytes_per_second", move_bytes_per_second, 0, max_rate);
  check.range("max_requests", max_requests, 1, 10'000'000);
  return check.result();
}

std::optional<problem> cache_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  if (expiry != std::chrono::milliseconds::max())
    check.range("expiry", expiry, 0ms, std::chrono::years{10});
  check.range("refresh_ahead", refresh_ahead, 0ms, std::chrono::years{10});
  check.range("stale_if_error", stale_if_error, 0ms, std::chrono::years{10});
  check.range("near_time", near_time, 0ms, 1min);
  check.range("load_timeout", load_timeout, 10ms, 1h);
  check.range("loaders", loaders, 1, 1024);
  return check.result();
}

std::string to_string(const cache_node_options& settings) {
  return base::quoted(settings.name) + " (replicas: " + std::to_string(settings.replicas) +
         ", memory limit: " + std::to_string(settings.memory) + " bytes)";
}

std::string to_string(const cache_node_stats& state) {
  return std::string{state.serving ? "serving" : "not serving"} +
         " (cache nodes: " + std::to_string(state.nodes) +
         ", shards owned: " + std::to_string(state.shards_owned) +
         ", shards moving: " + std::to_string(state.shards_moving) + ')';
}

std::string to_string(const cache_options& settings) {
  return "expiry " + std::to_string(settings.expiry.count()) + " ms, " +
         std::to_string(settings.loaders) + " loaders";
}

std::string to_string(const cache_stats& counted) {
  return std::to_string(counted.hits) + " hits, " + std::to_string(counted.misses) + " misses, " +
         std::to_string(counted.loads) + " loads";
}

}  // namespace lifering
