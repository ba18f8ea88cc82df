// The types and helpers that the commands of `lifering` share. main.cpp has the table of commands.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

#include "common/exit_codes.hpp"
#include "common/json.hpp"

namespace cli {

using programs::exit_failed;
using programs::exit_try_again;
using programs::exit_usage;
using programs::json;

/// Thrown to end the program with an exit code and an error message.
struct failure : std::runtime_error {
  failure(int code, const std::string& explanation, json answer = json::object())
      : runtime_error(explanation), exit_code(code), details(std::move(answer)) {}
  int exit_code;
  json details;  ///< The member's whole answer, for --json.
};

/// An HTTP client for one member's control address. Anything but a successful answer is thrown as a
/// failure.
class client {
 public:
  using query = std::multimap<std::string, std::string>;

  /// `address` is a socket's path or HOST:PORT. A request fails if the member is silent for
  /// `patience`.
  client(std::string address, std::string token,
         std::chrono::milliseconds patience = std::chrono::seconds(15))
      : address_(std::move(address)), token_(std::move(token)), patience_(patience) {}

  json get(const std::string& path, const query& with = {}) const { return ask("GET", path, with); }
  json post(const std::string& path, const query& with = {}) const {
    return ask("POST", path, with);
  }

  /// Calls `on_event` with each new event of the member. Throws a failure when the member stops.
  [[noreturn]] void watch(const std::function<void(const json&)>& on_event) const;

 private:
  json ask(const char* method, const std::string& path, const query& with) const;

  /// Sends a request and returns the body of the answer. Whenever more of the body has arrived,
  /// `consume` is called with it, and may erase the part that it has handled.
  std::string send(const char* method, const std::string& target,
                   const std::function<void(std::string&)>& consume) const;

  std::string address_;
  std::string token_;
  std::chrono::milliseconds patience_;
};

/// $LIFERING_CONTROL, or else the only socket in the runtime folders.
std::string default_address();

/// What the command line says, and the client for the member that it names.
struct invocation {
  std::vector<std::string> words;  ///< After the command, without options.
  std::vector<std::string> rest;   ///< After `--`, for a command that runs another program.
  std::set<std::string> switches;  ///< The command's switches that are on, such as --wait.
  std::string ring;                ///< The service that --ring names, or empty.
  bool as_json = false;
  std::chrono::milliseconds timeout{};
  client member{"", ""};
};

// text.cpp

using text_table = std::vector<std::vector<std::string>>;

/// Prints aligned columns, with the first row as headings. A column that is empty in all other rows
/// is left out.
void print_table(const text_table& rows);

/// Prints the answer with --json, and otherwise the message. Returns 0.
int print(const invocation& call, const json& answer, const std::string& explanation);

/// The strings of an array, with the separator between.
std::string joined(const json& names, const char* separator = ", ");

/// The command `lifering why TARGET`, in a form that is safe to paste into a shell.
std::string why_command(const std::string& target);

/// The member of that name in an answer of /status, or null if it is not present.
json member_in(const json& status, const std::string& name);

/// The problems in an answer of /status, as one text.
std::string problems_of(const json& status);
/// Waits until the rings of all members have the last change of that one, in which it must have
/// this phase. Returns why they don't, or an empty text.
std::string unconfirmed_change(const invocation& call, const std::string& name,
                               const std::string& phase);

// The commands. Each returns the exit code.
int run_members(const invocation& call);
int run_status(const invocation& call);
int run_why(const invocation& call);
int run_keys(const invocation& call);
int run_rolling(const invocation& call);
int run_owner(const invocation& call);
int run_pins(const invocation& call);
int run_held(const invocation& call);
int run_pin(const invocation& call);
int run_unpin(const invocation& call);
int run_dedicate(const invocation& call);
int run_balancer(const invocation& call);
int run_watch(const invocation& call);
int run_drain(const invocation& call);
int run_ready(const invocation& call);
int run_leave(const invocation& call);
int run_join(const invocation& call);
int run_forget(const invocation& call);
int run_log(const invocation& call);

}  // namespace cli
