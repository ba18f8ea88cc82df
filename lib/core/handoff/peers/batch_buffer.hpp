// A batch has several small messages for each item. On the heap, those cost more than its bytes.
#pragma once

#include <google/protobuf/arena.h>

#include <array>
#include <cstddef>

#include "handoff/handoff.pb.h"

namespace lifering::handoff_detail {

class batch_buffer {
 public:
  pb::Batch* operator->() const { return batch_; }

  /// Replaces the batch with an empty one.
  pb::Batch& renew() {
    arena_.Reset();
    return *(batch_ = pb::Batch::default_instance().New(&arena_));
  }

 private:
  google::protobuf::ArenaOptions options() {
    google::protobuf::ArenaOptions chosen;
    chosen.initial_block = first_block_.data();
    chosen.initial_block_size = first_block_.size();
    return chosen;
  }

  alignas(std::max_align_t) std::array<char, 2048> first_block_;
  google::protobuf::Arena arena_{options()};
  pb::Batch* batch_ = pb::Batch::default_instance().New(&arena_);
};

}  // namespace lifering::handoff_detail
