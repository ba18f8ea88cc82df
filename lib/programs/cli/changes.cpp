// The commands that change a member.
#include <algorithm>
#include <iostream>
#include <thread>

#include "cli.hpp"
#include "common/escape.hpp"

namespace cli {
namespace {

/// Sends a POST request that also tells the member how long the command may take.
json post_with_timeout(const invocation& call, const std::string& path, client::query query = {}) {
  query.emplace("timeout_ms", std::to_string(call.timeout.count()));
  return call.member.post(path, query);
}

/// Explains why the named member has not yet finished draining or returning to serving, or returns
/// an empty string if it has. Other faults of the cluster are ignored, since members are often
/// drained because of a fault.
std::string reason_to_wait(const invocation& call, const std::string& name,
                           const std::string& phase, bool is_last_try) {
  const json status = call.member.get("/status");
  const json member = member_in(status, name);
  const std::string current_phase = member.is_null() ? "gone" : member.value("phase", "");
  const json below_quorum = status.value("below_quorum", json::array());
  if (is_last_try && current_phase != phase && phase == "serving" &&
      std::find(below_quorum.begin(), below_quorum.end(), name) != below_quorum.end()) {
    // A script would retry after `exit_try_again`, and its second request would override the
    // quorum.
    throw failure(exit_failed, name + " is uncordoned, but below its quorum; start more members, " +
                                   "or uncordon it again to serve without them");
  }
  if (current_phase != phase) return name + " is " + current_phase;
  for (const char* field : {"unresponsive", "rebalancing"}) {
    for (const auto& each : status.at(field))
      if (each == name) return problems_of(status);
  }
  if (std::ranges::contains(status.value("moving", std::vector<std::string>()), name))
    return moves_in(status);
  return await_confirmation(call, name, phase);
}

/// Drains the member named on the command line, or lets it serve again. The member to which we are
/// connected passes the request on.
int change_phase_of_named(const invocation& call, const std::string& phase) {
  const auto& name = call.words[0];
  const auto deadline = std::chrono::steady_clock::now() + call.timeout;
  const auto response = call.member.post("/phase", {{"name", name}, {"phase", phase}});
  print_warning_in(response);
  if (!call.switches.contains("--wait"))
    return print(
        call, response,
        (phase == "draining" ? "Sent the drain request to " : "Sent the uncordon request to ") +
            name + '.');
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    const bool is_last_try = std::chrono::steady_clock::now() >= deadline;
    const auto reason = reason_to_wait(call, name, phase, is_last_try);
    if (reason.empty())
      return print(call, response,
                   name + " is " + phase + ". All members have updated their hash ring.");
    if (is_last_try)
      throw failure(exit_try_again,
                    "timed out waiting for " + name + " to complete the request: " + reason);
  }
}

/// Drains a member, or lets it serve again: the one named on the command line, or else the one to
/// which we are connected.
int change_phase(const invocation& call, const std::string& path, const std::string& phase) try {
  if (!call.words.empty()) return change_phase_of_named(call, phase);
  const bool wait = call.switches.contains("--wait");
  const auto response = post_with_timeout(call, path, {{"wait", wait ? "1" : "0"}});
  print_warning_in(response);
  const char* ending = wait ? ". All members have updated their hash ring." : ".";
  return print(call, response,
               response.value("name", "") + " is " + response.value("phase", "") + ending);
} catch (const failure& error) {
  print_warning_in(error.details);  // A drain takes effect even if the wait for it times out.
  throw;
}

/// Prints the member's warning, if its leave will stop the service.
void warn_before_leave(const invocation& call) try {
  print_warning_in(call.member.post("/leave", {{"dry_run", "1"}}));
} catch (const failure& error) {
  // A member that doesn't know the parameter rejects the request, and must still be able to leave.
  if (error.exit_code != exit_usage) throw;
}

int print_new_owner(const invocation& call, const json& response, const std::string& change) {
  const std::string owner = response.at("owner").is_null()
                                ? "The key currently has no owner."
                                : "The key is now owned by " + response.value("owner", "") + '.';
  return print(call, response, call.words[0] + change + ". " + owner);
}

}  // namespace

void print_warning_in(const json& response) {
  if (const std::string warning = response.value("warning", ""); !warning.empty())
    std::cerr << "lifering: warning: " << programs::escape(warning) << '\n';
}

/// `lifering drain`: moves a member's keys to the other members.
int run_drain(const invocation& call) {
  return change_phase(call, "/drain", "draining");
}

/// `lifering uncordon`: lets a drained member acquire its keys again.
int run_uncordon(const invocation& call) {
  return change_phase(call, "/uncordon", "serving");
}

/// `lifering pin`: gives a key to a chosen member, overriding the hash ring.
int run_pin(const invocation& call) {
  const auto& name = call.words[1];
  const auto response = post_with_timeout(call, "/pin", {{"key", call.words[0]}, {"member", name}});
  print_new_owner(call, response, " is pinned to " + name);
  if (call.as_json) return 0;
  if (response.at("owner") != name)
    print(call, response,
          "The pin is in effect only when " + name + " is serving and has a nonzero weight.");
  return print(call, response,
               "The pin survives a restart of " + name + " only if that member uses --pins-file.");
}

/// `lifering unpin`: lets the hash ring choose a pinned key's owner again.
int run_unpin(const invocation& call) {
  const auto response = post_with_timeout(call, "/unpin", {{"key", call.words[0]}});
  return print_new_owner(
      call, response,
      response.value("was_pinned", true) ? " is no longer pinned" : " was not pinned");
}

/// `lifering dedicate`: lets a member take only the keys that are pinned to it.
int run_dedicate(const invocation& call) {
  const bool off = call.switches.contains("--off");
  const auto response =
      post_with_timeout(call, "/dedicate", {{"member", call.words[0]}, {"off", off ? "1" : "0"}});
  return print(call, response,
               call.words[0] + (off ? " now owns its normal share of keys."
                                    : " now owns only the keys that are pinned to it."));
}

/// `lifering balancer`: pauses or resumes the load balancing on all members.
int run_balancer(const invocation& call) {
  const auto& action = call.words[0];
  if (action != "pause" && action != "resume")
    throw failure(exit_usage,
                  "invalid balancer action \"" + action + "\": expected pause or resume");
  const auto response = call.member.post("/balancer/" + action);
  return print(call, response,
               std::string(action == "pause" ? "Paused" : "Resumed") + " load balancing on all " +
                   response.at("members").dump() + " members that have it enabled.");
}

int run_leave(const invocation& call) {
  warn_before_leave(call);
  const auto response = post_with_timeout(call, "/leave");
  const auto lagging = joined(response.at("lagging"));
  return print(
      call, response,
      response.value("name", "") + " has left" +
          (lagging.empty()
               ? "."
               : ". The following members did not confirm its removal from the hash ring: " +
                     lagging + '.'));
}

int run_join(const invocation& call) {
  const auto response = post_with_timeout(call, "/join", {{"seed", joined(call.words, ",")}});
  if (response.at("members") == 1)
    return print(
        call, response,
        "The member did not join a cluster because the specified seed is its own address.");
  return print(call, response,
               "The member is in a cluster of " + response.at("members").dump() + " members.");
}

/// `lifering force-leave`: declares that a failed member won't return.
int run_force_leave(const invocation& call) {
  const auto& name = call.words[0];
  return print(call, call.member.post("/force-leave", {{"name", name}}),
               name + " is now marked as left.");
}

/// `lifering log`: sets the member's log level.
int run_log(const invocation& call) {
  const auto& level = call.words[0];
  return print(call, call.member.post("/log", {{"level", level}}),
               "Log level set to " + level + '.');
}

}  // namespace cli
