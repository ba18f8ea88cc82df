// lifering rolling: drains and restarts one member after the other, as long as the cluster is
// healthy.
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <thread>

#include "base/address_text.hpp"
#include "cli.hpp"

namespace cli {
namespace {

using string_list = std::vector<std::string>;

/// Whether the cluster is healthy enough to drain or restart the next member. We tolerate one
/// problem: that members have different rings while the ring keeps changing, for example because of
/// the load balancer. Waiting for that to end could take forever.
bool is_healthy(const json& status) {
  // /status reports all differences between the members' rings and member lists as one problem.
  const bool tolerates_differing_views =
      status.value("changing", false) && !status.at("differing").empty();
  return status.at("problems").size() == (tolerates_differing_views ? 1 : 0);
}

/// An observer, such as a front-end, owns no keys. It is restarted only if the command names it,
/// and otherwise may come and go during the rolling restart.
bool is_observer(const json& member) {
  return member.at("weight") == 0;
}

/// Why the member must not stop for a restart, or an empty string if it may.
std::string reason_to_keep_running(const json& status, const std::string& name) {
  const auto indispensable = status.value("indispensable", string_list());
  if (std::ranges::count(indispensable, name) == 0) return "";
  if (status.contains("lacking_room") && !status.at("lacking_room").empty())
    return "restarting " + name +
           " fills the handoff maps of other members, so that they reject new keys";
  return "restarting " + name +
         " takes other members below their quorum, so that they stop serving";
}

std::string host_of(const json& member) {
  return lifering::base::host_part(member.value("address", ""));
}

/// Whether the text is safe to put into a command. Members choose their own names, and the command
/// may pass its arguments to a Unix shell, as ssh does.
bool is_safe_in_command(const std::string& text) {
  if (text.starts_with('-') || lifering::base::in_one_line(text) != text) return false;
  return std::ranges::all_of(text, [](unsigned char c) {
    return c >= 0x80 || std::isalnum(c) != 0 ||
           std::string_view("._-:@%").find(static_cast<char>(c)) != std::string_view::npos;
  });
}

/// The restart command, with {name} and {host} replaced by those of the member.
string_list command_for(const json& member, string_list command) {
  const std::pair<std::string, std::string> placeholders[] = {{"{name}", member.value("name", "")},
                                                              {"{host}", host_of(member)}};
  for (auto& word : command) {
    for (const auto& [placeholder, value] : placeholders) {
      for (auto at = word.find(placeholder); at != word.npos; at = word.find(placeholder, at)) {
        if (!is_safe_in_command(value))
          throw failure(exit_failed, '"' + value +
                                         "\" cannot be safely substituted into a command; use a "
                                         "script that reads $LIFERING_MEMBER instead");
        word.replace(at, placeholder.size(), value);
      }
    }
  }
  return command;
}

/// Waits for the child, and returns its wait status. After the timeout, it sends the child SIGTERM
/// and throws.
int await_exit(pid_t child, std::chrono::milliseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  int status = 0;
  while (::waitpid(child, &status, WNOHANG) == 0) {
    if (std::chrono::steady_clock::now() >= deadline) {
      ::kill(child, SIGTERM);
      throw failure(exit_failed, "the restart command did not exit within --timeout");
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return status;
}

/// Runs the command to its end. Its output goes to stderr, so that stdout holds only our lines.
void execute(string_list command, std::chrono::milliseconds timeout) {
  std::vector<char*> arguments;
  for (auto& word : command)
    arguments.push_back(word.data());
  arguments.push_back(nullptr);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, STDERR_FILENO, STDOUT_FILENO);
  pid_t child = 0;
  const int error =
      ::posix_spawnp(&child, arguments[0], &actions, nullptr, arguments.data(), environ);
  ::posix_spawn_file_actions_destroy(&actions);
  if (error != 0)
    throw failure(exit_failed, "failed to run " + command[0] + ": " + std::strerror(error));
  const int status = await_exit(child, timeout);
  if (WIFSIGNALED(status))
    throw failure(exit_failed,
                  command[0] + " was terminated by signal " + std::to_string(WTERMSIG(status)));
  if (status != 0)
    throw failure(exit_failed,
                  command[0] + " exited with status " + std::to_string(WEXITSTATUS(status)));
}

class rolling_restart {
 public:
  explicit rolling_restart(const invocation& call)
      : call_(call), initial_status_(call.member.get("/status")), latest_status_(initial_status_) {}

  void run() {
    const auto names = plan();
    for (auto next = names.begin(); next != names.end(); ++next) {
      const auto target = member_in(latest_status_, *next);
      bool has_begun = false;
      try {
        if (target.is_null()) throw failure(exit_failed, "the member is no longer in the cluster");
        // The restarts so far may have raised the quorum.
        if (const auto reason = reason_to_keep_running(latest_status_, *next); !reason.empty())
          stop_unless_forced(reason);
        has_begun = true;
        restart(target);
      } catch (const failure& error) {
        const json remaining = string_list(next, names.end());
        throw failure(exit_failed,
                      "rolling restart stopped at " + *next + ": " + error.what() +
                          (has_begun ? undo_drain(target) : "") +
                          ". Remaining members: " + joined(remaining),
                      {{"remaining", remaining}});
      }
    }
    print(call_, {{"restarted", names}},
          "Restarted " + std::to_string(names.size()) + " of " +
              std::to_string(latest_status_.at("members").size()) + " members" +
              (latest_status_.value("well", false) ? "; the cluster is healthy." : "."));
  }

 private:
  /// The members to restart, in order. Throws if the restart must not begin.
  string_list plan() const {
    if (!is_healthy(initial_status_))
      throw failure(exit_try_again, "no members were restarted because the cluster is unhealthy: " +
                                        problems_of(initial_status_));
    const json& members = initial_status_.at("members");
    string_list names = call_.words;
    if (names.empty()) {
      for (const auto& each : members) {
        if (is_observer(each)) continue;
        names.push_back(each.value("name", ""));
        if (each.at("phase") == "serving") continue;
        throw failure(exit_try_again, "no members were restarted because " + names.back() + " is " +
                                          each.value("phase", "") +
                                          "; uncordon it, or specify the members to restart");
      }
      // The member whose control address we use is restarted last. If the new release is broken, we
      // can then still see the other members.
      std::stable_partition(names.begin(), names.end(),
                            [&](const auto& name) { return initial_status_.at("self") != name; });
    }
    for (const auto& name : names) {
      const auto member = member_in(initial_status_, name);
      if (member.is_null()) throw failure(exit_failed, "no active member is named \"" + name + '"');
      command_for(member, call_.after_dashes);
      const auto takes_over = [&name](const json& each) {
        return each.at("name") != name && each.at("phase") == "serving" && each.at("weight") > 0;
      };
      if (std::none_of(members.begin(), members.end(), takes_over))
        throw failure(
            exit_failed,
            "no members were restarted because no other member can take over the keys of " + name);
      const auto reason = reason_to_keep_running(initial_status_, name);
      if (!reason.empty() && !call_.switches.contains("--force"))
        throw failure(exit_failed, "no members were restarted because " + reason +
                                       "; add a member first, or accept the outage with --force");
    }
    return names;
  }

  void stop_unless_forced(const std::string& harm) const {
    if (!call_.switches.contains("--force"))
      throw failure(exit_failed, harm + " (--force would continue)");
    print_warning_in({{"warning", harm}});
  }

  /// The reason why the next step can't begin yet. Empty if it can.
  std::string reason_to_wait(const json& target, bool is_restarted) const {
    if (!is_healthy(latest_status_)) return problems_of(latest_status_);
    for (const auto& before : initial_status_.at("members")) {
      const auto name = before.value("name", "");
      const auto current = member_in(latest_status_, name);
      const bool is_target = target.at("name") == name;
      if (is_observer(before) && !is_target) continue;
      if (current.is_null()) return name + " has left and has not rejoined";
      // While a member is suspected, the next one may seem indispensable.
      if (is_restarted && current.value("state", "") == "suspect") return name + " is suspected";
      if (is_target && is_restarted && current.at("epoch") == target.at("epoch"))
        return "the old process is still running";
      const auto* wanted = is_target && !is_restarted ? "draining" : "serving";
      if ((is_target || before.at("phase") == "serving") && current.at("phase") != wanted)
        return name + " is " + current.value("phase", "");
    }
    if (std::string moves = moves_in(latest_status_); !moves.empty()) return moves;
    if (is_restarted && latest_status_.value("well", false)) return "";
    return await_confirmation(call_, target.value("name", ""),
                              is_restarted ? "serving" : "draining");
  }

  /// Waits until the target is drained or, with `is_restarted`, serves again. Throws on a timeout.
  void await_step(const json& target, bool is_restarted) {
    const auto deadline = std::chrono::steady_clock::now() + call_.timeout;
    const auto before = latest_status_;
    for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
      std::string reason;
      try {
        latest_status_ = call_.member.get("/status");
        reason = reason_to_wait(target, is_restarted);
      } catch (const data_loss& loss) {
        stop_unless_forced(loss.what());
      } catch (const failure& error) {
        reason = error.what();  // The member that we query may itself be restarting.
      }
      // Stop if a member other than the target has restarted, which shows as a new epoch. A member
      // that we restarted earlier may be crashing, and then we must not restart any more.
      for (const auto& current : latest_status_.at("members")) {
        const auto earlier = member_in(before, current.value("name", ""));
        if (current.at("name") != target.at("name") && !earlier.is_null() &&
            !is_observer(current) && current.at("epoch") != earlier.at("epoch"))
          throw failure(exit_failed, current.value("name", "") + " has restarted unexpectedly");
      }
      if (reason.empty()) return;
      if (std::chrono::steady_clock::now() >= deadline)
        throw failure(exit_failed,
                      (is_restarted ? "timed out waiting for recovery after the restart ("
                                    : "timed out waiting for the drain to complete (") +
                          reason + ')');
    }
  }

  void restart(const json& target) try {
    const auto name = target.value("name", "");
    call_.member.post("/phase", {{"name", name}, {"phase", "draining"}});
    await_step(target, false);
    report(name, "drained");
    ::setenv("LIFERING_MEMBER", name.c_str(), 1);
    ::setenv("LIFERING_MEMBER_HOST", host_of(target).c_str(), 1);
    execute(command_for(target, call_.after_dashes), call_.timeout);
    await_step(target, true);
    report(name, "restarted");
  } catch (const json::exception& error) {  // The member that we query may have just been upgraded.
    throw call_.member.unexpected_response(error);
  }

  /// Called after a failed step. If the member that we drained is still the old process, this lets
  /// it serve again. Returns a text for the end of the error message, which says what became of it.
  std::string undo_drain(const json& target) const try {
    const auto name = target.value("name", "");
    const json status = call_.member.get("/status");
    const auto current = member_in(status, name);
    if (current.is_null() || current.at("epoch") != target.at("epoch"))
      return ". Run " + why_command(name) + " for details";
    if (target.at("phase") != "serving") return "";
    // Uncordoning would also make a cache without a majority split, which an operator must decide.
    for (const json& each : status.value("services", json::array())) {
      if (each.at("name") == name && each.value("report", "").find("uncordon") != std::string::npos)
        return ". The member stays drained; run lifering status for details";
    }
    call_.member.post("/phase", {{"name", name}, {"phase", "serving"}});
    return ". The member was uncordoned";
  } catch (const failure&) {
    return ". Run lifering status for details";
  } catch (const json::exception&) {
    return ". The member may not have been uncordoned; check with lifering status";
  }

  void report(const std::string& name, const std::string& step) const {
    print(call_, {{"name", name}, {"step", step}}, name + ": " + step);
  }

  const invocation& call_;
  const json initial_status_;  ///< The response from /status before the first restart.
  json latest_status_;         ///< The most recent response from /status.
};

}  // namespace

/// `lifering rolling`: restarts the members one by one.
int run_rolling(const invocation& call) {
  if (call.after_dashes.empty())
    throw failure(exit_usage,
                  "missing restart command; for example: lifering rolling -- ssh {host} systemctl "
                  "restart lifering");
  rolling_restart(call).run();
  return 0;
}

}  // namespace cli
