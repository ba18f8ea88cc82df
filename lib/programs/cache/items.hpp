// memcached's commands on one key, as a store for the cache's node.
#pragma once

#include "cache/store/store.hpp"

#include "command.hpp"

namespace memcache {

/// A request is an encoded `command`, and a response an encoded `answer`. An entry is the answer
/// to a get, so reading it is one copy.
class item_store final : public lifering::cache_detail::memory_store {
 public:
  using shard_id = lifering::cache_detail::shard_id;

  explicit item_store(std::size_t bytes_max);
  std::string read(shard_id shard, std::string_view key, std::string_view request) override;
  std::string write(shard_id shard, std::string_view key, std::string_view request) override;
  void restore(shard_id shard, std::string_view key,
               std::optional<std::string_view> saved) override;

 private:
  std::string meta_get(shard_id shard, std::string_view key, const command& asked, bool may_write);
  std::string invalidate(shard_id shard, const command& asked, entry old);
  std::string create(shard_id shard, const command& asked, std::string_view data);
  std::string change(shard_id shard, const command& asked, std::string_view data, entry old);
  /// Stores the item with a new unique, and returns the response.
  std::string put_item(shard_id shard, const command& asked, answer item,
                       clock::time_point expires);
  void limit_fragmentation(std::size_t bytes_written);

  const std::size_t bytes_max_;
  std::size_t limit_ = bytes_max_;  ///< Lower than that while the process is too large.
  std::size_t written_since_check_ = 0;
  std::uint64_t last_unique_;  ///< Starts at random, so that instances don't repeat each other's.
};

}  // namespace memcache
