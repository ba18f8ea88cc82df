// A member with a cache, made through the public interface alone.
#pragma once

#include <atomic>
#include <lifering/cache.hpp>
#include <lifering/testing.hpp>
#include <stdexcept>

namespace lifering {

using namespace std::chrono_literals;

/// Node options whose timeouts are too long to be reached even on a busy machine.
inline cache_node_options long_node_timeouts() {
  return {.request_timeout = 1min, .peer_timeout = 1min, .lease = 15s};
}

/// Its loader numbers the loads of all members.
struct caching_member {
  caching_member(const options& settings, std::atomic<int>& loads,
                 const cache_node_options& of_node = long_node_timeouts(),
                 const cache_options& of_cache = {.near_time = 1ms, .load_timeout = 1min})
      : member(settings) {
    member.serve();
    node.emplace(member, of_node);
    const auto load = [&loads](const std::string& key) -> loaded {
      if (key == "broken") throw std::runtime_error("the database is down");
      if (key == "absent") return std::nullopt;
      return std::to_string(++loads);
    };
    values.emplace(*node, "values", load, of_cache);
  }

  cluster member;
  std::optional<cache_node> node;
  std::optional<cache> values;
};

}  // namespace lifering
