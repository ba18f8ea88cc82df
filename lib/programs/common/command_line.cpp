#include "common/command_line.hpp"

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Formatter.hpp>
#include <algorithm>
#include <iostream>
#include <sstream>
#include <utility>

#include "internal/build_version.hpp"

namespace programs {
namespace {

using word_list = std::vector<std::string>;

const flag config_flag{"config", "FILE", "", {}};

std::string in_quotes(std::string_view text) {
  return '"' + std::string(text) + '"';
}

[[noreturn]] void reject_unknown(const syntax& rules, const std::string& option) {
  throw usage_error("unknown option " + option + "; run '" + std::string(rules.program) +
                    " --help' for usage");
}

/// The flag that a word such as `--zone` or `--zone=a` names, or null.
const flag* flag_in_word(std::span<const flag> flags, std::string_view word) {
  if (!word.starts_with("--")) return nullptr;
  const auto found = std::ranges::find(flags, word.substr(2, word.find('=') - 2), &flag::name);
  return found == flags.end() ? nullptr : &*found;
}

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
    if (options[i]->count() == 0) continue;
    values[row.name] = row.values_from(row.is_switch() ? word_list{"true"} : options[i]->results(),
                                       "--" + std::string(row.name));
  }
  return app.remaining();
}

/// Adds the value of the flag's environment variable to `values`, unless the flag was given on the
/// command line.
void read_variable(const flag& row, value_map& values) {
  if (values.contains(row.name)) return;
  if (auto given = row.values_in_environment()) values.emplace(row.name, *std::move(given));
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
  const std::vector<flag_value>& files = values[config_flag.name];
  if (files.size() > 1) throw usage_error("--config accepts only one file; combine the files");
  if (!files.empty()) {
    result.file = {files[0].text, rules.flags, read_settings_file(files[0].text, rules.flags)};
    for (const auto& [name, given] : values)
      result.file.overridden.insert(name);
    // insert() keeps the values that the command line or the environment has given.
    values.insert(result.file.values.begin(), result.file.values.end());
  }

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
    text += help_entry(usage, std::string(row.help) + (row.is_list() ? "; may be repeated" : ""));
  }
  return text +
         R"(  --config FILE       read options from this TOML file: some-option = "value"
  --help, --version

Specify a value as --some-option VALUE or --some-option=VALUE. Every option can also be set with an
environment variable: LIFERING_SOME_OPTION for --some-option. The command line takes precedence over
the environment, which takes precedence over the file. In the environment and the file, set a switch
to true or false. Write a repeatable option as a,b in the environment and as ["a", "b"] in the file.
A duration may have the unit ms, s, m, h or d, as in 30s.
)";
}

}  // namespace programs
