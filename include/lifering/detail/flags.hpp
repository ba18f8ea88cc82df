// Internal, and not installed. The definition of a command-line flag, and how its value is read
// from the environment. Both the programs and options_from_environment() use it.
#pragma once

#include <charconv>
#include <cstdlib>
#include <functional>
#include <lifering/detail/config.hpp>
#include <lifering/detail/without_keys.hpp>
#include <limits>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::detail {

/// A mistake in the flags. A program prints what() as one line, and exits with `exit_usage`.
class LIFERING_API usage_error : public std::runtime_error {
 public:
  /// Anything that looks like an encryption key is left out of the message, since the user may have
  /// passed one by mistake.
  explicit usage_error(const std::string& message) : std::runtime_error(without_keys(message)) {}
};

/// One value of a flag, not yet checked.
struct flag_value {
  std::string text;  ///< Empty for an on/off flag (a switch).

  /// Where the value was given, for error messages: `--zone`, `LIFERING_ZONE` or `zone in FILE`.
  std::string source;

  [[noreturn]] void reject(std::string_view expected) const {
    throw usage_error("invalid value \"" + text + "\" for " + source + ": expected " +
                      std::string(expected));
  }

  /// The text as a whole number from `min` to `max`. Throws usage_error if it is anything else.
  unsigned number(unsigned min = 0, unsigned max = std::numeric_limits<unsigned>::max()) const {
    unsigned value = 0;
    const char* end = text.data() + text.size();
    const auto [stopped, error] = std::from_chars(text.data(), end, value);
    if (error == std::errc{} && stopped == end && value >= min && value <= max) return value;
    reject("an integer from " + std::to_string(min) + " to " + std::to_string(max));
  }
};

/// Checks a value and stores it. Throws usage_error if the value is wrong.
using flag_action = std::function<void(const flag_value&)>;

/// The definition of one command-line flag.
struct flag {
  std::string_view name;        ///< Without the two dashes.
  std::string_view value_name;  ///< Stands for the value in --help. Empty for a switch.
  std::string_view help;        ///< If it is empty, --help leaves the flag out.

  /// Called once for each value, or if the switch is on. A flag may be repeated on the command
  /// line, so with an action that assigns, the last value wins.
  flag_action action;

  /// Whether the environment variable and the configuration file may give a list of values.
  bool is_list = false;

  bool is_switch() const { return value_name.empty(); }

  /// Converts the texts from an environment variable or a configuration file into this flag's
  /// values. A switch that is off has none.
  std::vector<flag_value> values_from(const std::vector<std::string>& texts,
                                      const std::string& source) const {
    std::vector<flag_value> result;
    for (const std::string& text : texts) {
      if (!is_list || !text.empty()) result.push_back({text, source});
    }
    if (!is_list && result.size() != 1)
      throw usage_error(source +
                        " accepts only one value; quote the value if it contains spaces or commas");
    if (!is_switch()) return result;
    const std::string& text = result[0].text;
    if (text == "true" || text == "1") return {{"", source}};
    if (text == "false" || text == "0") return {};
    result[0].reject("true or false");
  }

  /// The name of the flag's environment variable.
  ///
  /// Kubernetes sets LIFERING_PORT, LIFERING_SERVICE_HOST and LIFERING_SERVICE_PORT in all pods of
  /// a namespace that has a Service called lifering. So no flag may have one of these names.
  std::string variable_name() const {
    std::string variable = "LIFERING_";
    for (const char c : name)
      variable += c == '-' ? '_' : static_cast<char>(c - 'a' + 'A');
    return variable;
  }

  /// The values of the flag's variable, or nothing if that is not set or is empty.
  std::optional<std::vector<flag_value>> values_in_environment() const {
    const std::string variable = variable_name();
    const char* content = std::getenv(variable.c_str());
    if (content == nullptr || *content == '\0') return std::nullopt;
    std::vector<std::string> texts(1);
    for (const char c : std::string_view(content)) {
      if (is_list && (c == ',' || c == ' ' || c == '\n')) {
        texts.emplace_back();
      } else {
        texts.back() += c;
      }
    }
    return values_from(texts, variable);
  }
};

// Actions that store the text unchecked, or note that a switch is on. `to` must outlive them.

inline flag_action store(std::string& to) {
  return [&to](const flag_value& given) { to = given.text; };
}

inline flag_action store(std::vector<std::string>& to) {
  return [&to](const flag_value& given) { to.push_back(given.text); };
}

inline flag_action store(bool& to) {
  return [&to](const flag_value&) { to = true; };
}

}  // namespace lifering::detail
