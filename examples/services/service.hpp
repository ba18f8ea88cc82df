// What every service needs around its cluster object: options, the join, and the signal to stop.
#pragma once

#include <charconv>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/monitor.hpp>
#include <memory>
#include <optional>
#include <sstream>
#include <stdexcept>
#include <string>
#include <thread>

#include "stop_signals.hpp"

// The value of an environment variable. A variable without a fallback must be set.
inline std::string variable(const std::string& name, std::optional<std::string> fallback = {}) {
  if (const char* value = std::getenv(name.c_str()); value && *value) return value;
  if (!fallback) throw std::invalid_argument("the environment variable " + name + " must be set");
  return *fallback;
}

inline unsigned number_variable(const std::string& name, unsigned fallback) {
  const std::string text = variable(name, std::to_string(fallback));
  unsigned number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc{} || *end != '\0')
    throw std::invalid_argument(name + " is \"" + text + "\", but must be a whole number");
  return number;
}

inline lifering::options options_from_environment() {
  const auto address = [ip = variable("INSTANCE_IP")](std::uint16_t port) {
    return (ip.find(':') == ip.npos ? ip : '[' + ip + ']') + ':' + std::to_string(port);
  };
  lifering::options options;
  options.name = variable("LIFERING_NAME");
  options.cluster = variable("LIFERING_CLUSTER");
  options.zone = variable("LIFERING_ZONE", "");
  std::istringstream seeds(variable("LIFERING_JOIN"));
  for (std::string seed; std::getline(seeds, seed, ',');)
    options.seeds.push_back(seed);

  options.bind = address(7946);  // The cache takes this port plus 1000.
  options.control = address(7947);
  options.service = address(8080);

  options.control_token = variable("LIFERING_CONTROL_TOKEN", "");
  options.control_read_token = variable("LIFERING_READ_TOKEN", "");
  if (const std::string file = variable("LIFERING_KEY_FILE", ""); !file.empty()) {
    options.keys = std::make_shared<lifering::keyring>();
    options.keys->add_file(file).or_throw();
  }

  options.phase = lifering::member_phase::joining;  // No keys, and not ready, until serve().
  return options;
}

// Joins the seeds. If none answers, this is the first instance, and it goes on looking for the
// others in the background. A refusal ends the program, so that a rollout with a wrong setting
// stops at its first instance.
inline void join_seeds(lifering::cluster& cluster) {
  const auto joined = cluster.join();
  if (joined.error == lifering::errc::no_seed_answered)
    std::cerr << joined.message << '\n';
  else
    joined.or_throw();
}

// Returns on SIGTERM or Ctrl-C, and when an operator has run `lifering leave`. Throws if another
// process has taken our name, since this one would never get keys again.
inline void wait_for_stop(const stop_signals& signals, lifering::cluster& cluster) {
  while (!signals.is_pending() && lifering::monitor(cluster).running() && cluster.self().present())
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  if (!lifering::monitor(cluster).running())
    throw std::runtime_error("another process has taken the name " + cluster.name());
}

// The exit code for the result of leave(). It is 1 if keys were lost, or not handed over in time.
inline int exit_code_of(const lifering::result<lifering::leave_report>& left) {
  if (!left) std::cerr << left.message << '\n';
  return left || left.error == lifering::errc::stopped ? 0 : 1;  // `stopped`: we had left before.
}
