// Internal, and not installed. The definition of a command-line flag, and how its value is read
// from the environment. Both the programs and options_from_environment() use it.
#pragma once

#include <chrono>
#include <cstdlib>
#include <functional>
#include <lifering/detail/config.hpp>
#include <limits>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "base/input.hpp"
#include "base/text.hpp"
#include "internal/without_keys.hpp"

namespace lifering::detail {

/// A mistake in the flags. A program prints what() as one line, and exits with `exit_usage`.
class LIFERING_API usage_error : public std::runtime_error {
 public:
  /// Anything that looks like an encryption key is left out of the message, since the user may have
  /// passed one by mistake.
  explicit usage_error(const std::string& message)
      : std::runtime_error(base::in_one_line(without_keys(message))) {}
};

/// One value of a flag, which the flag's action has yet to check.
struct flag_value {
  std::string text;

  /// Where the value was given, for error messages: `--zone`, `LIFERING_ZONE` or `zone in FILE`.
  std::string source;

  [[noreturn]] void reject(std::string_view expected) const {
    throw usage_error("invalid value \"" + text + "\" for " + source + ": expected " +
                      std::string(expected));
  }

  /// The text as a whole number from `min` to `max`. Throws usage_error if it is anything else.
  unsigned number(unsigned min = 0, unsigned max = std::numeric_limits<unsigned>::max()) const {
    unsigned value = 0;
    if (base::parse_number(text, value) && value >= min && value <= max) return value;
    reject("an integer from " + std::to_string(min) + " to " + std::to_string(max));
  }

  /// The text as a duration from `min` to `max`. `Unit`, which is seconds or milliseconds, applies
  /// to a plain number. Throws usage_error.
  template <class Unit>
  std::chrono::milliseconds duration(Unit min, Unit max) const {
    const auto value = base::parse_duration(text, Unit(1));
    if (value && *value >= min && *value <= max) return *value;
    reject(std::string(Unit(1) == std::chrono::seconds(1) ? "seconds" : "milliseconds") + " from " +
           std::to_string(min.count()) + " to " + std::to_string(max.count()) +
           ", or such a duration with the unit ms, s, m, h or d");
  }

  /// The text in lower case, for a choice among fixed words.
  std::string word() const { return base::lower_case(text); }
};

/// The greatest duration of a flag whose range options::validate() checks.
inline constexpr std::chrono::milliseconds any_duration{std::numeric_limits<unsigned>::max()};

/// What a flag's values are. Unless noted, they are trimmed, and must have neither quotes or
/// brackets around them, nor an unexpanded variable.
enum class value_kind {
  name,       ///< A name, an address, a path or a fixed word.
  number,     ///< Like `name`, but needs no quotes in the settings file.
  free_text,  ///< May contain anything.
  exact,      ///< May contain anything, and loses only its line end.
  // The kinds of lists. In a variable, commas and white space separate the values.
  names,  ///< Each is a `name`.
  keys,   ///< Each is `exact`.
  files,  ///< Like `names`, but with at least one value, and spaces don't separate them.
};

/// The content of an environment variable, or "" if it is unset.
inline std::string text_of_variable(const std::string& variable) {
  const char* const content = std::getenv(variable.c_str());
  return content != nullptr ? content : "";
}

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

  value_kind kind = value_kind::name;

  bool is_switch() const { return value_name.empty(); }
  /// Whether the environment variable and the configuration file may give a list of values.
  bool is_list() const { return kind >= value_kind::names; }

  /// Converts the texts from any source into this flag's values. A switch that is off has none.
  /// `is_parsed_list` means that brackets around a key are a part of it.
  std::vector<flag_value> values_from(const std::vector<std::string>& texts,
                                      const std::string& source,
                                      bool is_parsed_list = false) const {
    const bool is_exact = kind == value_kind::exact || kind == value_kind::keys;
    const std::string if_empty = source + " is empty; specify a value, or omit the option";
    if (texts.empty() && kind == value_kind::files) throw usage_error(if_empty);
    std::vector<flag_value> result;
    for (const std::string_view text : texts) {
      const flag_value value{
          std::string(is_exact ? text.substr(0, text.find_last_not_of("\r\n") + 1)
                               : base::trimmed(text)),
          source};
      if (is_list() && value.text.empty()) throw usage_error(if_empty);
      const bool is_checked = !is_exact && kind != value_kind::free_text;
      if (is_list() && (is_checked || !is_parsed_list) && base::is_bracketed_list(value.text))
        value.reject("one value without brackets around it; repeat the option for more");
      if (is_checked) {
        if (base::begins_with_quote(value.text)) value.reject("a value without quotes around it");
        if (base::has_unexpanded_variable(value.text))
          value.reject("a value without an unexpanded variable");
      }
      const auto is_on = is_switch() ? base::parse_switch(text) : true;
      if (!is_on) value.reject("true or false");
      if (*is_on) result.push_back(value);
    }
    return result;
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

  /// The values of the flag's variable. It counts as unset if it has only white space, or only a
  /// list's separators, so that it can't turn a protection off.
  std::optional<std::vector<flag_value>> values_in_environment() const {
    const flag_value whole{text_of_variable(variable_name()), variable_name()};
    if (base::trimmed(whole.text).empty()) return std::nullopt;
    if (!is_list()) return values_from({whole.text}, whole.source);
    const auto items = kind == value_kind::files ? base::list_items(whole.text, ",\r\n")
                                                 : base::list_items(whole.text);
    if (items.empty()) return std::nullopt;
    const std::string_view first = items.front();
    const bool has_bracket = first.starts_with('[');
    if (base::begins_with_quote(first) || base::is_bracketed_list(whole.text) ||
        (has_bracket && first.find(']') == first.npos))
      whole.reject("values that are separated by commas, without quotes or brackets");
    return values_from({items.begin(), items.end()}, whole.source);
  }
};

/// The bearer token in an environment variable, or "" if that is unset. Throws usage_error.
inline std::string token_in_environment(const std::string& variable) {
  const std::string text = text_of_variable(variable);
  if (base::trimmed(text).empty()) return "";
  const auto token = base::parse_bearer_token(text);
  if (!token) throw usage_error(variable + ": " + token.message());
  return *token;
}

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
