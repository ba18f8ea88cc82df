#include "ring_tool.hpp"

#include <exception>
#include <iostream>
#include <string>
#include <string_view>

#include "arguments.hpp"
#include "common/escape.hpp"
#include "common/exit_codes.hpp"

namespace ring_tool {
namespace {

void run_command(arguments words) {
  const std::string choices = "owner, slot, report or diff (see --help)";
  if (words.empty()) throw usage_error("missing command: expected " + choices);
  const std::string command = words[0];
  if (command == "owner") return run_owner(words.subspan(1));
  if (command == "slot") return run_slot(words.subspan(1));
  if (command == "report") return run_report(words.subspan(1));
  if (command == "diff") return run_diff(words.subspan(1));
  if (command == "help" || command == "-h" || command == "--help" || command == "--version") {
    const char* const flag_only[] = {command == "--version" ? "--version" : "--help"};
    lifering::placement_options placement;
    read_arguments(flag_only, {}, placement);
    return;
  }
  throw usage_error("unknown command \"" + command + "\": expected " + choices);
}

int fail(int exit_code, std::string_view message) {
  std::cerr << "lifering ring: " << programs::escape(message) << '\n';
  return exit_code;
}

}  // namespace

int run(std::span<const char* const> words) try {
  run_command(words);
  if (std::cout.flush()) return programs::exit_ok;
  return fail(programs::exit_failed, "failed to write to stdout");
} catch (const usage_error& error) {
  return fail(programs::exit_usage, error.what());
} catch (const std::exception& error) {
  return fail(programs::exit_failed, error.what());
}

}  // namespace ring_tool
