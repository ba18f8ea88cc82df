#include "sim/world/cluster.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <lifering/ring/hash.hpp>
#include <utility>

#include "base/check.hpp"
#include "ring/hashing/mix64.hpp"
#include "wire/limits.hpp"

namespace lifering::sim {
namespace {

constexpr std::string_view cluster_id = "simulated";

/// How many datagrams a process reads before it checks its timers again.
constexpr std::size_t datagrams_per_iteration = 64;

/// Kinds of entries in the trace.
enum : std::uint64_t { heard_datagram = 1, heard_frame, said, happened, began, ended, done };

/// Selects one of the independent random generators that are derived from the seed.
enum : std::uint64_t { for_network = 1, for_cluster, for_machines };

base::rng derived(std::uint64_t seed, std::uint64_t purpose, std::uint64_t a = 0,
                  std::uint64_t b = 0) {
  return base::rng(ring_detail::hash64(seed).add(purpose).add(a).add(b).value());
}

}  // namespace

cluster::cluster(const cluster_options& options)
    : faults(options.member_count),
      hosts(world, faults, options.member_count, options.profile.network.receive_buffer),
      network(world, faults, hosts, options.profile.network, derived(options.seed, for_network)),
      streams(world, hosts, network, *this, options.profile.machine.timing.stream_timeout),
      pool([this](const swim::record& first, const swim::record&) {
        broken.add(id_of_name(first.name()), "two different records of incarnation " +
                                                 std::to_string(first.incarnation) +
                                                 " of one instance");
      }),
      options_(options),
      random_(derived(options.seed, for_cluster)),
      codec_{std::string(cluster_id)},
      members_(options.member_count + std::size_t{1}),
      initial_(options.member_count + std::size_t{1}) {
  LIFERING_CHECK(options.member_count > 0 && options.member_count <= member_id_max);
  for (member_id which = 1; which <= options.member_count; ++which)
    members_[which] = std::make_unique<simulated_member>(*this, which);
  network.connect([this](member_id to, const endpoint& from,
                         std::span<const std::uint8_t> bytes) { receive(to, from, bytes); },
                  [this](member_id sender, const endpoint& refused) {
                    members_[sender]->handle(swim::peer_refused{refused});
                  });
}

cluster::~cluster() = default;

void cluster::start_formed() {
  // Everyone's epoch is given, as views are exchanged before anybody could choose one.
  std::vector<swim::record_ptr> view;
  view.reserve(options_.member_count);
  for (member_id which = 1; which <= options_.member_count; ++which) {
    boot(which, false, swim::make_epoch(1, which));
    view.push_back(pool.intern(members_[which]->machine().self()).value);
  }
  for (member_id which = 1; which <= options_.member_count; ++which) {
    members_[which]->machine().adopt_view(world.now(), view);
    for (observer* watcher : observers_)
      watcher->on_started(which);
    members_[which]->schedule_wake();
  }
}

void cluster::start(member_id which, bool moved) {
  boot(which, moved, 0);
  for (observer* watcher : observers_)
    watcher->on_started(which);
  simulated_member& member = *members_[which];
  std::vector<std::string> seeds;
  for (const member_id seed : options_.seeds.members(options_.member_count))
    seeds.push_back(name_of(seed));
  const auto id = member.next_command();
  member.handle(swim::join_command{id, std::move(seeds), join_deadline});
}

void cluster::boot(member_id which, bool moved, std::uint64_t epoch) {
  hosts.start(which, moved);
  swim::record_fields self = record_of(which);
  self.epoch = epoch;
  members_[which]->start(settings_of(which), std::move(self), random_of(which));
  trace.note(which, began, hosts.process_number(which));
  if (trace.prints()) trace.line(which, "starts at " + hosts.address(which).to_string());
}

swim::config cluster::settings_of(member_id which) {
  swim::config settings = options_.profile.machine;
  settings.datagram_budget = settings.limits.datagram - codec_.overhead();
  settings.intern = [this](swim::record_ptr given) { return pool.intern(given).value; };
  if (options_.adjust) options_.adjust(which, settings);
  return settings;
}

swim::record_fields cluster::record_of(member_id which) const {
  swim::record_fields self = initial_[which];
  self.name = name_of(which);
  self.address = hosts.address(which);
  self.incarnation = 1;
  return self;
}

base::rng cluster::random_of(member_id which) const {
  return derived(options_.seed, for_machines, which, hosts.process_number(which));
}

void cluster::stop(member_id which, presence left_behind) {
  if (!running(which)) return;
  for (observer* watcher : observers_)
    watcher->on_stopping(which);
  members_[which]->stop();
  hosts.stop(which, left_behind);
  streams.process_ended(which, left_behind);
  trace.note(which, ended, static_cast<std::uint64_t>(left_behind));
  if (trace.prints()) trace.line(which, left_behind == presence::silent ? "vanishes" : "ends");
  for (observer* watcher : observers_)
    watcher->on_stopped(which);
}

void cluster::leave(member_id which) {
  if (!running(which)) return;
  hosts.deliver(which, 0, [this, which] {
    simulated_member& member = *members_[which];
    const auto id = member.next_command();
    member.stop_after(id);
    member.handle(swim::leave_command{id, leave_deadline});
  });
}

void cluster::pause(member_id which, duration time) {
  if (!running(which)) return;
  hosts.pause(which);
  if (trace.prints()) trace.line(which, "paused");
  world.after(time, [this, which, process_number = hosts.process_number(which)] {
    if (process_number != hosts.process_number(which)) return;
    hosts.resume(which, process_number);
    if (trace.prints()) trace.line(which, "resumed");
    if (!hosts.paused(which)) wake_up(which);
  });
}

void cluster::wake_up(member_id which) {
  // A process that is continued finds its timers due and its sockets full, in either order. It
  // reads as many datagrams in one loop iteration as the I/O driver does, and checks its timers
  // between the iterations.
  if (random_.chance(1, 2)) members_[which]->wake();
  while (!hosts.is_stalled(which) && !hosts.drained(which)) {
    hosts.drain(which, datagrams_per_iteration);
    members_[which]->wake();
  }
  members_[which]->wake();
  members_[which]->schedule_wake();
}

void cluster::jerk(member_id which, duration awake, duration asleep, duration time) {
  if (!running(which) || time <= duration::zero()) return;
  pause(which, std::min(asleep, time));
  world.after(awake + asleep, [=, this, process_number = hosts.process_number(which)] {
    if (process_number == hosts.process_number(which))
      jerk(which, awake, asleep, time - awake - asleep);
  });
}

void cluster::throttle(member_id which, duration quota, duration period, duration time) {
  throttled_until_[which] = world.now() + time;
  // The periods of different containers begin at different moments.
  world.after(draw_up_to(period), [=, this, process_number = hosts.process_number(which)] {
    run_period(which, process_number, quota, period);
  });
}

void cluster::run_period(member_id which, std::uint32_t process_number, duration quota,
                         duration period) {
  if (!running(which) || process_number != hosts.process_number(which) || !is_throttled(which))
    return;
  // The busy threads take an unknown part of the quota, and now and then all of it. Pauses nest, so
  // one that outlasts the period makes the member miss the next period too.
  const duration awake = draw_up_to(quota);
  const duration asleep = period * (random_.chance(1, 8) ? 2 : 1) - awake;
  world.after(awake, [=, this] { pause(which, asleep); });
  world.after(period, [=, this] { run_period(which, process_number, quota, period); });
}

bool cluster::is_throttled(member_id which) const {
  const auto found = throttled_until_.find(which);
  return found != throttled_until_.end() && world.now() < found->second;
}

duration cluster::draw_up_to(duration limit) {
  return duration{
      1 + static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(limit.count())))};
}

void cluster::block(member_id which, duration time) {
  if (!running(which)) return;
  hosts.block(which);
  if (trace.prints()) trace.line(which, "blocked");
  world.after(time, [this, which, process_number = hosts.process_number(which)] {
    if (process_number != hosts.process_number(which)) return;
    hosts.unblock(which, process_number);
    if (trace.prints()) trace.line(which, "unblocked");
    hosts.drain(which);
  });
}

void cluster::update(member_id which, swim::update_command change) {
  if (!running(which)) return;
  hosts.deliver(which, 0, [this, which, change = std::move(change)]() mutable {
    change.id = members_[which]->next_command();
    members_[which]->handle(change);
  });
}

void cluster::readdress(member_id which, bool noticed) {
  if (!running(which)) return;
  hosts.readdress(which);
  if (trace.prints()) trace.line(which, "has " + hosts.address(which).to_string() + " now");
  if (!noticed) return faults.is_stalled(world.now(), which, true);
  world.after(address_check_interval, [this, which, process_number = hosts.process_number(which)] {
    if (!running(which) || process_number != hosts.process_number(which)) return;
    swim::update_command change{};
    change.address = hosts.address(which);
    update(which, std::move(change));
  });
}

void cluster::broadcast(member_id which, const std::string& payload) {
  if (!running(which)) return;
  hosts.deliver(which, 0, [this, which, payload] {
    swim::send_command command;
    command.id = members_[which]->next_command();
    command.payload = payload;
    members_[which]->handle(command);
  });
}

void cluster::forget(member_id which, member_id subject) {
  if (!running(which)) return;
  hosts.deliver(which, 0, [this, which, subject] {
    const auto id = members_[which]->next_command();
    members_[which]->handle(swim::forget_command{id, name_of(subject)});
  });
}

std::span<const std::uint8_t> cluster::encode(member_id from, const swim::packet& what,
                                              std::size_t limit) {
  encoded_.clear();
  codec_.encode(what, encoded_);
  if (encoded_.size() > size_bound(what) + codec_.overhead()) {
    broken.add(from, "an encoding exceeds its size bound");
  }
  if (encoded_.size() > limit) {
    broken.add(from, "a packet of " + std::to_string(encoded_.size()) + " bytes exceeds " +
                         std::to_string(limit));
  }
  return encoded_;
}

void cluster::send(member_id from, const endpoint& to, const swim::packet& what,
                   swim::recipient recipient) {
  auto bytes = encode(from, what, options_.profile.machine.limits.datagram);
  if (recipient == swim::recipient::unknown_sender_reply) {
    encoded_.clear();
    if (!codec_.encode_trimmed(what, reply_budget_, encoded_)) return;
    bytes = encoded_;
    reply_budget_ -= bytes.size();
  }
  largest_datagram_ = std::max(largest_datagram_, bytes.size());
  for (observer* watcher : observers_)
    watcher->on_sent(from, what, bytes.size(), false);
  if (!hosts.blocked(from)) return network.send(from, to, bytes);
  hosts.emit(from, [this, from, to, kept = encoded_] { network.send(from, to, kept); });
}

void cluster::send_frame(member_id from, swim::stream_id stream, const swim::packet& what) {
  // A user message of the greatest size is a frame of its own; all else keeps to the budget.
  const bool is_message = std::holds_alternative<swim::user_message>(what.body);
  const std::size_t limit = is_message ? wire::packet_max : options_.profile.machine.frame_budget;
  const auto bytes = encode(from, what, limit);
  for (observer* watcher : observers_)
    watcher->on_sent(from, what, bytes.size(), true);
  hosts.emit(from,
             [this, from, stream, kept = std::vector<std::uint8_t>(bytes.begin(), bytes.end())] {
               streams.send(from, stream, kept);
             });
}

void cluster::open_stream(member_id from, const swim::open_stream& what) {
  hosts.emit(from, [this, from, what] { streams.open(from, what.stream, what.to, what.deadline); });
}

void cluster::close_stream(member_id from, swim::stream_id stream) {
  hosts.emit(from, [this, from, stream] { streams.close(from, stream); });
}

void cluster::resolve(member_id from, const std::string& seed) {
  const auto process_number = hosts.process_number(from);
  world.after(std::chrono::milliseconds{1}, [this, from, seed, process_number] {
    if (!hosts.running(from) || hosts.process_number(from) != process_number) return;
    swim::seed_resolved answer{seed, {}, {}};
    if (const member_id found = id_of_name(seed); found != 0 && found <= size()) {
      answer.addresses.push_back(hosts.address(found));
    } else {
      answer.error = make_error_code(errc::unreachable);
    }
    hosts.deliver(from, 0, [this, from, answer] { members_[from]->handle(answer); });
  });
}

bool cluster::decode(member_id at, std::span<const std::uint8_t> bytes, swim::packet& into) {
  const auto error = codec_.decode(bytes, into);
  if (error == wire::decode_error::none) return true;
  broken.add(at, "a packet can't be read back: decode_error " + std::to_string(int(error)));
  return false;
}

void cluster::receive(member_id to, const endpoint& from, std::span<const std::uint8_t> bytes) {
  trace.note(to, heard_datagram, bytes);
  reply_budget_ = bytes.size();
  if (decode(to, bytes, received_)) members_[to]->handle_packet(from, received_);
}

void cluster::on_opened(member_id member, swim::stream_id stream) {
  members_[member]->handle(swim::stream_opened{stream});
}

void cluster::on_accepted(member_id member, swim::stream_id stream, const endpoint& from) {
  members_[member]->handle(swim::stream_accepted{stream, from});
}

void cluster::on_frame(member_id member, swim::stream_id stream,
                       std::span<const std::uint8_t> bytes) {
  trace.note(member, heard_frame, bytes);
  if (decode(member, bytes, received_)) members_[member]->handle_frame(stream, received_);
}

void cluster::on_ended(member_id member, swim::stream_id stream, std::error_code error) {
  members_[member]->handle(swim::stream_ended{stream, error});
}

void cluster::event(member_id at, const swim::member_changed& what) {
  const auto about = what.subject ? id_of_name(what.subject->name()) : at;
  trace.note(at, happened, (std::uint64_t{about} << 8) | static_cast<std::uint64_t>(what.kind));
  if (trace.prints()) {
    trace.line(at, std::string(to_string(what.kind)) + " node-" + std::to_string(about) +
                       " epoch " + std::to_string(what.subject ? what.subject->epoch : 0) +
                       " incarnation " + std::to_string(what.incarnation));
  }
  for (observer* watcher : observers_)
    watcher->on_event(at, what);
}

void cluster::completed(member_id at, const swim::completed& what) {
  trace.note(at, done,
             static_cast<std::uint64_t>(what.command) * 1000 +
                 static_cast<std::uint64_t>(what.error.value()));
  if (trace.prints()) {
    trace.line(at, "command " + std::to_string(static_cast<std::uint64_t>(what.command)) + ": " +
                       (what.error ? what.error.message() : "done") + ", count " +
                       std::to_string(what.count) + (what.lookups.empty() ? "" : ", ") +
                       what.lookups + (what.detail.empty() ? "" : ", ") + what.detail);
  }
  for (observer* watcher : observers_)
    watcher->on_completed(at, what);
}

void cluster::user_message(member_id at, const swim::user_received& what) {
  trace.note(at, said, crc32(what.payload));
  if (trace.prints()) trace.line(at, "hears \"" + what.payload + "\" from " + what.from);
  for (observer* watcher : observers_)
    watcher->on_user_message(at, what);
}

void cluster::stepped(member_id at, const swim::packet* heard) {
  for (observer* watcher : observers_)
    watcher->on_step(at, heard);
}

}  // namespace lifering::sim
