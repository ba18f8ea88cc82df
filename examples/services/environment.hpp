// The conventions of these examples: their own variables, their ports and their exit codes.
#pragma once

#include <charconv>
#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <optional>
#include <stdexcept>
#include <string>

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

// Defaults for LIFERING_BIND, LIFERING_SERVICE and LIFERING_CONTROL. The cache takes port 8946.
inline lifering::options instance_addresses() {
  const std::string ip = variable("INSTANCE_IP");
  const std::string host = ip.find(':') == ip.npos ? ip : '[' + ip + ']';
  return {.bind = host + ":7946", .service = host + ":8080", .control = host + ":7947"};
}

// 1 if keys were lost or not handed over in time, and 2 if the member was refused or replaced.
inline int exit_code(const lifering::result<>& end) {
  if (end) return 0;
  std::cerr << end.message << '\n';
  return end.error == lifering::errc::keys_lost || end.error == lifering::errc::timed_out ? 1 : 2;
}
