// Detects replayed packets by their sequence numbers.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string_view>

#include "base/containers/slot_index.hpp"

namespace lifering::wire {

/// Remembers which sequence numbers we have received from one sender, like the anti-replay window
/// of IPsec (RFC 4303, section 3.4.3). It stores a list of the latest few numbers, and a floor up
/// to which all numbers count as received. We use no bitmap, because the numbers have large gaps: a
/// sender counts its packets to all members in one sequence.
class replay_window {
 public:
  /// The limits for packets that arrive out of order. A late packet is accepted only if fewer than
  /// `max_recent` newer packets have overtaken it, and its sequence number is less than `width`
  /// below the highest one received.
  static constexpr std::size_t max_recent = 16;
  static constexpr std::size_t width = 4096;

  /// Records a number; false if it was seen before or is older than the window.
  bool accept(std::uint64_t number) noexcept;

  /// Marks all sequence numbers up to this one as received, so that they are rejected as replays.
  void begin_after(std::uint64_t number) noexcept;

  std::uint64_t highest() const noexcept { return highest_; }

 private:
  /// All sequence numbers up to this one count as already received.
  std::uint64_t floor() const noexcept { return highest_ - window_size_; }
  /// Restores a sequence number from its low 16 bits.
  std::uint64_t full_number(std::uint16_t low) const noexcept;
  /// Slides the window forward, so that `number` is the highest sequence number.
  void advance(std::uint64_t number) noexcept;
  /// Frees a place in `recent_` by raising floor() to the smallest number in it.
  void evict_smallest() noexcept;

  std::uint64_t highest_ = 0;  ///< The highest sequence number that we have received.
  // The sequence numbers above floor() that we have received, as their low 16 bits.
  std::array<std::uint16_t, max_recent> recent_{};
  std::uint16_t window_size_ = 0;  ///< How far below `highest_` a number is still accepted.
  std::uint8_t count_ = 0;         // How many entries of `recent_` are in use.
};

/// Keeps a replay window for each of up to `max` senders, and remembers which of them have passed
/// the handshake. When it is full, it evicts the sender that has been unresponsive longest, taking
/// unverified senders first. So an attacker can't evict live members by replaying the packets of
/// many dead processes. An evicted sender must repeat the handshake.
///
/// A sender is identified by a 64-bit hash of its name and epoch, so a restarted member is a new
/// sender. Only a holder of the key could cause a collision on purpose.
///
/// Not thread-safe. It takes about 65 bytes per sender, half of what standard containers would
/// take.
class replay_guard {
 public:
  explicit replay_guard(std::size_t max);

  /// Records the sequence number of a decrypted packet. Returns false if the packet is a replay.
  /// Sequence numbers begin at 1.
  bool accept(std::string_view name, std::uint64_t epoch, std::uint64_t number);

  /// Records that the sender has passed the handshake, in the packet with the sequence number
  /// `number`. From now on, the sender's packets with lower numbers are rejected as replays.
  void mark_verified(std::string_view name, std::uint64_t epoch, std::uint64_t number);

  /// Like mark_verified(), for a sender that another member has verified and told us about (see
  /// vouchers.hpp). Does nothing if adding the sender would evict another verified sender.
  void vouch(std::string_view name, std::uint64_t epoch, std::uint64_t number);

  bool is_verified(std::string_view name, std::uint64_t epoch) const;

  /// The highest sequence number that we know of the sender, or 0 if it is not verified.
  std::uint64_t last_verified(std::string_view name, std::uint64_t epoch) const;

  std::size_t size() const noexcept { return senders_.size(); }

 private:
  using slot = std::uint16_t;  ///< An index into `senders_`.
  static constexpr slot none = UINT16_MAX;

  /// The ends of a doubly linked list of senders, ordered by the time of their last packet. The
  /// links are positions in `senders_`, which take less memory than pointers.
  struct lru_list {
    slot newest = none;
    slot oldest = none;
  };

  struct sender_entry {
    /// The hash of the sender's name and epoch.
    std::uint64_t id = 0;
    /// The sequence numbers received from this sender. [[no_unique_address]] saves memory, by
    /// letting the next fields use the window's tail padding.
    [[no_unique_address]] replay_window window;
    bool verified = false;  ///< Whether the sender has passed the handshake, or was vouched for.
    slot newer = none;      ///< The neighbours in `verified_` or `unverified_`.
    slot older = none;
  };
  static_assert(sizeof(sender_entry) <= 56, "every member has one entry for each peer");

  slot find(std::uint64_t id) const;
  /// Adds an entry for the sender. If the table is full, evicts the least recently heard unverified
  /// sender, and a verified one only if there is no other.
  slot add(std::uint64_t id);
  // link() inserts a sender into its LRU list as the newest entry, and unlink() removes it.
  void link(slot which);
  void unlink(slot which);

  std::size_t max_senders_;
  // This is a deque, because a vector's spare capacity would waste a quarter of the memory on
  // average.
  std::deque<sender_entry> senders_;
  /// Finds a sender's position in `senders_` by its id.
  base::slot_index index_;
  lru_list verified_;    ///< The senders that have passed the handshake, or were vouched for.
  lru_list unverified_;  ///< All other senders, which are evicted first.
};

}  // namespace lifering::wire
