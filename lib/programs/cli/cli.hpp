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
  failure(int code, const std::string& explanation, json response = json::object())
      : runtime_error(explanation), exit_code(code), details(std::move(response)) {}
  int exit_code;
  json details;  ///< The member's whole response, which --json prints.
};

/// A member has drained, but has lost data, so that waiting for it is pointless.
struct data_loss : failure {
  explicit data_loss(const failure& cause) : failure(cause) {}
};

/// An HTTP client for one member's control address. Anything but a successful response is thrown as
/// a failure.
class client {
 public:
  using query = std::multimap<std::string, std::string>;

  struct settings {
    std::string address{};  ///< A socket's path, HOST:PORT, or a URL.
    std::string bearer_token{};
    std::string ca_file{};
    /// The limit for a request, including the lookup of a name. For watch(), it limits each pause.
    std::chrono::milliseconds timeout{};
    /// How much longer a request may take if the member shows within `timeout` that it is running.
    std::chrono::milliseconds grace{};
  };

  explicit client(settings given) : given_(std::move(given)) {}

  json get(const std::string& path, const query& values = {}) const {
    return request_json("GET", path, values);
  }
  json post(const std::string& path, const query& values = {}) const {
    return request_json("POST", path, values);
  }

  /// Calls `on_event` with each new event of the member. Throws a failure when the member stops.
  [[noreturn]] void watch(const std::function<void(const json&)>& on_event) const;

  /// The failure for a response that lacks a field or has one of another type. Queries the member's
  /// version.
  failure unexpected_response(const json::exception& error) const;

 private:
  json request_json(const char* method, const std::string& path, const query& values) const;

  /// Sends a request and returns the body of the response. Whenever more of the body has arrived,
  /// `consume`, if it is set, is called with it, and may erase the part that it has handled.
  std::string send(const char* method, const std::string& target,
                   const std::function<void(std::string&)>& consume = {}) const;

  settings given_;
};

/// The control address to use without --at and $LIFERING_CONTROL: the only socket in
/// /run/lifering and $XDG_RUNTIME_DIR/lifering.
std::string default_address();

/// The parsed command line, and the HTTP client for the member that the command is sent to.
struct invocation {
  /// The arguments after the command's name, without options.
  std::vector<std::string> words;
  /// The arguments after `--`, for a command that runs another program.
  std::vector<std::string> after_dashes;
  std::set<std::string> switches;  ///< The command's switches that are on, such as --wait.
  std::string ring;                ///< The service that --ring names, or empty.
  bool as_json = false;
  std::chrono::milliseconds timeout{};  ///< From --timeout, or else the command's default.
  /// Sends the HTTP requests to the member that the command is meant for.
  client member{client::settings{}};
};

// Helpers for the output, and for reading the response from /status.

using text_table = std::vector<std::vector<std::string>>;

/// Prints aligned columns, with the first row as headings. A column that is empty in all other rows
/// is left out, so nothing is printed if there are only headings.
void print_table(const text_table& rows);

/// Prints `response` if --json was given, and otherwise `explanation`. Returns the exit code 0.
int print(const invocation& call, const json& response, const std::string& explanation);

/// Prints the field "warning" of a response to stderr, if it has one.
void print_warning_in(const json& response);

/// Joins the strings of a JSON array, with the separator between them.
std::string joined(const json& names, const char* separator = ", ");

/// The command `lifering why TARGET`, in a form that is safe to paste into a shell.
std::string why_command(const std::string& target);

/// The member of that name in a response from /status, or null if it is not present.
json member_in(const json& status, const std::string& name);

/// The problems in a response from /status, as one text.
std::string problems_of(const json& status);

/// What the members that are moving data report in a response from /status. Empty if none is.
std::string moves_in(const json& status);

/// Waits until all members have applied the named member's latest change to their rings, and checks
/// that the member is then in `phase`. Returns an empty string on success, and otherwise the
/// reason. Throws data_loss.
std::string await_confirmation(const invocation& call, const std::string& name,
                               const std::string& phase);

// The commands. Each returns the exit code.
int run_members(const invocation& call);
int run_status(const invocation& call);
/// `lifering why`: reports why a process is not a healthy member.
int run_why(const invocation& call);
/// `lifering keys`: lists or rotates the encryption keys.
int run_keys(const invocation& call);
/// `lifering rolling`: restarts the members one by one.
int run_rolling(const invocation& call);
/// `lifering owner`: reports which member owns a key.
int run_owner(const invocation& call);
/// `lifering pins`: lists the keys that are pinned to a member.
int run_pins(const invocation& call);
/// `lifering held`: lists the keys that the member holds by a lease.
int run_held(const invocation& call);
/// `lifering pin`: gives a key to a chosen member, overriding the hash ring.
int run_pin(const invocation& call);
/// `lifering unpin`: lets the hash ring choose a pinned key's owner again.
int run_unpin(const invocation& call);
/// `lifering dedicate`: lets a member take only the keys that are pinned to it.
int run_dedicate(const invocation& call);
/// `lifering balancer`: pauses or resumes the load balancing on all members.
int run_balancer(const invocation& call);
/// `lifering watch`: prints the member's events as they happen.
int run_watch(const invocation& call);
/// `lifering drain`: moves a member's keys to the other members.
int run_drain(const invocation& call);
/// `lifering uncordon`: lets a drained member acquire its keys again.
int run_uncordon(const invocation& call);
int run_leave(const invocation& call);
int run_join(const invocation& call);
/// `lifering force-leave`: declares that a failed member won't return.
int run_force_leave(const invocation& call);
/// `lifering log`: sets the member's log level.
int run_log(const invocation& call);

}  // namespace cli
