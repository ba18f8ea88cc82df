// The gossip queue decides which updates are piggybacked on a packet, and how often (SWIM 4.1).
//
// It holds at most one update per member: a newer one replaces the older. Updates are grouped into
// classes by urgency. Within a class, those that were sent least often go first, and among those
// the newest. When not everything fits into a packet, every class has a reserved share of it, so
// that a flood of joins cannot delay a drain, which is in the least urgent class.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <optional>
#include <vector>

#include "swim/state/member_table.hpp"
#include "swim/state/suspicion.hpp"
#include "swim/values/message.hpp"

namespace lifering::swim {

/// The classes of updates, the most urgent first. `metadata` is any other change of a record.
enum class gossip_class : std::uint8_t { leave, failure, suspicion, refutation, join, metadata };
inline constexpr std::size_t gossip_classes = 6;

class gossip_queue {
 public:
  /// An update larger than `max_update_size` bytes fits into no packet, so it is not queued. Peers
  /// learn of it when they compare their member lists with ours (anti-entropy).
  explicit gossip_queue(std::size_t max_update_size = ~std::size_t{0}) noexcept
      : max_update_size_(max_update_size) {}

  /// Queues an update about the member `target`, replacing any queued update about that member.
  /// `item.record` must not be null.
  void put(member_index target, gossip_class kind, const update& item);

  /// Adds an accuser (a member whose probe has failed) to the queued suspicion of `target`, and
  /// resets its count of transmissions. An update names only one accuser, so the retransmissions
  /// rotate through them. Returns false if no such suspicion is queued, or if its list is full.
  bool add_accuser(member_index target, const accuser& accused_by);

  void remove(member_index target) noexcept;
  void clear(gossip_class kind) noexcept { drop_exhausted(lists_[index_of(kind)], 0); }

  /// Appends updates of at most `budget` bytes in all to `out` and counts them as sent. Entries
  /// that were sent `limit` times are dropped. Updates about `except` are left out.
  /// Returns the bytes used.
  std::size_t take(std::size_t budget, unsigned limit, member_index except,
                   std::vector<update>& out);

  /// Appends the most urgent updates, up to `budget` bytes, without counting them as sent.
  void peek(std::size_t budget, std::vector<update>& out) const;

  /// How many entries wait, and how many of them were never sent.
  std::size_t size() const noexcept { return size_; }
  std::size_t size(gossip_class kind) const noexcept { return counts_[index_of(kind)]; }
  std::size_t never_sent() const noexcept { return never_sent_; }

  /// A counter that grows with each queued update or accuser, so that a caller can tell whether
  /// anything new was queued.
  std::uint64_t generation() const noexcept { return generation_; }

 private:
  /// A queued update. It omits the name and epoch, which its record has, to save memory: after a
  /// mass join there is an entry for every member.
  struct entry {
    record_ptr record;
    std::uint64_t incarnation = 0;
    std::vector<accuser> accusers;
    std::uint32_t accuser_count = 0;  ///< For a failure: how many members have accused the member.
    std::uint32_t bytes = 0;          ///< An upper bound of the update's encoded size.
    member_index target = no_member;  ///< The member that the update is about.
    std::uint16_t times_sent = 0;
    update_kind kind{};
    bool is_forced = false;
    bool has_exited = false;
    std::uint8_t urgency = 0;  ///< The update's gossip_class as a number; 0 is the most urgent.

    /// The update to send next. Successive transmissions name different accusers.
    update next_update() const;
  };
  /// Entries move between lists by splicing, which keeps iterators valid and allocates nothing.
  using list = std::list<entry>;

  static std::size_t index_of(gossip_class kind) noexcept { return static_cast<std::size_t>(kind); }
  /// The list in `lists_` for this entry's class and number of transmissions.
  list& list_of(const entry& item);
  void drop(list& from, list::iterator item) noexcept;
  void drop_exhausted(std::vector<list>& lists, unsigned limit) noexcept;
  /// Drops the entries that were sent `limit` times or more.
  void drop_exhausted(unsigned limit) noexcept;
  /// Like take(), but only for the updates of one gossip_class.
  std::size_t take_class(std::size_t urgency, std::size_t budget, member_index except,
                         std::vector<update>& out);

  /// The most list nodes that `spare_` keeps for reuse.
  static constexpr std::size_t max_spare = 16;

  /// The queued entries, indexed by class and then by how often they were sent.
  std::array<std::vector<list>, gossip_classes> lists_;
  list taken_;  ///< The entries of the packet that is being filled.
  list spare_;  ///< List nodes that are kept for reuse, so that queueing allocates nothing.
  /// For each member, indexed by member_index: the queued update about it, if there is one.
  std::vector<std::optional<list::iterator>> by_member_;
  std::array<std::size_t, gossip_classes> counts_{};  ///< The number of entries per gossip_class.
  std::size_t size_ = 0;
  std::size_t never_sent_ = 0;    ///< How many queued updates have not been sent to any peer yet.
  std::uint64_t generation_ = 0;  ///< Grows with each queued update or accuser.
  std::size_t max_update_size_;
  unsigned limit_ = 0;  ///< The retransmission limit in the last call of take().
};

}  // namespace lifering::swim
