// Runs the real handoff machines in virtual time. Members learn of each other's changes late and in
// any order, their queries are delayed, repeated and lost, and their connections stall and break.
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "handoff/machine.hpp"
#include "history.hpp"
#include "memory_store.hpp"

namespace lifering_test::handoff {

using detail::instant;
using lifering::member_phase;
using std::chrono::milliseconds;

class simulator {
 public:
  static constexpr std::size_t slots = 7;
  static constexpr std::uint32_t segments = 10;
  static constexpr std::size_t keys = 20;

  /// What gossip says about one member. The order of the fields is their precedence.
  struct record {
    std::uint64_t epoch = 0;
    std::uint64_t incarnation = 0;
    bool is_gone = true;
    member_phase phase = member_phase::joining;
    std::uint64_t weight = 0;  ///< Any change shuffles this member's segments.

    auto operator<=>(const record&) const = default;
  };

  struct connection;

  struct process {
    process(simulator& world, std::size_t at, bool keeps_backups);

    const std::size_t slot;
    /// Each host's clock has another origin.
    const milliseconds clock_offset;
    const milliseconds wall_error;
    const bool has_backups;
    memory_store store{segments, has_backups};
    detail::machine machine;
    bool has_map = true;
    bool is_leaving = false;

    std::array<record, slots> known{};
    std::array<instant, slots> heard_at{};
    std::vector<std::size_t> suspects{};
    bool is_isolated = false;
    bool is_in_last_of_three_zones =
        false;  ///< It then keeps no backups, as it may be partitioned.
    std::map<std::uint64_t, std::shared_ptr<connection>> connections{};

    instant wakes_at = instant::max();
    instant paused_until{};
    instant alarmed_at{};
    int side = 0;
    int recent_losses = 0;
  };
  using member = std::shared_ptr<process>;

  /// Index 0 is the dialer's end, and the frames that travel to it.
  struct connection {
    std::array<std::weak_ptr<process>, 2> ends;
    std::array<std::size_t, 2> slot;
    std::array<std::uint64_t, 2> id;
    std::uint64_t tag;
    std::array<std::deque<std::optional<std::string>>, 2> frames{};  ///< An empty one is the end.
  };

  explicit simulator(std::uint64_t seed);

  // Changes.
  void start(std::size_t slot, bool has_map = true);
  void update(std::size_t slot, member_phase phase, std::uint64_t weight);
  void leave(std::size_t slot);
  void crash(std::size_t slot);
  /// The peers wrongly hear that this member has failed.
  void report_failed(std::size_t slot);
  /// Resets one of this member's connections, and drops its frames.
  void break_connection(std::size_t slot);
  void after(milliseconds delay, std::function<void()> event);

  void run_for(milliseconds time);
  /// Throws unless all members agree, each segment is open at its owner, and has one backup if it
  /// can, within `limit`.
  void settle(milliseconds limit);
  /// Locks the key on that member, if it may, and then reads, changes or erases its object.
  void request(process& at, std::size_t key, bool must_write = false);
  void request_everything(bool must_write = false);

  milliseconds up_to(milliseconds limit);
  static std::string name_of(std::size_t slot) { return std::to_string(slot); }
  std::string zone_of(std::size_t slot) const {
    return zones == 0 ? "" : std::to_string(slot % zones);
  }

  lifering::base::rng random;
  instant now{100'000};
  std::array<member, slots> members;
  history writes;
  bool checks_writes = true;
  std::size_t zones = 0;
  std::function<bool()> has_backups = [] { return true; };  ///< For each new member.

  template <class Value>
  using by_link = std::array<std::array<Value, slots>, slots>;
  by_link<instant> cut_until{};    ///< Nothing passes.
  by_link<bool> blocks_tcp{};      ///< Gossip passes, and so do the queries that fit a datagram.
  by_link<bool> blocks_queries{};  ///< Gossip passes, through other members.

  std::uint64_t lost_in_leaves = 0;
  std::uint64_t segments_created = 0;
  std::uint64_t segments_promoted = 0;
  std::uint64_t commits = 0;  ///< Those that have succeeded.
  std::uint64_t failed_commits = 0;

 private:
  /// Runs `input` on the member's thread, unless it has ended by then.
  void post(const member& to, milliseconds delay, std::function<void(process&)> input);
  milliseconds latency();
  void feed(const member& to, const std::function<void(detail::machine&)>& input);
  void send(const member& from, const detail::call& query);
  void carry_out(const member& from, detail::link_action action);
  void transmit(const std::shared_ptr<connection>& link, std::size_t to,
                std::optional<std::string> frame);
  void deliver(const std::shared_ptr<connection>& link, std::size_t to);
  void wake(process& sleeper, instant deadline);
  void end_lock(process& at, std::size_t key, std::size_t version);
  bool has_all_backups() const;
  void finish_leave(const process& leaver);

  bool reaches(std::size_t from, std::size_t to) const;
  void gossip(const member& at);
  void learn(const member& at, std::size_t slot, const record& news);
  void accuse(const member& at, const record& failure);
  void announce(std::size_t slot);
  void show_view(const member& at);

  std::multimap<instant, std::function<void()>> events_;
  std::array<record, slots> ended_{};  ///< The last record of each slot's former process.
  std::uint64_t last_epoch_ = 0;
  std::uint64_t locks_ = 0;
  const milliseconds slowness_;
  const std::uint64_t slow_share_;  ///< One in this many messages is slow.
};

}  // namespace lifering_test::handoff
