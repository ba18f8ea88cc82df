// A simulated cluster: the world, its network and hosts, and the members that live there.
#pragma once

#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "sim/checks/trace.hpp"
#include "sim/checks/violations.hpp"
#include "sim/language/profile.hpp"
#include "sim/world/faults.hpp"
#include "sim/world/hosts.hpp"
#include "sim/world/network.hpp"
#include "sim/world/observer.hpp"
#include "sim/world/record_pool.hpp"
#include "sim/world/simulated_member.hpp"
#include "sim/world/streams.hpp"
#include "sim/world/world.hpp"
#include "wire/codec.hpp"

namespace lifering::sim {

struct cluster_options {
  member_id member_count = 1;
  std::uint64_t seed = 1;
  sim::profile profile{};
  member_set seeds{1};  ///< The members that every member joins through.
  std::function<void(member_id, swim::config&)> adjust{};  ///< Changes one member's settings.
};

class cluster final : private stream_user {
 public:
  explicit cluster(const cluster_options& options);
  ~cluster() override;

  // The modules of the simulation.

  sim::world world{};
  violations broken{world};  ///< Invariants found broken.
  sim::faults faults;
  sim::hosts hosts;
  sim::network network;
  sim::streams streams;
  sim::trace trace{world};
  record_pool pool;

  member_id size() const noexcept { return options_.member_count; }
  const cluster_options& options() const noexcept { return options_; }
  simulated_member& at(member_id which) { return *members_[which]; }
  const simulated_member& at(member_id which) const { return *members_[which]; }
  bool running(member_id which) const { return members_[which]->running(); }

  /// Adds an observer, which must outlive the run.
  void watch(observer& watcher) { observers_.push_back(&watcher); }

  // What scenarios do.

  /// Every member starts with a full view; nobody joins.
  void start_formed();
  /// Starts a process, which joins the seeds. A restart is a new process with the same name.
  void start(member_id which, bool moved = false);
  /// Kills the process. `refusing`: its host refuses packets; `silent`: the host is gone too.
  void stop(member_id which, presence left_behind);
  void leave(member_id which);
  void pause(member_id which, duration time);
  /// Pauses the member again and again, as an overloaded machine would.
  void jerk(member_id which, duration awake, duration asleep, duration time);
  /// Puts the member under a CPU limit that busy threads of its container exhaust: for that `time`,
  /// it runs for at most `quota` at the start of each `period`.
  void throttle(member_id which, duration quota, duration period, duration time);
  bool is_throttled(member_id which) const;
  void block(member_id which, duration time);
  void update(member_id which, swim::update_command change);
  /// Changes the host's address. The member notices at its next address check, or never.
  void readdress(member_id which, bool noticed);
  void broadcast(member_id which, const std::string& payload);
  void forget(member_id which, member_id subject);

  /// The record that this member starts with next; for zones, weights and the like.
  swim::record_fields& initial(member_id which) { return initial_[which]; }

  // Called by simulated_member.

  swim::effects& effects() noexcept { return effects_; }
  void send(member_id from, const endpoint& to, const swim::packet& what,
            swim::recipient recipient);
  void send_frame(member_id from, swim::stream_id stream, const swim::packet& what);
  void open_stream(member_id from, const swim::open_stream& what);
  void close_stream(member_id from, swim::stream_id stream);
  void resolve(member_id from, const std::string& seed);
  void event(member_id at, const swim::member_changed& what);
  void completed(member_id at, const swim::completed& what);
  void user_message(member_id at, const swim::user_received& what);
  void stepped(member_id at, const swim::packet* heard);
  template <class Effect>
  void notify(void (observer::*on)(member_id, const Effect&), member_id at, const Effect& what) {
    for (observer* who : observers_)
      (who->*on)(at, what);
  }

  std::size_t largest_datagram() const noexcept { return largest_datagram_; }

  static constexpr duration join_deadline = std::chrono::seconds{10};
  static constexpr duration address_check_interval = std::chrono::milliseconds{500};
  static constexpr duration leave_deadline = std::chrono::seconds{10};

 private:
  void receive(member_id to, const endpoint& from, std::span<const std::uint8_t> bytes);
  void on_opened(member_id member, swim::stream_id stream) override;
  void on_accepted(member_id member, swim::stream_id stream, const endpoint& from) override;
  void on_frame(member_id member, swim::stream_id stream,
                std::span<const std::uint8_t> bytes) override;
  void on_ended(member_id member, swim::stream_id stream, std::error_code error) override;

  swim::config settings_of(member_id which);
  swim::record_fields record_of(member_id which) const;
  base::rng random_of(member_id which) const;
  void boot(member_id which, bool moved, std::uint64_t epoch);
  std::span<const std::uint8_t> encode(member_id from, const swim::packet& what, std::size_t limit);
  bool decode(member_id at, std::span<const std::uint8_t> bytes, swim::packet& into);
  void run_period(member_id which, std::uint32_t process_number, duration quota, duration period);
  duration draw_up_to(duration limit);
  void wake_up(member_id which);

  cluster_options options_;
  base::rng random_;
  wire::codec codec_;
  std::map<member_id, time_point> throttled_until_;
  std::vector<std::unique_ptr<simulated_member>> members_;  // By member_id; slot 0 is empty.
  std::vector<swim::record_fields> initial_;
  std::vector<observer*> observers_;
  swim::effects effects_;
  std::size_t reply_budget_ = 0;  ///< Bytes that the source of `received_` may get if unverified.
  swim::packet received_;
  std::vector<std::uint8_t> encoded_;
  std::size_t largest_datagram_ = 0;
};

}  // namespace lifering::sim
