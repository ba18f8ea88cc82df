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
#include <iostream>
#include <thread>

#include "cli.hpp"

namespace cli {
namespace {

using words = std::vector<std::string>;

/// Views differ for as long as a cluster keeps changing, as it does under a balancer or while
/// members warm up. That must not hold a restart up, so each step waits for its own change only.
bool is_healthy(const json& status) {
  // All members with another view make one problem together.
  const bool is_excused = status.value("changing", false) && !status.at("differing").empty();
  return status.at("problems").size() == (is_excused ? 1 : 0);
}

/// Such a member, a front-end for example, owns no keys. It is restarted only if it is named, and
/// otherwise may come and go during the restart.
bool has_no_weight(const json& member) {
  return member.at("weight") == 0;
}

std::string host_of(const json& member) {
  auto host = member.value("address", "");
  host.erase(std::min(host.rfind(':'), host.size()));
  std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
  return host;
}

/// Whether the text is safe to put into a command. Members choose their own names, and the command
/// may hand its words to a shell, as ssh does.
bool is_plain_word(const std::string& text) {
  return !text.starts_with('-') && std::ranges::all_of(text, [](unsigned char c) {
    return std::isalnum(c) != 0 ||
           std::string_view("._-:@%").find(static_cast<char>(c)) != std::string_view::npos;
  });
}

words command_for(const json& member, words command) {
  const std::pair<std::string, std::string> placeholders[] = {{"{name}", member.value("name", "")},
                                                              {"{host}", host_of(member)}};
  for (auto& word : command) {
    for (const auto& [placeholder, value] : placeholders) {
      for (auto at = word.find(placeholder); at != word.npos; at = word.find(placeholder, at)) {
        if (!is_plain_word(value))
          throw failure(
              exit_failed,
              '"' + value +
                  "\" is not safe in a command; let a script read $LIFERING_MEMBER instead");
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
      throw failure(exit_failed, "the command did not end within --timeout");
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return status;
}

/// Runs the command to its end. Its output goes to stderr, so that stdout holds only our lines.
void execute(words command, std::chrono::milliseconds timeout) {
  std::vector<char*> arguments;
  for (auto& word : command)
    arguments.push_back(word.data());
  arguments.push_back(nullptr);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, STDERR_FILENO, STDOUT_FILENO);
  const auto on_sigpipe = std::signal(SIGPIPE, SIG_DFL);  // The child would inherit SIG_IGN.
  pid_t child = 0;
  const int error =
      ::posix_spawnp(&child, arguments[0], &actions, nullptr, arguments.data(), environ);
  std::signal(SIGPIPE, on_sigpipe);
  ::posix_spawn_file_actions_destroy(&actions);
  if (error != 0) throw failure(exit_failed, command[0] + " can't be run: " + std::strerror(error));
  const int status = await_exit(child, timeout);
  if (WIFSIGNALED(status))
    throw failure(exit_failed,
                  command[0] + " was ended by signal " + std::to_string(WTERMSIG(status)));
  if (status != 0)
    throw failure(exit_failed, command[0] + " exited with " + std::to_string(WEXITSTATUS(status)));
}

class rolling_restart {
 public:
  explicit rolling_restart(const invocation& call)
      : call_(call), initial_(call.member.get("/status")), latest_(initial_) {}

  void run() {
    const auto names = plan();
    for (auto next = names.begin(); next != names.end(); ++next) {
      const auto old = member_in(latest_, *next);
      try {
        if (old.is_null()) throw failure(exit_failed, "it is gone");
        restart(old);
      } catch (const failure& error) {
        const json remaining = words(next, names.end());
        throw failure(exit_failed,
                      "stopped at " + *next + ": " + error.what() +
                          (old.is_null() ? "" : undo_drain(old)) +
                          ". Still to do: " + joined(remaining),
                      {{"remaining", remaining}});
      }
    }
    print(call_, {{"restarted", names}},
          "Restarted " + std::to_string(names.size()) + " of " +
              std::to_string(latest_.at("members").size()) + " members" +
              (latest_.value("well", false) ? "; all agree." : "."));
  }

 private:
  /// The members to restart, in order. Throws if the restart must not begin.
  words plan() const {
    if (!is_healthy(initial_))
      throw failure(exit_try_again, "nothing was restarted, since " + problems_of(initial_));
    words names = call_.words;
    if (names.empty()) {
      for (const auto& each : initial_.at("members")) {
        if (has_no_weight(each)) continue;
        names.push_back(each.value("name", ""));
        if (each.at("phase") == "serving") continue;
        throw failure(exit_try_again, "nothing was restarted, since " + names.back() + " is " +
                                          each.value("phase", "") +
                                          "; make it ready, or name the members to restart");
      }
      // The member that we ask comes last. If the new release is broken, we can still see the
      // others.
      std::stable_partition(names.begin(), names.end(),
                            [&](const auto& name) { return initial_.at("self") != name; });
    }
    for (const auto& name : names) {
      const auto member = member_in(initial_, name);
      if (member.is_null())
        throw failure(exit_failed, "no present member is called \"" + name + '"');
      command_for(member, call_.rest);
      const auto takes_over = [&name](const json& each) {
        return each.at("name") != name && each.at("phase") == "serving" && each.at("weight") > 0;
      };
      if (std::none_of(initial_.at("members").begin(), initial_.at("members").end(), takes_over))
        throw failure(exit_failed, "nothing was restarted, since only " + name + " owns keys");
    }
    return names;
  }

  /// The reason why the next step can't begin yet. Empty if it can.
  std::string obstacle(const json& old, bool is_restarted) const {
    if (!is_healthy(latest_)) return problems_of(latest_);
    for (const auto& before : initial_.at("members")) {
      const auto name = before.value("name", "");
      const auto now = member_in(latest_, name);
      const bool is_its_turn = old.at("name") == name;
      if (has_no_weight(before) && !is_its_turn) continue;
      if (now.is_null()) return name + " has left and is not back";
      if (is_its_turn && is_restarted && now.at("epoch") == old.at("epoch"))
        return "the old process still runs";
      const auto* wanted = is_its_turn && !is_restarted ? "draining" : "serving";
      if ((is_its_turn || before.at("phase") == "serving") && now.at("phase") != wanted)
        return name + " is " + now.value("phase", "");
    }
    if (is_restarted && latest_.value("well", false)) return "";
    return unconfirmed_change(call_, old.value("name", ""), is_restarted ? "serving" : "draining");
  }

  void await(const json& old, bool is_restarted) {
    const auto deadline = std::chrono::steady_clock::now() + call_.timeout;
    const auto before = latest_;
    for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
      std::string reason;
      try {
        latest_ = call_.member.get("/status");
        reason = obstacle(old, is_restarted);
      } catch (const failure& error) {
        reason = error.what();  // The member that we ask may be the one that restarts.
      }
      for (const auto& now : latest_.at("members")) {  // A new release may crash after its start.
        const auto then = member_in(before, now.value("name", ""));
        if (now.at("name") != old.at("name") && !then.is_null() && !has_no_weight(now) &&
            now.at("epoch") != then.at("epoch"))
          throw failure(exit_failed, now.value("name", "") + " has restarted out of turn");
      }
      if (reason.empty()) return;
      if (std::chrono::steady_clock::now() >= deadline)
        throw failure(exit_failed, "at the end of --timeout, " + reason);
    }
  }

  void restart(const json& old) {
    const auto name = old.value("name", "");
    call_.member.post("/phase", {{"name", name}, {"phase", "draining"}});
    await(old, false);
    report(name, "drained");
    ::setenv("LIFERING_MEMBER", name.c_str(), 1);
    ::setenv("LIFERING_MEMBER_HOST", host_of(old).c_str(), 1);
    execute(command_for(old, call_.rest), call_.timeout);
    await(old, true);
    report(name, "restarted");
  }

  /// Gives the old process its keys back if it still runs, and returns the part of the error
  /// message that says whether it did.
  std::string undo_drain(const json& old) const try {
    const auto name = old.value("name", "");
    const auto now = member_in(call_.member.get("/status"), name);
    if (now.is_null() || now.at("epoch") != old.at("epoch")) return "; see " + why_command(name);
    if (old.at("phase") != "serving") return "";
    call_.member.post("/phase", {{"name", name}, {"phase", "serving"}});
    return "; it serves again";
  } catch (const failure&) {
    return "; see lifering status";
  }

  void report(const std::string& name, const std::string& step) const {
    print(call_, {{"name", name}, {"step", step}}, name + ": " + step);
    std::cout.flush();
  }

  const invocation& call_;
  const json initial_;  ///< The answer of /status before the first restart.
  json latest_;         ///< The most recent answer of /status.
};

}  // namespace

int run_rolling(const invocation& call) {
  if (call.rest.empty())
    throw failure(exit_usage,
                  "the command is missing; for example: lifering rolling -- ssh {host} systemctl "
                  "restart lifering");
  rolling_restart(call).run();
  return 0;
}

}  // namespace cli
