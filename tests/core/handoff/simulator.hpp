// Runs the real handoff machines in virtual time. Members learn of each other's changes late and in
// any order, and their queries are delayed, repeated and lost.
#pragma once

#include <array>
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

namespace detail = lifering::handoff_detail;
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

  struct process {
    process(simulator& world, std::size_t at);

    const std::size_t slot;
    /// Each host's clock has another origin.
    const milliseconds clock_offset;
    memory_store store{segments};
    detail::machine machine;
    bool has_map = true;
    bool is_leaving = false;

    std::array<record, slots> known{};
    std::array<instant, slots> heard_at{};
    bool is_isolated = false;
    std::uint64_t last_accusation = 0;

    instant wakes_at = instant::max();
    instant paused_until{};
    instant alarmed_at{};
    int side = 0;
    int recent_losses = 0;
  };
  using member = std::shared_ptr<process>;

  explicit simulator(std::uint64_t seed);

  // Changes.
  void start(std::size_t slot, bool has_map = true);
  void update(std::size_t slot, member_phase phase, std::uint64_t weight);
  void leave(std::size_t slot);
  void crash(std::size_t slot);
  /// The peers wrongly hear that this member has failed.
  void report_failed(std::size_t slot);
  void after(milliseconds delay, std::function<void()> event);

  void run_for(milliseconds time);
  /// Throws unless all members agree, and each segment is open at its owner, within `limit`.
  void settle(milliseconds limit);
  /// Locks the key on that member, if it may.
  void request(process& at, std::size_t key);
  void request_everything();

  milliseconds up_to(milliseconds limit);
  static std::string name_of(std::size_t slot) { return std::to_string(slot); }

  lifering::base::rng random;
  instant now{100'000};
  std::array<member, slots> members;
  history writes;
  bool checks_writes = true;
  /// Whether the heal must keep what this member writes now.
  std::function<bool(const process&)> prevails = [](const process&) { return false; };

  template <class Value>
  using by_link = std::array<std::array<Value, slots>, slots>;
  by_link<instant> cut_until{};    ///< Nothing passes.
  by_link<bool> blocks_tcp{};      ///< Gossip passes, and so do the queries that fit a datagram.
  by_link<bool> blocks_queries{};  ///< Gossip passes, through other members.

  std::uint64_t lost_in_leaves = 0;
  std::uint64_t segments_created = 0;

 private:
  /// Runs `input` on the member's thread, unless it has ended by then.
  void post(const member& to, milliseconds delay, std::function<void(process&)> input);
  milliseconds latency();
  void feed(const member& to, const std::function<void(detail::machine&)>& input);
  void send(const member& from, const detail::call& query);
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
  const milliseconds slowness_;
  const std::uint64_t slow_share_;  ///< One in this many messages is slow.
};

}  // namespace lifering_test::handoff
