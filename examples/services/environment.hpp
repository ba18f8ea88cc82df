// Helpers shared by the example services: environment variables and default ports.
#pragma once

#include <charconv>
#include <cstdlib>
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

// Parses the value of the option or variable `name` as an integer that is at least `min`.
inline unsigned parse_number(const std::string& name, const std::string& text, unsigned min = 0) {
  unsigned number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error == std::errc{} && *end == '\0' && number >= min) return number;
  throw std::invalid_argument(name + " must be an integer of at least " + std::to_string(min) +
                              ", but is \"" + text + '"');
}

// The value of an environment variable as an integer, or `fallback` if it is not set.
inline unsigned number_variable(const std::string& name, unsigned fallback) {
  return parse_number(name, variable(name, std::to_string(fallback)));
}

// The defaults for LIFERING_BIND, LIFERING_SERVICE and LIFERING_CONTROL, on the IP address in
// INSTANCE_IP. The cache uses port 8946.
inline lifering::options default_addresses() {
  const std::string ip = variable("INSTANCE_IP");
  const std::string host = ip.find(':') == ip.npos ? ip : '[' + ip + ']';
  return {.bind = host + ":7946", .service = host + ":8080", .control = host + ":7947"};
}
