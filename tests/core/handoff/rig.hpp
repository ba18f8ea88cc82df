// Handoff machines whose views a test sets, and whose queries and frames it can hold back.
#pragma once

#include <deque>
#include <functional>
#include <lifering/ring/hash.hpp>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "handoff/machine.hpp"
#include "memory_store.hpp"

namespace lifering_test::handoff::by_hand {

using namespace std::chrono_literals;
using detail::topic;
using lifering::member_phase;
using std::chrono::milliseconds;
/// The owner of each segment. A number beyond the members stands for none. The members after the
/// owner follow it in the segment's preference list.
using owners = std::vector<std::size_t>;

struct rig {
  struct settings {
    detail::limits bounds{};
    bool has_backups = true;
    std::vector<std::string> zones{};
  };

  struct member {
    member(std::size_t index, std::size_t segments, const settings& given)
        : store(segments, given.has_backups),
          machine({.self = std::to_string(index),
                   .objects = store,
                   .last_id = index << 32,
                   .has_backups = given.has_backups,
                   .bounds = given.bounds,
                   .has_time = [this] { return ++steps <= steps_per_tick; }}),
          zone(given.zones.empty() ? "" : given.zones[index]),
          has_backups(given.has_backups) {}

    memory_store store;
    detail::machine machine;
    const std::string zone;
    const bool has_backups;
    member_phase phase = member_phase::serving;
    std::uint64_t incarnation = 0;
    bool is_isolated = false;
    bool is_gone = false;                   ///< From the views that show() makes.
    bool is_stopped = false;                ///< It neither runs nor responds.
    std::size_t steps_per_tick = SIZE_MAX;  ///< How many segments it has time to save or restore.
    std::size_t steps = 0;
  };

  struct query {
    std::size_t from;
    detail::call call;
    lifering::query_result result{};
  };

  /// One end of a connection, and the frames that it has sent. An empty one closes it.
  struct socket {
    std::size_t at;
    std::uint64_t id;
    socket* peer = nullptr;
    std::deque<std::optional<std::string>> sent{};
    std::size_t credit = 0;  ///< How many bytes of the first frame have traveled.
  };

  rig(std::size_t size, const owners& ring) : rig(size, ring, settings{}) {}
  rig(std::size_t size, const owners& ring, const settings& given) {
    for (std::size_t i = 0; i < size; ++i)
      members.emplace_back(i, ring.size(), given);
    show_all(ring);
    run_for(3s);
  }

  member& operator[](std::size_t index) { return members[index]; }

  void show(std::size_t to, const owners& ring) {
    const auto entry_for = [](const member& each) {
      return detail::view::member{1, each.incarnation, each.phase, false, each.zone};
    };
    detail::view seen{.self = entry_for(members[to]), .is_isolated = members[to].is_isolated};
    const auto names = std::make_shared<std::vector<std::string>>(members.size());
    for (std::size_t i = 0; i < members.size(); ++i) {
      const bool is_present = i == to || !members[i].is_gone;
      if (!is_present) seen.failed_zones.insert(members[i].zone);
      if (is_present && i != to) seen.peers[std::to_string(i)] = entry_for(members[i]);
      if (!is_present || members[i].phase != member_phase::serving) continue;
      (*names)[i] = std::to_string(i);
      seen.has_other_zone |= members[i].zone != seen.self.zone;
    }
    for (const std::size_t owner : ring)
      seen.ring_checksum = lifering::crc32_append(static_cast<std::uint32_t>(seen.ring_checksum),
                                                  std::to_string(owner) + ',');
    seen.owner_of = [=](std::uint32_t segment) {
      return ring[segment] < names->size() ? std::string_view((*names)[ring[segment]]) : "";
    };
    seen.successors_of = [=](std::uint32_t segment, std::size_t count) {
      std::vector<std::string_view> list;
      for (std::size_t step = 0; step < names->size() && list.size() < count; ++step) {
        if (const std::string& name = (*names)[(ring[segment] + step) % names->size()];
            !name.empty())
          list.emplace_back(name);
      }
      return list;
    };
    members[to].machine.observe(std::move(seen));
  }

  void show_all(const owners& ring) {
    for (std::size_t i = 0; i < members.size(); ++i)
      show(i, ring);
  }

  void crash(std::size_t index) { members[index].is_gone = members[index].is_stopped = true; }

  /// Lets 10 ms pass, in which each frame travels once. The members' queries stay in `pending`.
  void tick() {
    now += 10ms;
    for (member& each : members) {
      each.steps = 0;
      each.store.wall_time = static_cast<std::uint64_t>(now.count()) * 1000;
      if (!each.is_stopped) each.machine.set_time(now, each.store.wall_time);
    }
    for (socket& each : sockets)
      pass_frames(each);
    for (std::size_t i = 0; i < members.size(); ++i) {
      if (!members[i].is_stopped) advance(i);
    }
  }

  /// Waits for such a query, and removes it from `pending`. The others pass.
  query intercept(
      std::size_t from, topic kind,
      const std::function<bool(const query&)>& is_wanted = [](auto&) { return true; }) {
    for (int ticks = 0; ticks < 1000; ++ticks, tick()) {
      for (; !pending.empty(); pending.pop_front()) {
        query next = pending.front();
        if (next.from == from && next.call.kind == kind && is_wanted(next))
          return pending.pop_front(), next;
        complete(std::move(next));
      }
    }
    throw std::logic_error("the query was not sent");
  }

  void deliver(query& sent, std::size_t to) {
    ++deliveries;
    const auto bytes = stand_in ? stand_in(sent, to) : std::nullopt;
    sent.result.responses[std::to_string(to)] =
        bytes ? *bytes
              : members[to]
                    .machine.respond(sent.call.kind, std::to_string(sent.from), sent.call.payload)
                    .value();
  }

  /// Delivers the query to its remaining recipients, and its result to its sender.
  void complete(query sent) {
    for (const std::string& name : sent.call.to) {
      const std::size_t to = std::stoul(name);
      if (sent.result.responses.contains(name)) continue;
      is_lost(sent.from, to) || (members[to].is_stopped && !stand_in)
          ? sent.result.unresponsive.push_back(name)
          : deliver(sent, to);
    }
    members[sent.from].machine.on_result(sent.call.id, sent.result);
  }

  void run_for(milliseconds time) {
    for (const milliseconds end = now + time; now < end;) {
      tick();
      for (query& each : std::exchange(pending, {}))
        complete(std::move(each));
    }
  }

  /// Returns where the outcome of its commit will be.
  const std::optional<lifering::result<>>& write(std::size_t on, std::size_t key,
                                                 std::optional<std::string> value) {
    memory_store& store = members[on].store;
    ensure(is_open(on, store.segment_of(key)), "the segment is closed");
    store.lock(key);
    store.write(key, std::move(value));
    auto& outcome = outcomes.emplace_back();
    detail::commit waiting{.deadline = now + 5s, .done = [&outcome](lifering::result<> ended) {
                             outcome = std::move(ended);
                           }};
    store.unlock(key, members[on].has_backups ? &waiting : nullptr);
    return outcome;
  }

  bool is_open(std::size_t on, std::size_t segment) {
    return members[on].store.gates[segment].is_open;
  }
  milliseconds lost_at(std::size_t on, std::size_t segment) {
    return members[on].store.gates[segment].lost_at;
  }

  std::deque<member> members;
  std::list<query> pending;
  std::list<socket> sockets;
  std::deque<std::optional<lifering::result<>>> outcomes;
  std::function<bool(std::size_t from, std::size_t to)> is_lost = [](auto...) { return false; };
  std::function<bool(std::size_t from, std::size_t to)> holds_frames = [](auto...) {
    return false;
  };
  /// Responds in place of a member, unless it returns nothing.
  std::function<std::optional<std::string>(const query&, std::size_t to)> stand_in;
  std::size_t bytes_per_tick = std::size_t{1} << 30;  ///< In each direction of a connection.
  milliseconds now{};
  std::size_t deliveries = 0;
  std::size_t bytes_sent = 0;

 private:
  void pass_frames(socket& from) {
    socket& to = *from.peer;
    if (members[to.at].is_stopped || is_lost(from.at, to.at) || holds_frames(from.at, to.at))
      return;
    detail::machine& machine = members[to.at].machine;
    for (from.credit += bytes_per_tick; !from.sent.empty(); from.sent.pop_front()) {
      const auto& frame = from.sent.front();
      if (frame && frame->size() > from.credit) return;
      if (frame) from.credit -= frame->size();
      if (to.id == 0) to.id = machine.on_accepted();
      frame ? machine.on_frame(to.id, *frame) : machine.on_closed(to.id);
    }
    from.credit = 0;
  }

  void advance(std::size_t index) {
    using verb = detail::link_action::verb;
    detail::machine& machine = members[index].machine;
    machine.advance();
    for (detail::call& each : machine.take_calls())
      pending.push_back({index, std::move(each)});
    for (const auto& each : machine.take_completions())
      each();
    for (detail::link_action& each : machine.take_actions()) {
      if (each.what == verb::dial) {
        socket& dialer = sockets.emplace_back(index, each.link);
        dialer.peer = &sockets.emplace_back(std::stoul(each.bytes), 0, &dialer);
        continue;
      }
      bytes_sent += each.bytes.size();
      socket& from = *std::ranges::find(sockets, each.link, &socket::id);
      from.sent.push_back(each.what == verb::send ? std::optional(std::move(each.bytes))
                                                  : std::nullopt);
    }
  }
};

}  // namespace lifering_test::handoff::by_hand
