// The segments of which this member has a copy. It opens a segment's gate while it holds the
// segment, owns it, and doesn't doubt its copy. Those that others own wait in the outbox.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "handoff/context.hpp"
#include "handoff/handoff.pb.h"
#include "handoff/sides.hpp"

namespace lifering::handoff_detail {

class holdings {
 public:
  /// The segments for each owner. A queue may still have some that have been sent out of turn.
  using outbox = std::map<std::string, std::deque<std::uint32_t>, std::less<>>;

  holdings(context& shared, const side_tracker& sides) : context_(shared), sides_(sides) {}

  /// Follows a new ring. Returns whether we await further segments. Linear in the segments.
  bool plan();

  /// Closes each copy until another has met it, or until conclude(). Another may outrank it.
  void begin_doubt();
  void end_doubt();
  void report_loss_everywhere();
  /// No peer has a segment of ours, except those in `moving`, so the missing ones begin empty. If
  /// only some peers have said so, `witnesses` are those and we.
  void conclude(const segment_list& moving, const side& witnesses = {});

  /// Removes some unlocked segments that `owner` owns, beginning with the `urgent` ones.
  pb::Transfer pack(const std::string& owner, const segment_list& urgent);
  /// Adds the segments of a transfer, whose times are `clock_offset` behind ours. Returns the
  /// number of objects that could not be restored.
  std::size_t install(const pb::Transfer& transfer, milliseconds clock_offset);
  /// Discards the outbox of this owner. Returns the number of objects.
  std::size_t abandon(const std::string& owner);

  const outbox& to_send() const { return outbox_; }
  bool owns(std::uint32_t segment) const { return segment < owned_.size() && owned_[segment]; }
  bool awaits(std::uint32_t segment) const {
    return owns(segment) && copies_[segment].state != standing::held;
  }
  bool has_segments(std::string_view owner) const { return owners_.contains(owner); }
  bool ring_is_empty() const { return owners_.empty(); }
  bool needs_conclusion() const { return awaited_ > 0 || is_doubting_; }

 private:
  enum class standing : std::uint8_t { absent, held, doubted };
  struct copy {
    standing state = standing::absent;
    instant created_at{};
    /// Set if the copy was not made on our side, until our side changes.
    std::shared_ptr<const side> origin{};
  };

  void set_state(std::uint32_t segment, standing state);
  void forget_origins();
  const std::shared_ptr<const side>& side_of_copy(std::uint32_t segment);
  bool pack_segment(std::uint32_t segment, pb::Transfer& transfer, std::size_t& size);
  /// Chooses between our copy and one that has arrived. Returns whether ours remains.
  bool keeps_own_copy(const pb::Transfer::Segment& theirs, const pedigree& rank, instant lost_at);

  context& context_;
  const side_tracker& sides_;
  std::vector<copy> copies_ = std::vector<copy>(context_.objects.gates.size());
  std::vector<bool> owned_ = std::vector<bool>(copies_.size());
  std::set<std::string, std::less<>> owners_;
  outbox outbox_;
  std::size_t awaited_ = 0;  ///< The segments that we own, but whose gates are closed.
  std::size_t outranked_objects_ = 0;
  bool is_doubting_ = false;
  std::shared_ptr<const side> our_side_;
};

}  // namespace lifering::handoff_detail
