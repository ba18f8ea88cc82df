// The store whose operations history.hpp checks: a write exchanges the value; an empty one erases.
#pragma once

#include <stdexcept>
#include "cache/store/store.hpp"

namespace lifering_test {

struct register_store final : lifering::cache_detail::memory_store {
  using memory_store::memory_store;
  using shard_id = lifering::cache_detail::shard_id;

  std::string read(shard_id shard, std::string_view key, std::string_view request) override {
    if (request == "throw") throw std::runtime_error("as requested");
    return std::string(find(shard, key).value_or(entry{}).value);
  }

  std::string write(shard_id shard, std::string_view key, std::string_view value) override {
    std::string previous = read(shard, key, value);
    erase(shard, key);
    if (!value.empty()) put(shard, key, value);
    return previous;
  }
};

/// All keys of a shard.
inline std::vector<std::string> keys_in(lifering::cache_detail::memory_store& store,
                                        lifering::cache_detail::shard_id shard) {
  std::vector<std::string> all;
  for (lifering::cache_detail::scan_cursor cursor; !cursor.is_done;) {
    for (std::string& key : store.next_keys(shard, cursor))
      all.push_back(std::move(key));
  }
  return all;
}

}  // namespace lifering_test
