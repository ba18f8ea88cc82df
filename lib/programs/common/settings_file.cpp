#include "common/settings_file.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <sstream>
#include <toml.hpp>

#include "base/input.hpp"
#include "base/text.hpp"
#include "common/toml_guard.hpp"
#include "internal/without_keys.hpp"

namespace programs {
namespace {

namespace base = lifering::base;
using lifering::detail::flag, lifering::detail::usage_error, lifering::detail::value_kind;

constexpr std::size_t max_settings_size = 256 << 10;

#if TOML11_VERSION_MAJOR >= 4
std::size_t line_of(const toml::value& value) {
  return value.location().first_line_number();
}
std::size_t line_of(const toml::syntax_error& error) {
  return error.errors().at(0).locations().at(0).first.first_line_number();
}
#else
std::size_t line_of(const auto& value_or_error) {
  return value_or_error.location().line();
}
#endif

/// toml11's message has several lines. The first is "[error] FUNCTION: CAUSE".
std::string cause_of(const toml::syntax_error& error) {
  std::string_view message = error.what();
  const std::string_view first = base::line_reader().take_entry(message).value_or("");
  const std::size_t colon = first.find(": ");
  return std::string(colon == std::string_view::npos ? first : first.substr(colon + 2));
}

std::string flag_name_of(std::string_view key) {
  std::string name = base::lower_case(base::trimmed(key));
  std::ranges::replace(name, '_', '-');
  return name;
}

/// The line in parentheses, unless it might hold a secret. That excludes any unknown option.
std::string excerpt(std::string_view text, std::size_t number, std::span<const flag> flags) {
  base::line_reader lines("\n");
  std::string_view line;
  while (lines.number() < number && !text.empty())
    line = base::trimmed(lines.take(text).value_or(""));
  const std::string masked = lifering::detail::without_keys(std::string(line));
  if (masked == "<secret>" || masked == "<secret>=") return " (<secret>, as in a key file)";
  const std::string name = flag_name_of(line.substr(0, line.find_first_of("=: \t")));
  const bool is_harmless = std::ranges::contains(flags, name, &flag::name) &&
                           !name.contains("token") && !name.contains("key");
  return is_harmless ? " (" + std::string(line.substr(0, 100)) + ')' : "";
}

toml::value parse_toml(const std::string& path, const std::string& text,
                       const guarded_toml& guarded, std::span<const flag> flags) try {
  std::istringstream stream(guarded.text);
  return toml::parse(stream, path);
} catch (const toml::syntax_error& error) {
  const std::size_t line = guarded.original_line(line_of(error));
  throw usage_error(
      "invalid TOML in " + path + ", line " + std::to_string(line) + excerpt(text, line, flags) +
      ": " + cause_of(error) +
      "; write each option once, put text and units in quotes, as in warm-up = \"30s\", "
      "and use single quotes if the text has a backslash");
}

/// The value as it would be typed after the flag. TOML reads `zone = 1.10` as the number 1.1, so
/// only options that are numbers accept one.
std::string text_of(const toml::value& value, const flag& row, const std::string& source) {
  if (value.is_string()) return toml::get<std::string>(value);
  if (row.is_switch() && value.is_boolean()) return value.as_boolean() ? "true" : "false";
  const bool is_number = row.kind == value_kind::number;
  if ((is_number || row.is_switch()) && value.is_integer())
    return std::to_string(value.as_integer());
  if (is_number && value.is_floating()) {
    std::array<char, 512> digits{};  // Enough for any double without an exponent.
    char* const first = digits.data();
    return {first, std::to_chars(first, first + digits.size(), value.as_floating(),
                                 std::chars_format::fixed)
                       .ptr};
  }
  if (value.is_array() && !row.is_list()) throw usage_error(source + " accepts only one value");
  throw usage_error(source + " must be " +
                    (row.is_switch() ? "true or false"
                     : is_number     ? "a number"
                                     : "text in quotes"));
}

}  // namespace

value_map read_settings_file(const std::string& path, std::span<const flag> flags) {
  const auto text = base::read_text_file(path, max_settings_size);
  if (!text) throw usage_error("--config: " + text.message());
  const guarded_toml guarded = guard_toml(*text, path);
  const toml::value document = parse_toml(path, *text, guarded, flags);
  value_map values;
  for (const auto& [key, value] : document.as_table()) {
    const std::string place =
        " in " + path + ", line " + std::to_string(guarded.original_line(line_of(value)));
    const std::string name = flag_name_of(key);
    if (value.is_table())
      throw usage_error("unexpected section " + base::quoted(key) + place + "; remove it");
    const auto row = std::ranges::find(flags, name, &flag::name);
    if (row == flags.end()) throw usage_error("unknown option " + base::quoted(key) + place);
    const std::string source = name + place;
    std::vector<std::string> texts;
    for (const toml::value& each :
         row->is_list() && value.is_array() ? value.as_array() : toml::array(1, value))
      texts.push_back(text_of(each, *row, source));
    if (!values.emplace(row->name, row->values_from(texts, source, value.is_array())).second)
      throw usage_error(source + " is specified more than once");
  }
  return values;
}

std::vector<std::string_view> changed_settings(const loaded_settings& loaded) {
  value_map before = loaded.values;
  value_map after = read_settings_file(loaded.path, loaded.flags);
  std::vector<std::string_view> changed;
  for (const flag& row : loaded.flags) {
    constexpr auto text = &lifering::detail::flag_value::text;
    if (!std::ranges::equal(before[row.name], after[row.name], {}, text, text))
      changed.push_back(row.name);
  }
  return changed;
}

}  // namespace programs
