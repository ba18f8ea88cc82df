// What the commands of `lifering` are made of. main.cpp has their table.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace cli {

using json = nlohmann::ordered_json;

constexpr int exit_failed = 1;  ///< Trying again won't help.
constexpr int exit_usage = 2;
constexpr int exit_try_again = 75;  ///< EX_TEMPFAIL of sysexits.h

/// Ends the program with that exit code and message.
struct failure : std::runtime_error {
  failure(int code, const std::string& explanation, json answer = json::object())
      : runtime_error(explanation), exit_code(code), details(std::move(answer)) {}
  int exit_code;
  json details;  ///< The member's whole answer, for --json.
};

/// Asks one member. Anything but a successful answer is thrown as a failure.
class client {
 public:
  using query = std::multimap<std::string, std::string>;

  /// `address` is a socket's path or HOST:PORT. A member that is silent for `patience` has failed.
  client(std::string address, std::string token,
         std::chrono::milliseconds patience = std::chrono::seconds(15))
      : address_(std::move(address)), token_(std::move(token)), patience_(patience) {}

  json get(const std::string& path, const query& with = {}) const { return ask("GET", path, with); }
  json post(const std::string& path, const query& with = {}) const {
    return ask("POST", path, with);
  }

  /// Passes on each new event, until the member goes away.
  [[noreturn]] void watch(const std::function<void(const json&)>& on_event) const;

 private:
  json ask(const char* method, const std::string& path, const query& with) const;

  /// Returns the body. Each time that it has grown, `consume` may take from it.
  std::string send(const char* method, const std::string& target,
                   const std::function<void(std::string&)>& consume) const;

  std::string address_;
  std::string token_;
  std::chrono::milliseconds patience_;
};

/// $LIFERING_CONTROL, or else the only socket in the runtime folders.
std::string default_address();

struct invocation {
  std::vector<std::string> words;  ///< After the command, without options.
  std::vector<std::string> rest;   ///< After `--`, for a command that runs another program.
  std::set<std::string> switches;  ///< Those of the command's synopsis, such as --wait.
  bool as_json = false;
  std::chrono::milliseconds timeout{};
  client member{"", ""};
};

// text.cpp

/// Control characters as \xHH, so that a member's name can't steer the terminal.
std::string printable(std::string_view text);

/// Aligned columns under the first row. A column that is empty in all other rows is left out.
void print_table(const std::vector<std::vector<std::string>>& rows);

/// Prints the answer with --json, and otherwise the message. Returns 0.
int print(const invocation& call, const json& answer, const std::string& explanation);

/// The strings of an array, with commas between.
std::string joined(const json& names);

/// The problems in an answer of /status, as one text.
std::string problems_of(const json& status);

// The commands. Each returns the exit code.
int run_members(const invocation& call);
int run_status(const invocation& call);
int run_why(const invocation& call);
int run_keys(const invocation& call);
int run_rolling(const invocation& call);
int run_owner(const invocation& call);
int run_watch(const invocation& call);
int run_drain(const invocation& call);
int run_ready(const invocation& call);
int run_leave(const invocation& call);
int run_join(const invocation& call);
int run_forget(const invocation& call);
int run_log(const invocation& call);

}  // namespace cli
