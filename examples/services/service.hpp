// What every service needs around its cluster object: options, the join, and the signal to stop.
#pragma once

#include <charconv>
#include <cstdint>
#include <cstdlib>
#include <lifering/cluster.hpp>
#include <optional>
#include <sstream>
#include <stdexcept>
#include <string>

#include "join.hpp"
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
  options.keys = keys_from_environment();

  options.phase = lifering::member_phase::joining;  // No keys, and not ready, until serve().
  return options;
}
