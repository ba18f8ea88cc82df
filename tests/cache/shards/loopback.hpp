// Members on loopback, with timeouts that a loaded machine doesn't reach.
#pragma once

#include <lifering/cluster/monitor.hpp>
#include <lifering/shards.hpp>

namespace lifering_test {

namespace shards = lifering::shards;
inline constexpr std::chrono::seconds patience{60};

inline shards::options generous(unsigned replicas = 1) {
  return {.replicas = replicas,
          .shard_bits = 5,
          .request_timeout = patience,
          .peer_timeout = patience,
          .lease = patience / 2,
          .partition_timeout = 2 * patience};
}

struct joined_member : lifering::cluster {
  joined_member(std::string name, const cluster* seed, std::shared_ptr<lifering::keyring> keys = {})
      : cluster({.name = std::move(name),
                 .cluster = "shards",
                 .bind = "127.0.0.1:0",
                 .allow = {"127.0.0.0/31"},
                 .keys = std::move(keys),
                 .placement = {.kind = lifering::placement_kind::slots, .segments = 10},
                 .level = lifering::log_level::off}) {
    start();
    if (seed != nullptr)
      join({lifering::monitor(*seed).local_address().to_string()}, patience).or_throw();
  }
};

}  // namespace lifering_test
