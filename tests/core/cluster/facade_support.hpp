// What the tests of the public interface share: members on loopback, and a recorder for events.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <condition_variable>
#include <future>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/cluster/transport.hpp>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "internal/host.hpp"
#include "support/assertions/eventually.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/members/freezer.hpp"
#include "support/members/members.hpp"
#include "support/members/own_host.hpp"

namespace lifering_test {

using namespace std::chrono_literals;
using lifering::messenger;
using lifering::monitor;
using lifering::cluster_detail::set_event_queue_size;
using lifering::cluster_detail::set_ring_coalescing_time;

/// How long a test waits for an expected event. It is long, since it elapses only on a failure.
inline constexpr std::chrono::seconds patience{30};

inline lifering::options member_options(std::string name) {
  auto options = lifering::options::local();
  options.name = std::move(name);
  options.cluster = "test";
  options.bind = "127.0.0.1:0";
  options.level = lifering::log_level::off;
  // On a busy machine a thread may wait long for a core. That should cause no failure, and seldom
  // a suspicion: for example, a leave doesn't wait for a suspected member's ack.
  options.protocol.probe_interval = 500ms;
  options.protocol.probe_timeout = 200ms;
  options.protocol.suspicion_multiplier = 2;
  options.protocol.tolerated_outage = 3s;
  // With a sanitizer a full-sized ring takes so long that its member seems to be gone.
  if (is_sanitized) options.placement.segment_bits = 12;
  return options;
}

/// Options of a member whose port no other test takes after it has stopped.
inline lifering::options reserved_port_options(std::string name) {
  auto options = member_options(std::move(name));
  options.bind = own_host() + ":0";
  return options;
}

/// Options of a member that suspects an unresponsive peer for longer than any test waits.
inline lifering::options never_failing_options(std::string name) {
  auto options = member_options(std::move(name));
  options.protocol.suspicion_multiplier = 100;
  options.protocol.tolerated_outage = 1min;
  return options;
}

/// A keyring with a new random key, in the mode `require`.
inline std::shared_ptr<lifering::keyring> one_key() {
  auto keys = std::make_shared<lifering::keyring>();
  std::array<char, lifering::key_text_size> text{};
  lifering::generate_key(text);
  keys->add({text.data(), text.size()});
  keys->set_mode(lifering::encryption_mode::require);
  return keys;
}

inline std::vector<std::string> seeds_of(const lifering::cluster& cluster) {
  return {monitor(cluster).local_address().to_string()};
}

inline std::optional<lifering::member> find_member(const lifering::cluster& in,
                                                   std::string_view name) {
  const auto members = in.members();
  const auto* found = members.find(name);
  return found != nullptr ? std::optional(*found) : std::nullopt;
}

/// The code and the message that opening the port throws, or nothing if it succeeds.
inline std::optional<lifering::problem> start_problem(lifering::cluster& member) try {
  member.serve();
  return std::nullopt;
} catch (const std::system_error& error) {
  return lifering::problem{static_cast<lifering::errc>(error.code().value()), error.what()};
}

inline bool may_bootstrap(const lifering::cluster& member) {
  lifering::component any;
  return lifering::host(member, any).view().may_bootstrap;
}

/// A callback that fulfills a future.
template <class Result>
auto into(std::future<Result>& future) {
  std::promise<Result> promise;
  future = promise.get_future();
  return
      [promise = std::move(promise)](Result ended) mutable { promise.set_value(std::move(ended)); };
}

/// Keeps all events, and lets a test wait for one.
class event_recorder {
 public:
  void attach(lifering::cluster& to) {
    to.on_event([this](const lifering::event& event) { add(event); });
  }

  void add(const lifering::event& event) {
    const std::lock_guard lock(mutex_);
    all_.push_back(event);
    changed_.notify_all();
  }

  /// Waits until the member had such an event, `times` times.
  bool has(lifering::event_kind kind, const std::string& name, std::ptrdiff_t times = 1) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, patience, [&] {
      return std::count_if(all_.begin(), all_.end(), [&](const lifering::event& event) {
               const auto* change = std::get_if<lifering::member_event>(&event);
               return change != nullptr && change->kind == kind && change->subject.name == name;
             }) >= times;
    });
  }

  std::vector<lifering::event> all() {
    const std::lock_guard lock(mutex_);
    return all_;
  }

  /// The events of one type so far.
  template <class Event>
  std::vector<Event> all_of() {
    std::vector<Event> found;
    for (const auto& each : all()) {
      if (const auto* event = std::get_if<Event>(&each)) found.push_back(*event);
    }
    return found;
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<lifering::event> all_;
};

/// Two members that see each other, by default named "a" and "b".
struct pair_of_members {
  explicit pair_of_members(lifering::options of_second = member_options("b"),
                           lifering::options of_first = member_options("a"))
      : first(std::move(of_first)), second(std::move(of_second)) {
    monitor(start_serving(second)).join(seeds_of(start_serving(first))).or_throw();
    if (!monitor(first).wait_for(2, patience))
      throw std::runtime_error("the seed did not see the join");
  }
  lifering::cluster first;
  lifering::cluster second;
};

/// A member that has joined a seed, and can be frozen.
struct freezable_member {
  freezable_member(lifering::options options, const lifering::cluster& seed)
      : member(std::move(options)) {
    events.attach(member);
    monitor(start_serving(member)).join(seeds_of(seed)).or_throw();
  }

  void freeze() { frozen.emplace(member); }
  void thaw() { frozen.reset(); }

  event_recorder events;
  lifering::cluster member;
  std::optional<freezer> frozen;
};

inline std::uint64_t stat(const lifering::cluster& of, std::string_view name,
                          std::string_view reason = {}) {
  for (const auto& sample : monitor(of).stats()) {
    if (sample.name == name && sample.label("reason") == reason)
      return static_cast<std::uint64_t>(std::min(sample.value, 1.8e19));
  }
  throw std::logic_error("no metric " + std::string(name));
}

}  // namespace lifering_test
