// memcached's commands on one key, as a store for lifering::shards.
#pragma once

#include <lifering/store.hpp>

#include "command.hpp"

namespace memcache {

/// A read is "get" or "gets", and a write is a command as the client sent it. The response is what
/// the client gets, without END. An entry is "FLAGS SIZE UNIQUE\r\nDATA\r\n", the end of a reply.
class item_store final : public lifering::shards::memory_store {
 public:
  using shard_id = lifering::shards::shard_id;

  explicit item_store(std::size_t bytes_max);
  std::string read(shard_id shard, std::string_view key, std::string_view request) override;
  std::string write(shard_id shard, std::string_view key, std::string_view request) override;

 private:
  struct item {
    std::uint32_t flags = 0;
    std::uint64_t unique = 0;
    std::string_view data;
    clock::time_point expires;
  };

  std::optional<item> find_item(shard_id shard, std::string_view key);
  bool put_item(shard_id shard, std::string_view key, const item& next);
  std::string store_data(shard_id shard, const command& asked, std::string_view data);
  std::string count(shard_id shard, const command& asked);

  std::uint64_t last_unique_;  ///< Starts at random, so that instances don't repeat each other's.
};

}  // namespace memcache
