// Hundreds of the cache's state machines with their codec in virtual time, to count what their
// group costs. They hold no entries, and keep their leases as they would under requests.
//
// The simulator beside this file looks at every pair of hosts in every step, which is too slow
// here. So a message takes exactly one step, and a node updates its gossip and its connections in
// one step, at a random moment soon after each change.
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
    void send(detail::node_id to, const detail::message& what) override {
      std::string bytes;
      encode(what, bytes);
      bytes_sent += bytes.size();
      node& receiver = world->node_of(to);
      if (receiver.runs(to)) receiver.arriving.emplace_back(own_id(), std::move(bytes));
    }
    void complete(detail::call_id, detail::outcome, std::string) override {}
    void complete_many(detail::call_id, std::vector<detail::response>) override {}
    detail::node_id own_id() const { return machine->group().self(); }
    bool runs(detail::node_id id) const { return machine && own_id() == id; }

    large_cache* world = nullptr;
    std::size_t index = 0;
    std::string address;
    register_store entries;
    lifering::cache_node_stats counters;
    std::optional<detail::machine> machine;
    bool frozen = false;
    bool listed = true;  ///< By the others' gossip.
    std::size_t bytes_sent = 0;
    std::vector<detail::node_id> connections;  ///< Sorted.
    std::vector<std::pair<detail::node_id, std::string>> arriving, arrived;
    std::optional<detail::instant> gossip_due_at;
  };

  large_cache(std::uint64_t seed, detail::node_settings given)
      : settings(std::move(given)), random(seed) {}

  /// Starts a node with a new name and address, as Kubernetes does.
  node& start() {
    node& made = nodes.emplace_back();
    made.world = this;
    made.index = nodes.size() - 1;
    made.address = "10.0." + std::to_string(made.index / 250) + '.' +
                   std::to_string(made.index % 250) + ":8946";
    new_machine(made, {});
    made.machine->note_first_use();
    return made;
  }

  void leave(node& leaver) {
    leaver.machine->leave();
    leaver.gossip_due_at = now;
  }

  void crash(node& victim) {
    victim.machine.reset();
    victim.arriving = {};
    schedule_gossip();
  }

  /// A frozen node also loses its connections, with all that was on its way to it.
  void set_listed(node& target, bool listed) {
    target.listed = listed;
    schedule_gossip();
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
      if (now >= end) throw std::logic_error("timed out waiting for the nodes to rebalance");
      run_for(20 * step_time);
    } while (!balanced());
  }

  const detail::node_settings settings;
  lifering::base::rng random;
  std::deque<node> nodes;
  detail::instant now = std::chrono::seconds{1};

 private:
  static constexpr detail::duration step_time = std::chrono::milliseconds{5};
  static constexpr std::uint64_t gossip_steps = 40;
  static constexpr detail::node_id first_node_id = 0x1234'5678'9abc'0000;  // As long as any.

  node& node_of(detail::node_id id) { return nodes[hosts_[id - first_node_id]]; }

  void new_machine(node& at, detail::rejoin_state before) {
    const detail::node_record self{.id = first_node_id + hosts_.size(),
                                   .name = "shop-7d9f8b6c54-" + std::to_string(10'000 + at.index),
                                   .address = at.address,
                                   .commitment = random.next()};
    hosts_.push_back(at.index);
    at.machine.emplace(detail::machine_context{settings, at.entries, at, at.counters, now}, self,
                       std::move(before));
    at.connections.clear();
    at.arriving.clear();
    schedule_gossip();
  }

  void schedule_gossip() {
    for (node& each : nodes) {
      if (!each.gossip_due_at) each.gossip_due_at = now + step_time * random.below(gossip_steps);
    }
  }

  void update_gossip_and_connections(node& at) {
    detail::cache_group& members = at.machine->group();
    detail::gossip_view gossip_state{
        .may_bootstrap = true, .own_address = at.address, .weight = 1000};
    std::vector<detail::node_id> present;
    for (const node& other : nodes) {
      if (&other == &at || !other.machine || !other.listed) continue;
      gossip_state.addresses.insert(other.address);
      present.push_back(other.own_id());
    }
    std::ranges::sort(present);
    for (const detail::node_id id : present) {
      if (!std::ranges::binary_search(at.connections, id)) members.connected(id);
    }
    for (const detail::node_id id : at.connections) {
      if (std::ranges::binary_search(present, id)) continue;
      members.disconnected(id);
      std::erase_if(node_of(id).arriving, [&](auto& each) { return each.first == at.own_id(); });
    }
    for (const detail::node_record& each : members.current().members) {
      if (!node_of(each.id).machine) members.port_closed(each.address, now);
    }
    at.connections = std::move(present);
    at.machine->observe(std::move(gossip_state));
  }

  void run(node& at) {
    detail::machine& machine = *at.machine;
    machine.set_time(now);
    if (at.frozen) return;
    const bool gossip_is_due = at.gossip_due_at && now >= *at.gossip_due_at;
    if (!gossip_is_due && at.arrived.empty() && now < machine.next_deadline()) return;
    if (gossip_is_due) {
      at.gossip_due_at.reset();
      update_gossip_and_connections(at);
    }
    for (const auto& [sender, bytes] : std::exchange(at.arrived, {})) {
      std::string_view rest = bytes;
      machine.receive(sender, detail::decode(rest, settings).value());
    }
    machine.group().need_lease();
    machine.advance();
    if (machine.group().must_rejoin()) return new_machine(at, machine.end());
    if (!machine.has_left()) return;
    machine.end();
    crash(at);
  }

  void check_single_owner() const {
    std::vector<bool> served(std::size_t{1} << settings.shard_bits);
    for (const node& each : nodes) {
      if (!each.machine || !each.machine->group().has_lease()) continue;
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
      if (each.gossip_due_at || !each.machine->group().settled()) return false;
      const lifering::cache_node_stats state = each.machine->stats();
      return state.balanced && state.serving && state.nodes == count;
    });
  }

  std::vector<std::size_t> hosts_;  ///< The index of each node's node.
};

}  // namespace lifering_test
