// lifering: asks and steers a running member through its control address.
#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <iomanip>
#include <iostream>
#include <lifering/config.hpp>
#include <optional>
#include <span>

#include "cli.hpp"
#include "ring_tool.hpp"

namespace cli {
namespace {

struct command {
  std::string_view name;
  /// Each `[--switch]` in it is accepted. With `-- `, the words after `--` are invocation::rest.
  std::string_view synopsis;
  std::size_t words_min;
  std::size_t words_max;
  int (*run)(const invocation&);
  std::string_view help;
  int default_timeout = 10;  ///< Seconds.
};

constexpr command commands[] = {
    {"members", "[--all]", 0, 0, run_members, "who is there or has just gone; --all: or long ago"},
    {"status", "", 0, 0, run_status, "whether all members answer and agree"},
    {"why", "NAME|HOST:PORT", 1, 1, run_why, "why it is missing, and what helps", 60},
    {"keys", "list|rotate [--without-left]", 0, 1, run_keys,
     "show or replace the keys of all members", 60},
    {"rolling", "[NAME...] -- COMMAND", 0, 100'000, run_rolling,
     "drain each, run COMMAND with {name} and {host}, await its return", 60},
    {"owner", "KEY", 1, 1, run_owner, "the member that owns the key"},
    {"watch", "", 0, 0, run_watch, "events as they happen"},
    {"drain", "[--wait]", 0, 0, run_drain, "give the keys away; --wait: until all members know"},
    {"ready", "[--wait]", 0, 0, run_ready, "take the keys back"},
    {"leave", "", 0, 0, run_leave, "drain, then leave the cluster"},
    {"join", "HOST[:PORT]...", 1, 32, run_join, "join through these seeds"},
    {"forget", "NAME", 1, 1, run_forget, "stop waiting for a failed member"},
    {"log", "LEVEL", 1, 1, run_log, "debug, info, warning, error or off"},
};

constexpr std::string_view options_help = R"(
  --at ADDRESS   the member's control address: a socket's path or HOST:PORT. The default is
                 $LIFERING_CONTROL, or the only socket in /run/lifering and
                 $XDG_RUNTIME_DIR/lifering. Another host wants $LIFERING_CONTROL_TOKEN.
  --json         print JSON, one object a line
  --timeout S    seconds to wait for the cluster (default 10; why, keys, a step of rolling: 60)
  --help, --version

Exit code: 0 done; 75 try again (no answer, or not yet); 1 give up (refused); 2 wrong use.
)";

std::string usage_of(const command& of) {
  return std::string(of.name) + (of.synopsis.empty() ? "" : " ") + std::string(of.synopsis);
}

int print_help() {
  const auto row = [](std::string_view usage, std::string_view help) {
    std::cout << "  " << std::left << std::setw(33) << usage << ' ' << help << '\n';
  };
  std::cout << "Usage: lifering COMMAND [option...]\n\nAsks or steers a running member.\n\n";
  for (const auto& each : commands)
    row(usage_of(each), each.help);
  row("ring owner|report|diff ...", "compute rings without a member; see lifering ring --help");
  std::cout << options_help;
  return 0;
}

std::chrono::milliseconds parse_timeout(const std::string& text) {
  char* end = nullptr;
  const double seconds = std::strtod(text.c_str(), &end);
  if ((*end == '\0' || end == std::string_view("s")) && seconds > 0 && seconds <= 600)
    return std::chrono::ceil<std::chrono::milliseconds>(std::chrono::duration<double>(seconds));
  throw failure(exit_usage, "--timeout takes seconds above 0 and up to 600, not \"" + text + '"');
}

/// Sorts the arguments into `call`, and returns the value of --at. Options may stand anywhere.
std::optional<std::string> read_arguments(std::span<char*> arguments, invocation& call) {
  std::optional<std::string> address;
  for (auto next = arguments.begin(); next != arguments.end();) {
    const std::string word = *next++;
    const auto name = word.substr(0, word.find('='));
    const auto value = [&]() -> std::string {
      if (name != word) return word.substr(name.size() + 1);
      if (next == arguments.end()) throw failure(exit_usage, name + " needs a value");
      return *next++;
    };
    if (word == "--") {
      call.rest.assign(next, arguments.end());
      break;
    }
    if (name == "--at") {
      address = value();
    } else if (name == "--timeout") {
      call.timeout = parse_timeout(value());
    } else if (word == "--json") {
      call.as_json = true;
    } else if (word.starts_with("--") || word == "-h") {
      call.switches.insert(word);
    } else {
      call.words.push_back(word);
    }
  }
  return address;
}

/// Takes the command's name from the words, and checks the rest against its synopsis.
const command& take_command(invocation& call) {
  const std::string hint = "; lifering --help lists them";
  if (call.words.empty()) throw failure(exit_usage, "a command is missing" + hint);
  if (call.words[0] == "ring") throw failure(exit_usage, "ring must come before all options");
  const auto* found = std::ranges::find(commands, call.words[0], &command::name);
  if (found == std::end(commands))
    throw failure(exit_usage, '"' + call.words[0] + "\" is no command" + hint);
  call.words.erase(call.words.begin());
  const auto has = [&](const std::string& part) { return found->synopsis.find(part) != part.npos; };
  if (!has("-- ")) call.words.insert(call.words.end(), call.rest.begin(), call.rest.end());
  const auto right = "; write: lifering " + usage_of(*found);
  for (const auto& each : call.switches) {
    if (!has('[' + each + ']')) throw failure(exit_usage, '"' + each + "\" is no option" + right);
  }
  if (call.words.size() < found->words_min) throw failure(exit_usage, "a word is missing" + right);
  if (call.words.size() > found->words_max)
    throw failure(exit_usage, '"' + call.words[found->words_max] + "\" is a word too many" + right);
  return *found;
}

int run(std::span<char*> arguments, invocation& call) {
  const auto address = read_arguments(arguments, call);
  if (call.switches.contains("--help") || call.switches.contains("-h") ||
      (!call.words.empty() && call.words[0] == "help"))
    return print_help();
  if (call.switches.contains("--version")) {
    std::cout << "lifering " << LIFERING_VERSION_MAJOR << '.' << LIFERING_VERSION_MINOR << '.'
              << LIFERING_VERSION_PATCH << '\n';
    return 0;
  }
  const auto& chosen = take_command(call);
  if (call.timeout.count() == 0) call.timeout = std::chrono::seconds(chosen.default_timeout);
  const char* token = std::getenv("LIFERING_CONTROL_TOKEN");
  constexpr std::chrono::seconds grace{5};  // The member itself reports a timeout, with its reason.
  call.member =
      client(address ? *address : default_address(), token ? token : "", call.timeout + grace);
  const int exit_code = chosen.run(call);
  if (!std::cout.flush()) throw failure(exit_failed, "stdout can't be written");
  return exit_code;
}

int report(const invocation& call, failure error) {
  error.details["error"] = error.what();
  if (call.as_json)
    std::cout << error.details.dump(-1, ' ', false, json::error_handler_t::replace) << '\n';
  std::cerr << "lifering: " << printable(error.what()) << '\n';
  return error.exit_code;
}

}  // namespace
}  // namespace cli

int main(int argc, char** argv) {
  if (argc > 1 && std::string_view(argv[1]) == "ring") return ring_tool::run(argc - 1, argv + 1);
  std::signal(SIGPIPE, SIG_IGN);  // A member that hangs up is an error to report.
  cli::invocation call;
  try {
    return cli::run({argv + std::min(argc, 1), argv + argc}, call);
  } catch (const cli::failure& error) {
    return cli::report(call, error);
  } catch (const std::exception& error) {
    return cli::report(call, {cli::exit_failed, error.what()});
  }
}
