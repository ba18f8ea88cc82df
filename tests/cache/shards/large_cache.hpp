// Hundreds of the cache's machines with their codec in virtual time, to count what their group
// costs. They hold no entries, and keep their leases as they would under requests.
//
// The simulator beside this file looks at every pair of hosts in every step, which is too slow
// here. So a message takes exactly one step, and a node updates its gossip and its connections all
// at once, at a random moment soon after each change.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "base/rng.hpp"
#include "cache/shards/machine.hpp"
#include "cache/wire/codec.hpp"
#include "register_store.hpp"

namespace lifering_test {

namespace detail = lifering::cache_detail;

class large_cache {
 public:
  struct node final : detail::effects {
    void send(detail::session_id to, const detail::message& what) override {
      std::string bytes;
      encode(what, bytes);
      bytes_sent += bytes.size();
      node& receiver = world->node_of(to);
      if (receiver.runs(to)) receiver.arriving.emplace_back(session(), std::move(bytes));
    }
    void complete(detail::call_id, detail::outcome, std::string) override {}
    void complete_many(detail::call_id, std::vector<detail::response>) override {}
    detail::session_id session() const { return machine->members().self(); }
    bool runs(detail::session_id id) const { return machine && session() == id; }

    large_cache* world = nullptr;
    std::size_t index = 0;
    std::string address;
    register_store entries;
    lifering::cache_node_stats counters;
    std::optional<detail::machine> machine;
    bool frozen = false;
    bool listed = true;  ///< By the others' gossip.
    std::size_t bytes_sent = 0;
    std::vector<detail::session_id> connections;  ///< Sorted.
    std::vector<std::pair<detail::session_id, std::string>> arriving, arrived;
    std::optional<detail::instant> looks_at;
  };

  large_cache(std::uint64_t seed, lifering::cache_node_options given)
      : settings(std::move(given)), random(seed) {}

  /// Starts a node with a new name and address, as Kubernetes does.
  node& start() {
    node& made = nodes.emplace_back();
    made.world = this;
    made.index = nodes.size() - 1;
    made.address = "10.0." + std::to_string(made.index / 250) + '.' +
                   std::to_string(made.index % 250) + ":8946";
    new_session(made, {});
    made.machine->note_use();
    return made;
  }

  void leave(node& leaver) {
    leaver.machine->leave();
    leaver.looks_at = now;
  }

  void crash(node& victim) {
    victim.machine.reset();
    victim.arriving = {};
    spread_news();
  }

  /// A frozen node also loses its connections, with all that was on its way to it.
  void set_listed(node& subject, bool listed) {
    subject.listed = listed;
    spread_news();
  }

  /// Throws std::logic_error if two nodes serve one shard.
  void run_for(detail::duration time) {
    for (const detail::instant end = now + time; now < end;) {
      now += step_time;
      for (node& each : nodes) {
        if (!each.frozen) each.arrived = std::exchange(each.arriving, {});
      }
      for (node& each : nodes) {
        if (each.machine) run(each);
      }
      if (now % (20 * step_time) == detail::duration{}) check_single_owner();
    }
  }

  void run_until_balanced() {
    const detail::instant end = now + std::chrono::minutes{1};
    do {
      if (now >= end) throw std::logic_error("the nodes don't become balanced");
      run_for(20 * step_time);
    } while (!balanced());
  }

  const lifering::cache_node_options settings;
  lifering::base::rng random;
  std::deque<node> nodes;
  detail::instant now = std::chrono::seconds{1};

 private:
  static constexpr detail::duration step_time = std::chrono::milliseconds{5};
  static constexpr std::uint64_t gossip_steps = 40;
  static constexpr detail::session_id first_session = 0x1234'5678'9abc'0000;  // As long as any.

  node& node_of(detail::session_id id) { return nodes[hosts_[id - first_session]]; }

  void new_session(node& at, detail::inheritance before) {
    const detail::participant self{.id = first_session + hosts_.size(),
                                   .name = "shop-7d9f8b6c54-" + std::to_string(10'000 + at.index),
                                   .address = at.address,
                                   .fingerprint = random.next()};
    hosts_.push_back(at.index);
    at.machine.emplace(detail::context{settings, at.entries, at, at.counters, now}, self,
                       std::move(before));
    at.connections.clear();
    at.arriving.clear();
    spread_news();
  }

  void spread_news() {
    for (node& each : nodes) {
      if (!each.looks_at) each.looks_at = now + step_time * random.below(gossip_steps);
    }
  }

  void look_around(node& at) {
    detail::group& members = at.machine->members();
    detail::gossip_view told{.may_found = true, .own_address = at.address, .weight = 1000};
    std::vector<detail::session_id> present;
    for (const node& other : nodes) {
      if (&other == &at || !other.machine || !other.listed) continue;
      told.addresses.insert(other.address);
      present.push_back(other.session());
    }
    std::ranges::sort(present);
    for (const detail::session_id id : present) {
      if (!std::ranges::binary_search(at.connections, id)) members.connected(id);
    }
    for (const detail::session_id id : at.connections) {
      if (std::ranges::binary_search(present, id)) continue;
      members.disconnected(id);
      std::erase_if(node_of(id).arriving, [&](auto& each) { return each.first == at.session(); });
    }
    for (const detail::participant& each : members.current().members) {
      if (!node_of(each.id).machine) members.refused(each.address, now);
    }
    at.connections = std::move(present);
    at.machine->observe(std::move(told));
  }

  void run(node& at) {
    detail::machine& machine = *at.machine;
    machine.set_time(now);
    if (at.frozen) return;
    const bool looks = at.looks_at && now >= *at.looks_at;
    if (!looks && at.arrived.empty() && now < machine.next_deadline()) return;
    if (looks) {
      at.looks_at.reset();
      look_around(at);
    }
    for (const auto& [sender, bytes] : std::exchange(at.arrived, {})) {
      std::string_view rest = bytes;
      machine.receive(sender, detail::decode(rest, settings).value());
    }
    machine.members().need_lease();
    machine.advance();
    if (machine.members().must_rejoin()) return new_session(at, machine.end());
    if (!machine.has_left()) return;
    machine.end();
    crash(at);
  }

  void check_single_owner() const {
    std::vector<bool> served(std::size_t{1} << settings.shard_bits);
    for (const node& each : nodes) {
      if (!each.machine || !each.machine->members().has_lease()) continue;
      for (detail::shard_id shard = 0; shard < served.size(); ++shard) {
        if (!each.machine->owns(shard)) continue;
        if (served[shard]) throw std::logic_error("two nodes serve one shard");
        served[shard] = true;
      }
    }
  }

  bool balanced() const {
    const auto takes_part = [](const node& each) { return each.machine && !each.frozen; };
    const auto count = static_cast<std::size_t>(std::ranges::count_if(nodes, takes_part));
    return std::ranges::all_of(nodes, [&](const node& each) {
      if (!takes_part(each)) return true;
      if (each.looks_at || !each.machine->members().settled()) return false;
      const lifering::cache_node_stats state = each.machine->describe();
      return state.balanced && state.serving && state.nodes == count;
    });
  }

  std::vector<std::size_t> hosts_;  ///< The index of each session's node.
};

}  // namespace lifering_test
