#include "common/command_line.hpp"

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Formatter.hpp>
#include <algorithm>
#include <fstream>
#include <iostream>
#include <lifering/detail/build_version.hpp>
#include <map>
#include <sstream>
#include <utility>

namespace programs {
namespace {

using word_list = std::vector<std::string>;

/// The values that were given for each flag, by the flag's name. A switch that is turned off has an
/// entry without values, so that a source of lower priority can't turn it on.
using value_map = std::map<std::string_view, std::vector<flag_value>>;

const flag config_flag{"config", "FILE", "", {}};

std::string in_quotes(std::string_view text) {
  return '"' + std::string(text) + '"';
}

[[noreturn]] void reject_unknown(const syntax& rules, const std::string& option) {
  throw usage_error("unknown option " + option + "; run '" + std::string(rules.program) +
                    " --help' for usage");
}

const flag* find_flag(std::span<const flag> flags, std::string_view name) {
  const auto found = std::ranges::find(flags, name, &flag::name);
  return found == flags.end() ? nullptr : &*found;
}

/// The flag that a word such as `--zone` or `--zone=a` names, or null.
const flag* flag_in_word(std::span<const flag> flags, std::string_view word) {
  return word.starts_with("--") ? find_flag(flags, word.substr(2, word.find('=') - 2)) : nullptr;
}

// Reading the command line.

/// Checks the words before CLI11 parses them. It throws for two mistakes that CLI11 would accept: a
/// switch with a value, and a flag whose value is missing. It also turns `--zone=` into
/// `--zone ""`, because CLI11 would otherwise take the next word as the value.
word_list checked_words(std::span<const flag> flags, const word_list& words) {
  word_list result;
  for (auto word = words.begin(); word != words.end(); ++word) {
    result.push_back(*word);
    const flag* row = flag_in_word(flags, *word);
    if (row == nullptr) continue;
    const std::string name = word->substr(0, word->find('='));
    if (row->is_switch()) {
      if (name != *word) throw usage_error(name + " does not accept a value");
    } else if (*word == name + '=') {
      result.back() = name;
      result.emplace_back();
    } else if (*word == name && word + 1 == words.end()) {
      throw usage_error(name + " requires a value");
    } else if (*word == name && flag_in_word(flags, word[1]) != nullptr) {
      throw usage_error(name + " requires a value, but " + in_quotes(word[1]) +
                        " was parsed as another option; to pass it as the value, use " + name +
                        '=' + word[1]);
    }
  }
  return result;
}

/// Adds the flags among the words to `values`, and returns the other words.
word_list read_command_line(std::span<const flag> flags, word_list words, value_map& values) {
  CLI::App app;
  app.set_help_flag();
  app.allow_extras();
  std::vector<const CLI::Option*> options;
  for (const flag& row : flags) {
    const std::string name = "--" + std::string(row.name);
    options.push_back((row.is_switch() ? app.add_flag(name) : app.add_option(name))->take_all());
  }
  std::reverse(words.begin(), words.end());  // CLI11 expects the words in reverse order.
  try {
    app.parse(words);
  } catch (const CLI::ParseError& error) {
    throw usage_error(error.what());
  }
  for (std::size_t i = 0; i < flags.size(); ++i) {
    const flag& row = flags[i];
    for (const std::string& text : options[i]->results())
      values[row.name].push_back({row.is_switch() ? "" : text, "--" + std::string(row.name)});
  }
  return app.remaining();
}

// Reading the environment and the file. CLI11 can apply both automatically, but then the file would
// win over the environment, and an error message couldn't say where a wrong value came from.

/// Adds the value of the flag's environment variable to `values`, unless the flag was given on the
/// command line.
void read_variable(const flag& row, value_map& values) {
  if (values.contains(row.name)) return;
  if (auto given = row.values_in_environment()) values.emplace(row.name, *std::move(given));
}

/// Stand-ins for `#` and `[` inside quoted values, while CLI11 reads the configuration file. CLI11
/// misreads both characters even between quotes: version 2.1 takes `#` for the start of a comment,
/// and version 2.7 alters a value that begins with `[`.
constexpr char quoted_hash = '\x01';
constexpr char quoted_bracket = '\x02';

/// Replaces each `#` and `[` between quotes by `quoted_hash` and `quoted_bracket`.
std::string with_quoted_characters_hidden(std::string line) {
  char open_quote = 0;
  for (char& c : line) {
    if (c == '#' && open_quote == 0) break;
    if (c == '#') c = quoted_hash;
    if (c == '[' && open_quote != 0) c = quoted_bracket;
    if (c == open_quote) {
      open_quote = 0;
    } else if (open_quote == 0 && (c == '"' || c == '\'')) {
      open_quote = c;
    }
  }
  return line;
}

std::vector<CLI::ConfigItem> read_config_items(const flag_value& path) {
  std::ifstream file(path.text);
  std::stringstream text;
  for (std::string line; std::getline(file, line);) {
    // CLI11 would take `[::1]:7946` for the start of a list that continues in the next lines.
    if (line.find("]:") < line.find_first_of("\"'#;")) {
      throw usage_error("the IPv6 address in " + in_quotes(line) + " in " + path.text +
                        " must be quoted");
    }
    text << with_quoted_characters_hidden(line) << '\n';
  }
  if (!file.eof()) path.reject("a readable file");
  try {
    return CLI::ConfigTOML().from_config(text);
  } catch (const std::exception& error) {
    throw usage_error(path.text + ": " + error.what());
  }
}

/// Adds the settings in the configuration file to `values`, except for the flags that the command
/// line or the environment has given.
void read_config_file(const syntax& rules, const flag_value& path, value_map& values) {
  std::map<const flag*, word_list> texts;
  for (const CLI::ConfigItem& item : read_config_items(path)) {
    if (item.name == "++" || item.name == "--") continue;  // A [section] begins or ends.
    std::string name = item.fullname();
    std::replace(name.begin(), name.end(), '_', '-');
    const flag* row = find_flag(rules.flags, name);
    if (row == nullptr) reject_unknown(rules, in_quotes(item.fullname()) + " in " + path.text);
    for (std::string text : item.inputs) {
      std::replace(text.begin(), text.end(), quoted_hash, '#');
      std::replace(text.begin(), text.end(), quoted_bracket, '[');
      texts[row].push_back(std::move(text));
    }
  }
  for (const auto& [row, given] : texts) {
    const std::string source = std::string(row->name) + " in " + path.text;
    values.emplace(row->name, row->values_from(given, source));
  }
}

/// Prints the help or the version if the words request it, and returns whether they did.
bool print_help_or_version(const syntax& rules, const word_list& words) {
  for (const std::string& word : words) {
    if (word == "--help" || (word == "-h" && &word == &words.front())) {
      std::cout << rules.help << std::flush;
      return true;
    }
    if (word == "--version") {
      std::cout << rules.program << ' ' << lifering::detail::build_version() << std::endl;
      return true;
    }
  }
  return false;
}

/// Formats one flag for --help: its usage, and beside or below that its help text, broken into
/// lines.
std::string help_entry(const std::string& usage, std::string_view help) {
  constexpr std::size_t help_column = 22;
  constexpr std::size_t width = 100;
  std::string result;
  std::string line = "  " + usage;
  const auto end_line = [&] { result += std::exchange(line, {}) + '\n'; };
  if (line.size() >= help_column) end_line();
  std::istringstream words{std::string(help)};
  for (std::string word; words >> word;) {
    if (line.size() + 1 + word.size() > width) end_line();
    line.resize(std::max(line.size() + 1, help_column), ' ');
    line += word;
  }
  end_line();
  return result;
}

}  // namespace

std::optional<operands> parse(const syntax& rules, std::span<const char* const> arguments) {
  const auto double_dash = std::find(arguments.begin(), arguments.end(), std::string_view("--"));
  const word_list words(arguments.begin(), double_dash);
  if (print_help_or_version(rules, words)) return std::nullopt;

  std::vector<flag> flags = rules.flags;
  flags.push_back(config_flag);
  value_map values;
  operands result;
  result.words = read_command_line(flags, checked_words(flags, words), values);
  if (double_dash != arguments.end()) result.rest.assign(double_dash + 1, arguments.end());
  if (rules.reads_environment) {
    for (const flag& row : rules.flags)
      read_variable(row, values);
    if (rules.reads_config_variable) read_variable(config_flag, values);
  }
  if (values.contains(config_flag.name))
    read_config_file(rules, values[config_flag.name].back(), values);

  // Run the flags' actions before we reject unknown flags, so that --json is already in effect when
  // that error is printed.
  for (const flag& row : rules.flags) {
    for (const flag_value& given : values[row.name])
      row.action(given);
  }
  for (const std::string& word : result.words) {
    if (rules.takes_words && !word.starts_with("--")) continue;
    reject_unknown(rules, in_quotes(word.substr(0, word.find('='))));
  }
  if (!rules.takes_words && !result.rest.empty()) reject_unknown(rules, in_quotes(result.rest[0]));
  for (const std::string_view name : rules.required) {
    if (!values[name].empty()) continue;
    throw usage_error("--" + std::string(name) + " is required; run '" +
                      std::string(rules.program) + " --help' for usage");
  }
  return result;
}

std::string describe(std::span<const flag> flags) {
  std::string text;
  for (const flag& row : flags) {
    if (row.help.empty()) continue;
    std::string usage = "--" + std::string(row.name);
    if (!row.is_switch()) usage += ' ' + std::string(row.value_name);
    text += help_entry(usage, std::string(row.help) + (row.is_list ? "; may be repeated" : ""));
  }
  return text +
         R"(  --config FILE       read options from this file, one per line: some-option = "value"
  --help, --version

Specify a value as --some-option VALUE or --some-option=VALUE. Every option can also be set with an
environment variable: LIFERING_SOME_OPTION for --some-option. The command line takes precedence over
the environment, which takes precedence over the file. In the environment and the file, set a switch
to true or false. Write a repeatable option as a,b in the environment and as ["a", "b"] in the file.
)";
}

}  // namespace programs
