#include "test_cluster.hpp"

#include <algorithm>
#include <lifering/error.hpp>

#include "base/check.hpp"

namespace lifering::swim::test {
namespace {

constexpr base::duration latency = 500us;
constexpr std::size_t nobody = ~std::size_t{0};

}  // namespace

test_cluster::test_cluster(std::size_t size, config settings, std::uint64_t seed)
    : settings_(std::move(settings)), random_(seed) {
  for (std::size_t i = 0; i < size; ++i)
    add(std::string("m").append(std::to_string(i + 1)));
}

std::size_t test_cluster::add(const std::string& name, const std::string& address) {
  const std::size_t index = members_.size();
  members_.push_back(std::make_unique<test_member>());
  test_member& added = *members_.back();
  added.name = name;
  added.address = address.empty()
                      ? endpoint::v4({10, 0, static_cast<std::uint8_t>((index + 1) >> 8),
                                      static_cast<std::uint8_t>(index + 1)},
                                     7946)
                      : *endpoint::parse(address);
  record_fields self;
  self.name = name;
  self.address = added.address;
  self.phase = initial_phase;
  self.weight = initial_weight;
  added.machine = std::make_unique<protocol>(settings_, self, base::rng(random_.next()), now_);
  return index;
}

void test_cluster::after(base::duration delay, std::function<void()> action) {
  scheduled_.emplace(now_ + delay, std::move(action));
}

void test_cluster::run_for(base::duration time) {
  const base::time_point end = now_ + time;
  for (;;) {
    base::time_point next = scheduled_.empty() ? base::never : scheduled_.begin()->first;
    std::size_t member_index = nobody;
    for (std::size_t i = 0; i < size(); ++i) {
      if (!at(i).running || at(i).frozen) continue;
      base::time_point due = machine(i).next_deadline();
      if (due != base::never) due = base::round_up(due, timer_resolution);
      if (due < next) {
        next = due;
        member_index = i;
      }
    }
    if (next > end) break;
    now_ = std::max(now_, next);
    if (member_index != nobody) {
      call(member_index,
           [this](protocol& state_machine, effects& out) { state_machine.advance(now_, out); });
    } else {
      const auto action = std::move(scheduled_.begin()->second);
      scheduled_.erase(scheduled_.begin());
      action();
    }
  }
  now_ = end;
}

bool test_cluster::run_until(const std::function<bool()>& condition, base::duration limit) {
  const base::time_point end = now_ + limit;
  while (now_ < end) {
    if (condition()) return true;
    run_for(5ms);
  }
  return condition();
}

void test_cluster::call(std::size_t member_index,
                        const std::function<void(protocol&, effects&)>& action) {
  effects out;
  action(machine(member_index), out);
  if (on_effects) on_effects(member_index, out);
  execute_effects(member_index, out);
}

void test_cluster::execute_effects(std::size_t member_index, effects& out) {
  for (const effect& output : out.list()) {
    if (const auto* datagram = std::get_if<send_datagram>(&output)) {
      send(member_index, datagram->to, out.packet_at(datagram->packet));
    } else if (const auto* opening = std::get_if<open_stream>(&output)) {
      connect(member_index, *opening);
    } else if (const auto* frame = std::get_if<send_frame>(&output)) {
      push_frame(member_index, frame->stream, out.packet_at(frame->packet));
    } else if (const auto* closing = std::get_if<close_stream>(&output)) {
      close(member_index, closing->stream);
    } else if (const auto* lookup = std::get_if<resolve_seed>(&output)) {
      seed_resolved resolved;
      resolved.seed = lookup->seed;
      if (resolver)
        resolved = resolver(lookup->seed);
      else if (const auto parsed = endpoint::parse(lookup->seed))
        resolved.addresses.push_back(*parsed);
      deliver_after(latency, member_index, resolved);
    } else if (const auto* change = std::get_if<member_changed>(&output)) {
      at(member_index)
          .events.push_back(
              {now_, change->kind, std::string(change->record->name()), change->record->epoch});
    } else if (std::holds_alternative<bootstrapped>(output)) {
      at(member_index).bootstrapped_at = now_;
    } else if (const auto* done = std::get_if<completed>(&output)) {
      at(member_index).completions.push_back(*done);
    } else if (const auto* message = std::get_if<user_received>(&output)) {
      at(member_index).messages.push_back(*message);
    }
  }
}

void test_cluster::deliver(std::size_t to, std::function<void()> action) {
  test_member& target = at(to);
  if (!target.running) return;
  if (target.frozen)
    target.buffered_inputs.push_back(std::move(action));
  else
    action();
}

void test_cluster::deliver_after(base::duration delay, std::size_t to, any_input input) {
  after(delay, [this, to, input] { deliver(to, [this, to, input] { command(to, input); }); });
}

void test_cluster::deliver_after(base::duration delay, std::size_t to, const endpoint& from,
                                 packet content, bool is_verified) {
  after(delay,
        [this, to, from, is_verified, shared = std::make_shared<packet>(std::move(content))] {
          deliver(to, [=, this] { command(to, packet_received{from, *shared, is_verified}); });
        });
}

void test_cluster::send(std::size_t from, const endpoint& to, const packet& content) {
  const std::size_t target = by_address(to);
  if (target == nobody && on_external_datagram) on_external_datagram(from, to, content);
  if (target == nobody || is_cut(from, target)) return;
  if ((filter && !filter(from, target, content)) || (mismatch && mismatch(from, target))) return;
  LIFERING_CHECK(size_bound(content) <= settings_.datagram_budget);
  after(latency, [this, from, target, content] {
    if (!at(target).running) {
      if (!at(target).host_up || is_cut(target, from)) return;
      return deliver_after(latency, from, port_closed{at(target).address});
    }
    const endpoint source = at(from).address;
    deliver(target, [this, target, source, content] {
      call(target, [&](protocol& state_machine, effects& out) {
        state_machine.handle(now_, packet_received{source, content}, out);
      });
    });
  });
}

void test_cluster::inject(std::size_t to, const endpoint& from, const packet& content) {
  call(to, [&](protocol& state_machine, effects& out) {
    state_machine.handle(now_, packet_received{from, content}, out);
  });
}

void test_cluster::connect(std::size_t from, const open_stream& request) {
  const std::size_t target = by_address(request.to);
  const bool reachable = target != nobody && !is_cut(from, target) && !is_cut(target, from);
  if (!reachable || (!at(target).running && !at(target).host_up)) {
    return deliver_after(request.deadline, from, stream_ended{request.stream, errc::timed_out});
  }
  std::error_code error = mismatch ? mismatch(from, target) : std::error_code();
  if (!at(target).running || (rejects_stream && rejects_stream(from, target)))
    error = errc::unreachable;
  if (error) return deliver_after(2 * latency, from, stream_ended{request.stream, error});
  const stream_id server{accepted_stream_bit | ++accepted_};
  pipes_.push_back(std::make_unique<pipe>(pipe{from, request.stream, target, server}));
  deliver_after(2 * latency, from, stream_opened{request.stream});
  after(latency, [this, target, server, from] {
    const endpoint source = at(from).address;
    deliver(target, [this, target, server, source] {
      call(target, [&](protocol& state_machine, effects& out) {
        state_machine.handle(now_, stream_accepted{server, source}, out);
      });
    });
  });
}

test_cluster::pipe* test_cluster::find_pipe(std::size_t member_index, stream_id stream) {
  for (auto& connection : pipes_) {
    if ((connection->client == member_index && connection->client_id == stream) ||
        (connection->server == member_index && connection->server_id == stream)) {
      return connection.get();
    }
  }
  return nullptr;
}

void test_cluster::push_frame(std::size_t from, stream_id stream, packet content) {
  const pipe* connection = find_pipe(from, stream);
  if (!connection) return;
  const bool is_client = connection->client == from && connection->client_id == stream;
  const std::size_t target = is_client ? connection->server : connection->client;
  const stream_id peer_stream = is_client ? connection->server_id : connection->client_id;
  if (target == nobody || is_cut(from, target)) return;
  if (edit_frame) edit_frame(target, content);
  after(2 * latency, [this, target, peer_stream, content] {
    deliver(target, [this, target, peer_stream, content] {
      call(target, [&](protocol& state_machine, effects& out) {
        state_machine.handle(now_, stream_received{peer_stream, content}, out);
      });
    });
  });
}

void test_cluster::close(std::size_t from, stream_id stream) {
  const pipe* connection = find_pipe(from, stream);
  if (!connection) return;
  const bool is_client = connection->client == from && connection->client_id == stream;
  const std::size_t target = is_client ? connection->server : connection->client;
  const stream_id peer_stream = is_client ? connection->server_id : connection->client_id;
  if (target == nobody) return;
  after(3 * latency, [this, target, peer_stream] {
    deliver(target, [this, target, peer_stream] {
      call(target, [&](protocol& state_machine, effects& out) {
        state_machine.handle(now_, stream_ended{peer_stream, {}}, out);
      });
    });
  });
}

std::size_t test_cluster::by_address(const endpoint& address) const {
  if (member_at) {
    if (const std::size_t found = member_at(address); found < members_.size()) return found;
  }
  // If several members have had this address, the newest one receives.
  for (std::size_t i = size(); i-- > 0;) {
    if (members_[i]->address == address) return i;
  }
  return nobody;
}

bool test_cluster::is_cut(std::size_t from, std::size_t to) const {
  return cuts_.count({from, to}) != 0;
}

void test_cluster::form() {
  for (std::size_t i = 1; i < size(); ++i)
    join(i, 0);
  const bool formed = run_until([this] { return all_see(size()) && same_view(); }, 30s);
  LIFERING_CHECK(formed);
  run_for(3s);  // let the gossip queues drain
}

void test_cluster::join(std::size_t member_index, std::size_t seed) {
  const join_command request{command_id{++commands_}, {at(seed).address.to_string()}, 10s};
  call(member_index,
       [&](protocol& state_machine, effects& out) { state_machine.handle(now_, request, out); });
}

void test_cluster::leave(std::size_t member_index) {
  const leave_command request{command_id{++commands_}, 5s};
  call(member_index,
       [&](protocol& state_machine, effects& out) { state_machine.handle(now_, request, out); });
}

void test_cluster::crash(std::size_t member_index) {
  at(member_index).running = false;
  for (auto& connection : pipes_) {
    if (connection->client == member_index) close(member_index, connection->client_id);
    if (connection->server == member_index) close(member_index, connection->server_id);
  }
}

void test_cluster::power_off(std::size_t member_index) {
  at(member_index).running = false;
  at(member_index).host_up = false;
}

void test_cluster::freeze(std::size_t member_index) {
  at(member_index).frozen = true;
}

void test_cluster::thaw(std::size_t member_index) {
  at(member_index).frozen = false;
  auto waiting = std::move(at(member_index).buffered_inputs);
  at(member_index).buffered_inputs.clear();
  for (auto& action : waiting)
    action();
}

void test_cluster::restart(std::size_t member_index, const std::string& address,
                           const std::string& advertised) {
  test_member& process = at(member_index);
  for (auto& connection : pipes_) {  // the new process numbers its streams from the start
    if (connection->client == member_index) connection->client = nobody;
    if (connection->server == member_index) connection->server = nobody;
  }
  record_fields self;
  self.name = process.name;
  self.phase = initial_phase;
  self.weight = initial_weight;
  if (!address.empty()) process.address = *endpoint::parse(address);
  self.address = advertised.empty() ? process.address : *endpoint::parse(advertised);
  process.machine = std::make_unique<protocol>(settings_, self, base::rng(random_.next()), now_);
  process.running = process.host_up = true;
  process.frozen = false;
  process.buffered_inputs.clear();
  process.events.clear();
  process.bootstrapped_at = base::never;
}

void test_cluster::cut(std::size_t from, std::size_t to) {
  cuts_.insert({from, to});
}

void test_cluster::isolate(std::size_t member_index) {
  for (std::size_t i = 0; i < size(); ++i) {
    if (i == member_index) continue;
    cut(i, member_index);
    cut(member_index, i);
  }
}

void test_cluster::heal() {
  cuts_.clear();
}

std::size_t test_cluster::count(std::size_t member_index, event_kind kind,
                                const std::string& about) const {
  const auto& events = members_[member_index]->events;
  return static_cast<std::size_t>(
      std::count_if(events.begin(), events.end(), [&](const observed_event& output) {
        return output.kind == kind && (about.empty() || output.name == about);
      }));
}

base::time_point test_cluster::last(std::size_t member_index, event_kind kind) const {
  const auto& events = members_[member_index]->events;
  const auto found =
      std::find_if(events.rbegin(), events.rend(),
                   [kind](const observed_event& output) { return output.kind == kind; });
  LIFERING_CHECK(found != events.rend());
  return found->at;
}

member_state test_cluster::state(std::size_t member_index, const std::string& about) const {
  view_entry entry;
  return members_[member_index]->machine->find_member(about, entry) ? entry.state
                                                                    : member_state::left;
}

bool test_cluster::everywhere(const std::string& about, member_state wanted) const {
  for (std::size_t i = 0; i < size(); ++i) {
    if (!members_[i]->running || members_[i]->name == about) continue;
    view_entry entry;
    if (!members_[i]->machine->find_member(about, entry) || entry.state != wanted) return false;
  }
  return true;
}

bool test_cluster::all_see(std::size_t present) const {
  return std::all_of(members_.begin(), members_.end(), [present](const auto& process) {
    return !process->running || process->machine->present_members() == present;
  });
}

bool test_cluster::same_view() const {
  const test_member* first = nullptr;
  for (const auto& process : members_) {
    if (!process->running) continue;
    if (!first)
      first = process.get();
    else if (process->machine->view_digest() != first->machine->view_digest())
      return false;
  }
  return true;
}

}  // namespace lifering::swim::test
