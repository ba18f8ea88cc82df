// The `lifering` program, which inspects and controls a running member through its control address.
#include <algorithm>
#include <csignal>
#include <iomanip>
#include <iostream>
#include <optional>
#include <span>
#include <sstream>

#include "base/input.hpp"
#include "cli.hpp"
#include "common/command_line.hpp"
#include "common/escape.hpp"
#include "help.hpp"
#include "ring_tool.hpp"

namespace cli {
namespace {

struct command {
  std::string_view name;
  /// The arguments as --help shows them. The command accepts each switch that appears here as
  /// `[--switch]`. If `-- ` appears here, the arguments after `--` go to invocation::after_dashes.
  std::string_view synopsis;
  std::size_t min_arguments;
  std::size_t max_arguments;
  int (*run)(const invocation&);
  int default_timeout = 10;  ///< In seconds.
};

/// The commands that wait for a change. After the timeout, the member gets 5 s to explain it.
constexpr std::string_view waiting_commands[] = {
    "rolling", "pin", "unpin", "dedicate", "watch", "drain", "uncordon", "leave", "join"};

/// The default timeout, in seconds, of the commands for which the member queries its peers. With
/// `--profile wan`, it waits 15 s for an unresponsive peer, and may do so several times.
constexpr int cluster_query_timeout = 60;

/// Every command also needs a section in help.txt.
constexpr command commands[] = {
    {"members", "[--all]", 0, 0, run_members},
    {"status", "", 0, 0, run_status, cluster_query_timeout},
    {"why", "NAME|HOST:PORT", 1, 1, run_why, cluster_query_timeout},
    {"keys", "list|rotate [--force]", 0, 1, run_keys, cluster_query_timeout},
    {"rolling", "[NAME...] [--force] -- COMMAND", 0, 100'000, run_rolling, cluster_query_timeout},
    {"owner", "KEY [--ring NAME]", 1, 1, run_owner},
    {"held", "[--all]", 0, 0, run_held},
    {"pins", "", 0, 0, run_pins},
    {"pin", "KEY MEMBER", 2, 2, run_pin},
    {"unpin", "KEY", 1, 1, run_unpin},
    {"dedicate", "MEMBER [--off]", 1, 1, run_dedicate},
    {"balancer", "pause|resume", 1, 1, run_balancer, cluster_query_timeout},
    {"watch", "", 0, 0, run_watch},
    {"drain", "[NAME] [--wait]", 0, 1, run_drain, cluster_query_timeout},
    {"uncordon", "[NAME] [--wait]", 0, 1, run_uncordon, cluster_query_timeout},
    {"leave", "", 0, 0, run_leave, 25},
    {"join", "HOST[:PORT]...", 1, 32, run_join},
    {"force-leave", "NAME", 1, 1, run_force_leave},
    {"log", "LEVEL", 1, 1, run_log},
};

constexpr const char* help_after_flags = R"(
The bearer token can also be set in $LIFERING_CONTROL_TOKEN. This command ignores $LIFERING_CONFIG,
because that variable refers to the member's configuration file.
)";

constexpr const char* exit_codes =
    "\nExit codes: 0 success; 75 temporary failure (retry later); 1 permanent failure; 2 usage "
    "error.\n";

std::string usage_of(const command& chosen) {
  return std::string(chosen.name)
      .append(chosen.synopsis.empty() ? "" : " ")
      .append(chosen.synopsis);
}

std::string help_section_of(const command& chosen) {
  const std::string heading = "\n== " + std::string(chosen.name) + '\n';
  const auto rest = help_text.substr(help_text.find(heading) + heading.size());
  return std::string(rest.substr(0, rest.find("\n== ")));
}

/// The text for --help. It explains the first command among the arguments, or lists all commands if
/// there is none.
std::string help_for(std::span<const char* const> arguments,
                     std::span<const programs::flag> flags) {
  for (const std::string_view word : arguments) {
    const auto* named = std::ranges::find(commands, word, &command::name);
    if (named == std::end(commands)) continue;
    return "Usage: lifering " + usage_of(*named) + "\n\n" + help_section_of(*named) + exit_codes +
           "Run 'lifering --help' for the global options.\n";
  }
  std::ostringstream text;
  const auto row = [&](std::string_view usage, std::string_view help) {
    text << "  " << std::left << std::setw(32) << usage << "  " << help.substr(0, help.find('\n'))
         << '\n';
  };
  text << "Usage: lifering COMMAND [option...]\n\nInspect or control a running member. Run "
          "'lifering COMMAND --help' for details on a command.\n\n";
  for (const auto& each : commands)
    row(usage_of(each), help_section_of(each));
  row("ring owner|report|diff ...", "Compute key placement offline.");
  return text.str() + '\n' + programs::describe(flags) + help_after_flags + exit_codes;
}

std::chrono::milliseconds parse_timeout(const programs::flag_value& given) {
  const auto timeout = given.duration<std::chrono::seconds>({}, std::chrono::minutes(10));
  if (timeout.count() == 0) given.reject("more than 0 seconds");
  return timeout;
}

/// Unlike a member, the client accepts a file that others can read.
std::string read_token(const programs::flag_value& given) {
  const auto text = lifering::base::read_text_file(given.text, lifering::base::max_token_file);
  if (!text) throw programs::usage_error(given.source + ": " + text.message());
  const auto token = lifering::base::parse_bearer_token(*text);
  if (!token) throw programs::usage_error(given.source + ": " + token.message());
  return *token;
}

/// The flags that `invocation` has no field for.
struct extra_flags {
  std::optional<std::string> address;
  std::string bearer_token;
  std::string ca_file;

  /// The switches that were typed on the command line. It is an error if the command doesn't have
  /// one of these. Switches from the environment or a file are not listed, and cause no such error.
  std::vector<std::string> typed_switches;
};

/// Defines the flags of `lifering`. Parsing stores their values in `call` and `extra`.
programs::syntax syntax_for(invocation& call, extra_flags& extra) {
  using programs::flag_value;
  programs::syntax syntax{
      .program = "lifering", .takes_words = true, .reads_config_variable = false};
  syntax.flags = {
      {"json", "", "print JSON, one object per line", programs::store(call.as_json)},
      {"at", "ADDRESS",
       "control address of the target member: a Unix socket path, HOST:PORT, or "
       "https://HOST[:PORT] "
       "for a TLS proxy. The default is "
       "$LIFERING_CONTROL. If that variable is not set, lifering looks for a single socket in "
       "/run/lifering and $XDG_RUNTIME_DIR/lifering",
       [&extra](const flag_value& given) { extra.address = given.text; }},
      {"ca-file", "F",
       "PEM file with the certificate authorities for https://. The default is $SSL_CERT_FILE, or "
       "the system's",
       programs::store(extra.ca_file)},
      {"control-token-file", "F",
       "file containing the control token. Read-only commands also accept the read token",
       [&extra](const flag_value& given) { extra.bearer_token = read_token(given); }},
      {"ring", "NAME", "use the ring of this service instead of the cluster ring",
       [&call, &extra](const flag_value& given) {
         call.ring = given.text;
         if (given.source == "--ring") extra.typed_switches.emplace_back("--ring NAME");
       }},
      {"timeout", "S",
       "timeout in seconds. The default is 10 for most commands, 25 for 'leave', and 60 for 'why', "
       "'status', 'keys', 'balancer', 'drain', 'uncordon' and each step of 'rolling'",
       [&call](const flag_value& given) { call.timeout = parse_timeout(given); },
       programs::value_kind::number},
  };
  for (const std::string_view name : {"all", "force", "off", "wait"}) {
    const auto set_on = [&, dashed = "--" + std::string(name)](const flag_value& given) {
      call.switches.insert(dashed);
      if (given.source == dashed) extra.typed_switches.push_back(dashed);
    };
    syntax.flags.push_back({name, "", "", set_on});
  }
  return syntax;
}

/// Removes the command's name from `call.words`, and checks the remaining arguments against the
/// command's synopsis.
const command& take_command(invocation& call, const std::vector<std::string>& typed_switches) {
  const std::string hint = "; run 'lifering --help' for a list of commands";
  if (call.words.empty()) throw failure(exit_usage, "missing command" + hint);
  if (call.words[0] == "ring")
    throw failure(exit_usage, "the ring command must come before all options");
  const auto* found = std::ranges::find(commands, call.words[0], &command::name);
  if (found == std::end(commands))
    throw failure(exit_usage, "unknown command \"" + call.words[0] + '"' + hint);
  call.words.erase(call.words.begin());
  const auto accepts = [&](const std::string& part) {
    return found->synopsis.find(part) != part.npos;
  };
  if (!accepts("-- "))
    call.words.insert(call.words.end(), call.after_dashes.begin(), call.after_dashes.end());
  const auto usage = "; usage: lifering " + usage_of(*found);
  for (const auto& each : typed_switches) {
    if (!accepts('[' + each + ']'))
      throw failure(exit_usage, "unknown option \"" + each + '"' + usage);
  }
  if (call.words.size() < found->min_arguments)
    throw failure(exit_usage, "missing argument" + usage);
  if (call.words.size() > found->max_arguments)
    throw failure(exit_usage,
                  "unexpected argument \"" + call.words[found->max_arguments] + '"' + usage);
  return *found;
}

int run(std::span<const char* const> arguments, invocation& call) {
  extra_flags extra;
  auto syntax = syntax_for(call, extra);
  syntax.help = help_for(arguments, syntax.flags);
  auto operands = programs::parse(syntax, arguments);
  if (!operands) return 0;
  call.words = std::move(operands->words);
  call.after_dashes = std::move(operands->rest);
  if (std::ranges::count(call.words, "-h") > 0 ||
      (!call.words.empty() && call.words[0] == "help")) {
    std::cout << syntax.help;
    return 0;
  }
  const auto& chosen = take_command(call, extra.typed_switches);
  if (call.timeout.count() == 0) call.timeout = std::chrono::seconds(chosen.default_timeout);
  if (extra.bearer_token.empty())
    extra.bearer_token = lifering::detail::token_in_environment("LIFERING_CONTROL_TOKEN");
  if (!extra.address) {
    const programs::flag control{"control", "ADDRESS", "", {}};
    if (const auto values = control.values_in_environment()) extra.address = values->front().text;
  }
  const bool waits = std::ranges::contains(waiting_commands, chosen.name);
  call.member = client({.address = extra.address ? *extra.address : default_address(),
                        .bearer_token = extra.bearer_token,
                        .ca_file = extra.ca_file,
                        .timeout = call.timeout,
                        .grace = std::chrono::seconds(waits ? 5 : 0)});
  try {
    const int exit_code = chosen.run(call);
    if (!std::cout.flush()) throw failure(exit_failed, "failed to write to stdout");
    return exit_code;
  } catch (const json::exception& error) {
    throw call.member.unexpected_response(error);
  }
}

/// Prints the error, also as JSON if --json was given, and returns its exit code.
int report(const invocation& call, failure error) {
  error.details["error"] = error.what();
  if (call.as_json) std::cout << programs::json_line(error.details);
  std::cerr << "lifering: " << programs::escape(error.what()) << '\n';
  return error.exit_code;
}

}  // namespace
}  // namespace cli

int main(int argc, char** argv) {
  if (argc > 1 && std::string_view(argv[1]) == "ring")
    return ring_tool::run({argv + 2, argv + argc});
  // Ignore SIGPIPE, so that a closed connection causes an error message and doesn't kill us. We use
  // an empty handler, because the programs that `lifering rolling` starts would inherit SIG_IGN.
  std::signal(SIGPIPE, [](int) {});
  cli::invocation call;
  try {
    return cli::run({argv + std::min(argc, 1), argv + argc}, call);
  } catch (const cli::failure& error) {
    return cli::report(call, error);
  } catch (const programs::usage_error& error) {
    return cli::report(call, {cli::exit_usage, error.what()});
  } catch (const std::exception& error) {
    return cli::report(call, {cli::exit_failed, error.what()});
  }
}
