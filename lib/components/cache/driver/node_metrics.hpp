// The metrics of a cache node.
#pragma once

#include <cstdint>
#include <lifering/cache/options.hpp>
#include <lifering/cluster/metrics.hpp>
#include <string>
#include <vector>

namespace lifering::cache_detail {

inline void add_node_metrics(const std::string& service, const cache_node_stats& state,
                             std::size_t missing_members, std::vector<metric>& all) {
  const auto add = [&](const char* name, bool counter, std::uint64_t value, const char* help) {
    all.push_back({name, help, {{"service", service}}, counter, static_cast<double>(value)});
  };
  add("cache_serving", false, state.serving,
      "Whether this cache node can serve requests (1) or not (0).");
  add("cache_missing_members", false, missing_members,
      "Number of unresponsive members that this cache node waits for because it has no majority.");
  add("cache_shards_owned", false, state.shards_owned,
      "Number of shards owned by this cache node.");
  add("cache_shards_moving", false, state.shards_moving,
      "Number of shards waiting to be transferred to or from this cache node.");
  add("cache_moved_entries", true, state.entries_sent,
      "Total number of entries that this cache node sent to new replicas.");
  add("cache_shards_lost", true, state.shards_lost,
      "Total number of shards that were recreated empty because all their replicas were lost.");
  add("cache_forwarded_requests", true, state.forwarded,
      "Total number of requests forwarded to another cache node.");
  add("cache_request_failures", true, state.failed, "Total number of cache requests that failed.");
  add("cache_entries", false, state.entries,
      "Number of entries stored on this cache node, including backups.");
  add("cache_bytes", false, state.bytes,
      "Size of the entries stored on this cache node, in bytes.");
  add("cache_evictions", true, state.evictions,
      "Total number of unexpired entries evicted to free memory.");
}

}  // namespace lifering::cache_detail
