// Detects replayed packets by their sequence numbers.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string_view>

#include "base/containers/slot_index.hpp"
#include "base/containers/slot_list.hpp"

namespace lifering::wire {

/// One sender's anti-replay window (RFC 4303, section 3.4.3): its latest numbers, and a layer up to
/// which all count as seen. Not a bitmap, since most of a sender's numbers go to other members.
class replay_window {
 public:
  /// How many later packets may overtake one, and by how much their numbers may be higher.
  static constexpr std::size_t kept_max = 16;
  static constexpr std::size_t width = 4096;

  /// Records a number; false if it was seen before or is older than the window.
  bool accept(std::uint64_t number) noexcept;

  /// Marks all numbers up to this one as seen.
  void begin_after(std::uint64_t number) noexcept;

  std::uint64_t highest() const noexcept { return highest_; }

 private:
  std::uint64_t floor() const noexcept { return highest_ - span_; }
  std::uint64_t full(std::uint16_t low) const noexcept;
  void advance(std::uint64_t number) noexcept;
  void forget_smallest() noexcept;

  std::uint64_t highest_ = 0;
  std::array<std::uint16_t, kept_max> kept_{};  // The low bits of numbers seen above the layer.
  std::uint16_t span_ = 0;                      // highest_ minus the layer.
  std::uint8_t count_ = 0;                      // The entries of kept_ in use.
};

/// The replay windows of up to `max` instances, and which of them are verified. When it is full,
/// the least recently heard is evicted, unverified ones first, so that replaying packets of many
/// dead instances can't evict live ones. An evicted instance must repeat the handshake.
///
/// Instances are keyed by a 64-bit hash; only a key holder could provoke a collision.
///
/// Not thread-safe. About 65 bytes an instance, half of what standard containers would take.
class replay_guard {
 public:
  explicit replay_guard(std::size_t max);

  /// Records the number of an opened packet; false for a replay. Numbers begin at 1.
  bool accept(std::string_view name, std::uint64_t epoch, std::uint64_t number);

  /// The instance has echoed our challenge in packet `number`; earlier packets are now replays.
  void mark_verified(std::string_view name, std::uint64_t epoch, std::uint64_t number);

  /// As mark_verified(), on a verified peer's voucher. Never evicts another verified instance.
  void vouch(std::string_view name, std::uint64_t epoch, std::uint64_t number);

  bool is_verified(std::string_view name, std::uint64_t epoch) const;

  /// The highest packet number known of a verified instance; 0 for any other.
  std::uint64_t last_verified(std::string_view name, std::uint64_t epoch) const;

  std::size_t size() const noexcept { return instances_.size(); }

 private:
  using slot = std::uint16_t;
  using list = base::slot_list<slot>;  ///< The most recently heard instance comes first.
  static constexpr slot none = list::none;

  struct instance {
    std::uint64_t id = 0;
    [[no_unique_address]] replay_window window;  // The next fields fit into its padding.
    bool verified = false;
    base::slot_links<slot> links;
  };
  static_assert(sizeof(instance) <= 56, "every member holds one for every other");

  slot find(std::uint64_t id) const;
  slot add(std::uint64_t id);
  void mark_verified(slot which, std::uint64_t number);
  list& list_of(const instance& subject) noexcept {
    return subject.verified ? verified_ : unverified_;
  }
  auto links_by_slot() noexcept {
    return [this](slot which) -> auto& {
      return instances_[which].links;
    };
  }
  void link(slot which);
  void unlink(slot which);

  std::size_t instances_max_;
  std::deque<instance> instances_;  // A vector would be a quarter empty on average.
  base::slot_index index_;
  list verified_;
  list unverified_;
};

}  // namespace lifering::wire
