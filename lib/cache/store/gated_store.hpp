// A memory_store whose entries other threads can read without the node's lock; see read_gate.hpp.
#pragma once

#include <functional>
#include "cache/store/store.hpp"

#include "cache/store/key_hash.hpp"
#include "cache/store/read_gate.hpp"

namespace lifering::cache_detail {

/// Each change closes its shard at the gate first.
class gated_store : public memory_store {
 public:
  gated_store(std::size_t bytes_max, unsigned shard_bits);

  read_gate& gate() { return gate_; }
  /// Like find(), for a thread that has passed the gate. The value is empty if find() has to be
  /// asked.
  entry find_as_reader(shard_id shard, const hashed_key& key, clock::time_point now);

  /// The time by which entries expire. A simulation replaces the clock.
  clock::time_point now() const;
  void replace_clock(std::function<clock::time_point()> read_clock);

 private:
  read_gate gate_;
};

}  // namespace lifering::cache_detail
