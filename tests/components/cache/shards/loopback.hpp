// Members on loopback, with timeouts that a loaded machine doesn't reach.
#pragma once

#include <future>
#include <lifering/cluster/monitor.hpp>

#include "cache/driver/node_driver.hpp"

namespace lifering_test {

namespace detail = lifering::cache_detail;
inline constexpr std::chrono::seconds long_wait{60};
/// Few shards keep the tests quick under the sanitizers.
inline const lifering::placement_options few_segments{.segment_bits = 5};

inline lifering::cache_node_options long_timeouts(unsigned replicas = 1) {
  return {.replicas = replicas,
          .request_timeout = long_wait,
          .peer_timeout = long_wait,
          .lease = long_wait / 2,
          .partition_timeout = 2 * long_wait};
}

/// Calls `begin` with a reply, and waits for that.
template <class Result>
Result wait_for(auto begin) {
  const auto ended = std::make_shared<std::promise<Result>>();
  begin([ended](Result outcome) { ended->set_value(std::move(outcome)); });
  return ended->get_future().get();
}

inline auto read_key(detail::node_driver& node, const std::string& key, const std::string& body,
                     std::chrono::milliseconds timeout = {}) {
  return wait_for<lifering::result<std::string>>([&](auto done) {
    node.submit({.timeout_ms = detail::timeout_ms_of(timeout), .key = key, .body = body}, done);
  });
}

inline auto write_key(detail::node_driver& node, const std::string& key, const std::string& body,
                      std::chrono::milliseconds timeout = {}) {
  return wait_for<lifering::result<std::string>>([&](auto done) {
    node.submit({.kind = detail::operation::write,
                 .timeout_ms = detail::timeout_ms_of(timeout),
                 .key = key,
                 .body = body,
                 .waits_for_deadline = true},
                done);
  });
}

struct joined_member : lifering::cluster {
  joined_member(std::string name, const cluster* seed, std::shared_ptr<lifering::keyring> keys = {})
      : cluster({.name = std::move(name),
                 .cluster = "shards",
                 .bind = "127.0.0.1:0",
                 .allow = {"127.0.0.0/31"},
                 .keyring = std::move(keys),
                 .placement = few_segments,
                 .level = lifering::log_level::off}) {
    serve();
    if (seed != nullptr)
      lifering::monitor(*this)
          .join({lifering::monitor(*seed).local_address().to_string()}, long_wait)
          .or_throw();
  }
};

}  // namespace lifering_test
