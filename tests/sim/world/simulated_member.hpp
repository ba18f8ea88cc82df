// One simulated member: the real protocol and codec, with a minimal I/O driver that only carries
// out effects.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "sim/language/member_set.hpp"
#include "sim/world/world.hpp"
#include "swim/protocol.hpp"

namespace lifering::sim {

class cluster;

class simulated_member {
 public:
  simulated_member(cluster& around, member_id id) : cluster_(around), id_(id) {}

  member_id id() const noexcept { return id_; }
  bool running() const noexcept { return machine_.has_value(); }

  /// The state machine of the member's process, which must be running.
  swim::protocol& machine() noexcept { return *machine_; }
  const swim::protocol& machine() const noexcept { return *machine_; }

  void start(swim::config settings, swim::record_fields self, base::rng random);
  void stop() noexcept;

  /// Hands one input to the machine and carries out its effects.
  template <class Input>
  void handle(const Input& input) {
    machine_->handle(clock(), input, effects());
    apply_effects(nullptr);
  }
  void handle_packet(const endpoint& from, const swim::packet& content);
  void handle_frame(swim::stream_id stream, const swim::packet& content);

  /// Time has passed: advances the machine if something is due.
  void wake();

  /// Makes sure that a wake-up is due when the machine wants one.
  void schedule_wake();

  /// Commands are numbered by the member. `next_command()` is the number of the next one.
  swim::command_id next_command() noexcept { return swim::command_id{++commands_}; }

  /// The completion of this command ends the process.
  void stop_after(swim::command_id command) noexcept { last_command_ = command; }
  bool stopping() const noexcept { return last_command_.has_value(); }

 private:
  time_point clock() const noexcept;
  swim::effects& effects() const noexcept;
  void apply_effects(const swim::packet* heard);
  bool carry_out(const swim::effect& effect);

  cluster& cluster_;
  member_id id_;
  std::optional<swim::protocol> machine_;
  std::optional<swim::command_id> last_command_;
  std::uint64_t commands_ = 0;
  time_point wake_at_ = base::never;
  time_point last_wake_{};
  unsigned wakes_at_once_ = 0;
};

}  // namespace lifering::sim
