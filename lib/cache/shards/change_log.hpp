// The keys that this node has changed, in case that its group loses against another one; see
// group/split_brain.hpp. Of the oldest changes it remembers only the shards.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

class change_log {
 public:
  explicit change_log(shard_id shard_count) : forgotten_(shard_count) {}

  /// `round` is that of the view. An empty key stands for the whole shard.
  void add(std::uint32_t round, shard_id shard, std::string_view key) {
    changes_.push_back({round, shard, std::string(key)});
    for (bytes_ += sizeof(change) + key.size(); bytes_ > bytes_max; changes_.pop_front()) {
      bytes_ -= sizeof(change) + changes_.front().key.size();
      forgotten_[changes_.front().shard] = changes_.front().round;
    }
  }

  /// Covers all that was changed in later rounds than this one.
  key_log after(std::uint32_t round) const {
    key_log keys;
    for (shard_id shard = 0; shard < forgotten_.size(); ++shard) {
      if (forgotten_[shard] > round) keys.emplace(shard, "");
    }
    for (const change& each : changes_) {
      if (each.round > round && forgotten_[each.shard] <= round) keys.emplace(each.shard, each.key);
    }
    return keys;
  }

 private:
  static constexpr std::size_t bytes_max = std::size_t{2} << 20;

  struct change {
    std::uint32_t round;
    shard_id shard;
    std::string key;
  };

  std::deque<change> changes_;
  std::size_t bytes_ = 0;
  std::vector<std::uint32_t> forgotten_;  ///< For each shard, the last round that left `changes_`.
};

}  // namespace lifering::cache_detail
