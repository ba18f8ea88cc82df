// Remembers which keys this node has changed. If the node's group turns out to be the losing half
// of a split brain, the node joins the winning half and erases these keys there, since that half
// has older values for them; see group/split_brain.hpp. The log is bounded: of the oldest changes
// it remembers only the shards.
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

  /// Records that a key was changed while the group's view had the version `round`. An empty key
  /// stands for the whole shard.
  void add(std::uint32_t round, shard_id shard, std::string_view key) {
    changes_.push_back({round, shard, std::string(key)});
    for (bytes_ += sizeof(change) + key.size(); bytes_ > max_bytes; changes_.pop_front()) {
      bytes_ -= sizeof(change) + changes_.front().key.size();
      forgotten_[changes_.front().shard] = changes_.front().round;
    }
  }

  /// Returns the keys that were changed after this round of the view. Where the log has dropped
  /// such changes, it returns an empty key, which stands for the whole shard.
  key_set after(std::uint32_t round) const {
    key_set keys;
    for (shard_id shard = 0; shard < forgotten_.size(); ++shard) {
      if (forgotten_[shard] > round) keys.emplace(shard, "");
    }
    for (const change& each : changes_) {
      if (each.round > round && forgotten_[each.shard] <= round) keys.emplace(each.shard, each.key);
    }
    return keys;
  }

 private:
  /// Beyond this size, the log drops its oldest changes.
  static constexpr std::size_t max_bytes = std::size_t{2} << 20;

  struct change {
    std::uint32_t round;  ///< The version of the group's view when the key was changed.
    shard_id shard;
    std::string key;
  };

  std::deque<change> changes_;
  std::size_t bytes_ = 0;  ///< The approximate memory that `changes_` takes.
  /// For each shard, the round of the last change that was dropped from `changes_`.
  std::vector<std::uint32_t> forgotten_;
};

}  // namespace lifering::cache_detail
