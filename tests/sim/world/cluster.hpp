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
#include "sim/world/node.hpp"
#include "sim/world/observer.hpp"
#include "sim/world/record_pool.hpp"
#include "sim/world/streams.hpp"
#include "sim/world/world.hpp"
#include "wire/codec.hpp"

namespace lifering::sim {

struct cluster_options {
  node_id nodes = 1;
  std::uint64_t seed = 1;
  sim::profile profile{};
  node_set seeds{1};  ///< The members that every member joins through.
  std::function<void(node_id, swim::config&)> adjust{};  ///< Changes one member's settings.
};

class cluster final : private stream_user {
 public:
  explicit cluster(const cluster_options& options);
  ~cluster() override;

  // The parts.

  sim::world world{};
  violations broken{world};  ///< Invariants found broken.
  sim::faults faults;
  sim::hosts hosts;
  sim::network network;
  sim::streams streams;
  sim::trace trace{world};
  record_pool pool;

  node_id size() const noexcept { return options_.nodes; }
  const cluster_options& options() const noexcept { return options_; }
  node& at(node_id which) { return *nodes_[which]; }
  const node& at(node_id which) const { return *nodes_[which]; }
  bool running(node_id which) const { return nodes_[which]->running(); }

  /// Adds an observer, which must outlive the run.
  void watch(observer& watcher) { observers_.push_back(&watcher); }

  // What scenarios do.

  /// Every member starts with a full view; nobody joins.
  void start_formed();
  /// Starts a process, which joins the seeds. A restart is a new instance of the same name.
  void start(node_id which, bool moved = false);
  /// Kills the process. `refusing`: its host refuses packets; `silent`: the host is gone too.
  void stop(node_id which, presence left_behind);
  void leave(node_id which);
  void pause(node_id which, duration time);
  /// Paused again and again, as on a machine that has too much to do.
  void jerk(node_id which, duration awake, duration asleep, duration time);
  /// Puts the member under a CPU limit that busy threads of its container exhaust: for that `time`,
  /// it runs for at most `quota` at the start of each `period`.
  void throttle(node_id which, duration quota, duration period, duration time);
  bool is_throttled(node_id which) const;
  void block(node_id which, duration time);
  void update(node_id which, swim::update_command change);
  /// Changes the host's address. The member notices at its next address check, or never.
  void readdress(node_id which, bool noticed);
  void broadcast(node_id which, const std::string& payload);
  void forget(node_id which, node_id subject);

  /// The record that this member starts with next; for zones, weights and the like.
  swim::record_fields& initial(node_id which) { return initial_[which]; }

  // For node.

  swim::effects& effects() noexcept { return effects_; }
  void send(node_id from, const endpoint& to, const swim::packet& what, swim::recipient recipient);
  void send_frame(node_id from, swim::stream_id stream, const swim::packet& what);
  void open_stream(node_id from, const swim::open_stream& what);
  void close_stream(node_id from, swim::stream_id stream);
  void resolve(node_id from, const std::string& seed);
  void event(node_id at, const swim::member_changed& what);
  void completed(node_id at, const swim::completed& what);
  void user_message(node_id at, const swim::user_received& what);
  void stepped(node_id at, const swim::packet* heard);
  template <class Effect>
  void notify(void (observer::*on)(node_id, const Effect&), node_id at, const Effect& what) {
    for (observer* who : observers_)
      (who->*on)(at, what);
  }

  std::size_t largest_datagram() const noexcept { return largest_datagram_; }

  static constexpr duration join_deadline = std::chrono::seconds{10};
  static constexpr duration address_looked_at = std::chrono::milliseconds{500};
  static constexpr duration leave_deadline = std::chrono::seconds{10};

 private:
  void receive(node_id to, const endpoint& from, std::span<const std::uint8_t> bytes);
  void on_opened(node_id node, swim::stream_id stream) override;
  void on_accepted(node_id node, swim::stream_id stream, const endpoint& from) override;
  void on_frame(node_id node, swim::stream_id stream, std::span<const std::uint8_t> bytes) override;
  void on_ended(node_id node, swim::stream_id stream, std::error_code error) override;

  swim::config settings_of(node_id which);
  swim::record_fields record_of(node_id which) const;
  base::rng random_of(node_id which) const;
  void boot(node_id which, bool moved, std::uint64_t epoch);
  std::span<const std::uint8_t> encode(node_id from, const swim::packet& what, std::size_t limit);
  bool decode(node_id at, std::span<const std::uint8_t> bytes, swim::packet& into);
  void run_period(node_id which, std::uint32_t instance, duration quota, duration period);
  duration draw_up_to(duration limit);
  void wake_up(node_id which);

  cluster_options options_;
  base::rng random_;
  wire::codec codec_;
  std::map<node_id, time_point> throttled_until_;
  std::vector<std::unique_ptr<node>> nodes_;  // By node_id; slot 0 is empty.
  std::vector<swim::record_fields> initial_;
  std::vector<observer*> observers_;
  swim::effects effects_;
  std::size_t reply_budget_ = 0;  ///< Bytes that the source of `received_` may get if unverified.
  swim::packet received_;
  std::vector<std::uint8_t> encoded_;
  std::size_t largest_datagram_ = 0;
};

}  // namespace lifering::sim
