#include "sim/world/simulated_member.hpp"

#include <algorithm>
#include <type_traits>
#include <utility>
#include <variant>

#include "sim/world/cluster.hpp"

namespace lifering::sim {
namespace {

/// A state machine that wants to be woken this often at one moment would spin for ever.
constexpr unsigned wakes_at_once_max = 1000;

template <class... Handlers>
struct overloaded : Handlers... {
  using Handlers::operator()...;
};
template <class... Handlers>
overloaded(Handlers...) -> overloaded<Handlers...>;

}  // namespace

void simulated_member::start(swim::config settings, swim::record_fields self, base::rng random) {
  LIFERING_CHECK(!machine_);
  machine_.emplace(std::move(settings), std::move(self), random, clock());
  last_command_.reset();
  wake_at_ = base::never;
}

void simulated_member::stop() noexcept {
  machine_.reset();
}

void simulated_member::handle_packet(const endpoint& from, const swim::packet& content) {
  machine_->handle(clock(), swim::packet_received{from, content}, effects());
  apply_effects(&content);
}

void simulated_member::handle_frame(swim::stream_id stream, const swim::packet& content) {
  machine_->handle(clock(), swim::stream_received{stream, content}, effects());
  apply_effects(&content);
}

void simulated_member::wake() {
  if (!machine_ || machine_->next_deadline() > clock()) return;
  wakes_at_once_ = last_wake_ == clock() ? wakes_at_once_ + 1 : 0;
  last_wake_ = clock();
  if (wakes_at_once_ > wakes_at_once_max) {
    cluster_.broken.add(id_, "the machine asks to be woken again and again at one moment");
    return stop();
  }
  machine_->advance(clock(), effects());
  apply_effects(nullptr);
}

void simulated_member::schedule_wake() {
  if (!machine_) return;
  const time_point wanted = std::max(machine_->next_deadline(), clock());
  if (wanted >= wake_at_) return;  // An earlier wake-up will look again.
  wake_at_ = wanted;
  cluster_.world.at(wanted, [this, process_number = cluster_.hosts.process_number(id_)] {
    if (!machine_ || process_number != cluster_.hosts.process_number(id_)) return;
    if (wake_at_ == clock()) wake_at_ = base::never;
    if (cluster_.hosts.paused(id_)) return;  // The end of the pause wakes it.
    wake();
    schedule_wake();
  });
}

time_point simulated_member::clock() const noexcept {
  return cluster_.world.now();
}

swim::effects& simulated_member::effects() const noexcept {
  return cluster_.effects();
}

void simulated_member::apply_effects(const swim::packet* heard) {
  // No effect re-enters a state machine, since the network delivers asynchronously.
  bool ends = false;
  for (const swim::effect& effect : effects().list())
    ends = carry_out(effect) || ends;
  effects().clear();
  cluster_.stepped(id_, heard);
  if (ends) {
    cluster_.stop(id_, presence::refusing);
  } else {
    schedule_wake();
  }
}

bool simulated_member::carry_out(const swim::effect& effect) {
  return std::visit(overloaded{
                        [&](const swim::send_datagram& what) {
                          cluster_.send(id_, what.to, effects().packet_at(what.packet),
                                        what.recipient);
                          return false;
                        },
                        [&](const swim::send_frame& what) {
                          cluster_.send_frame(id_, what.stream, effects().packet_at(what.packet));
                          return false;
                        },
                        [&](const swim::open_stream& what) {
                          cluster_.open_stream(id_, what);
                          return false;
                        },
                        [&](const swim::close_stream& what) {
                          cluster_.close_stream(id_, what.stream);
                          return false;
                        },
                        [&](const swim::resolve_seed& what) {
                          cluster_.resolve(id_, what.seed);
                          return false;
                        },
                        [&](const swim::member_changed& what) {
                          cluster_.event(id_, what);
                          return what.kind == event_kind::superseded;
                        },
                        [&](const swim::member_renewed&) { return false; },
                        [&](const swim::connectivity_changed&) { return false; },
                        [&](const swim::bootstrapped&) { return false; },
                        [&](const swim::join_refused&) { return false; },
                        [&](const swim::completed& what) {
                          cluster_.completed(id_, what);
                          return last_command_ == what.command;
                        },
                        [&](const swim::user_received& what) {
                          cluster_.user_message(id_, what);
                          return false;
                        },
                        [&](const swim::query_received& what) {
                          cluster_.notify(&observer::on_query, id_, what);
                          return false;
                        },
                        [&](const swim::query_ended& what) {
                          cluster_.notify(&observer::on_query_ended, id_, what);
                          return false;
                        },
                        [&](const swim::inspection_ended& what) {
                          cluster_.notify(&observer::on_inspection_ended, id_, what);
                          return false;
                        },
                    },
                    effect);
}

}  // namespace lifering::sim
