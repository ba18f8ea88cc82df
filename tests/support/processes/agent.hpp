// Test helpers that run lifering-agent as separate processes.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "support/assertions/eventually.hpp"
#include "support/processes/json.hpp"
#include "support/processes/process.hpp"

namespace lifering_test {

/// How long a test waits for what must come. Generous: ten processes may share one busy core.
inline constexpr std::chrono::seconds agent_patience{60};

/// The default bind address: any free port on a loopback address that no other test uses, so that
/// no other test takes an agent's port while it restarts.
std::string any_port();

/// One agent of cluster "test" on loopback with the local profile; with that for a LAN, whose
/// timeouts are longer, under a sanitizer.
class agent {
 public:
  using words = std::vector<std::string>;

  /// Starts the agent and waits for its `ready` event. `more` are further arguments, of which later
  /// ones win. If the port in `bind` is taken, this waits until it is free. `runner` is a command
  /// prefix, such as /usr/bin/env NAME=VALUE.
  agent(const std::string& name, const words& seeds = {}, const words& more = {},
        const std::string& bind = any_port(), const words& runner = {});

  const std::string& name() const { return name_; }
  const std::string& address() const { return address_; }
  process& child() { return *process_; }

  /// Sends one command, and returns its response.
  json run_command(const std::string& command);

  /// One of its counters or gauges.
  double stat(const std::string& name) { return run_command("stats")["stats"][name].number(); }

  std::string fingerprint() { return run_command("fingerprint")["fingerprint"].text(); }
  std::size_t member_count() { return run_command("members")["members"].size(); }

  /// The epoch of each member that the agent sees, by name.
  std::map<std::string, double> epochs();

  std::string owner(const std::string& key) { return run_command("owner " + key)["owner"].text(); }

  /// Waits for an event about a member after the first `since` lines; throws if none comes.
  json wait_for_event(const std::string& kind, const std::string& member, std::size_t since = 0);

  /// The kinds of all events about a member so far, in order.
  words events_of(const std::string& member);

  /// As events_of(), without suspicions, which a busy machine may cause and which move no key.
  words changes_of(const std::string& member);

  /// changes_of() for every member that had an event.
  std::map<std::string, words> all_changes();

  /// How many events of that kind about that member there were so far.
  std::size_t count_events(const std::string& kind, const std::string& member);

  /// Whether the agent is still `joining`, although no argument keeps it in that phase.
  bool is_about_to_serve();

  std::size_t line_count() { return process_->lines().size(); }

  /// Kills the agent with SIGKILL.
  void kill();

  int exit_code();

 private:
  /// The member events by line number. A peer may or may not see a new process while that is still
  /// `joining`, so the update with which it begins to serve is left out.
  const std::map<std::size_t, json>& member_events();

  std::string name_;
  bool serves_when_joined_;
  std::unique_ptr<process> process_;
  std::string address_;
  // Each line is parsed only once, or a test would use more CPU time than all its agents.
  std::size_t parsed_lines_ = 0;
  std::map<std::size_t, json> member_events_;
  std::map<std::string, std::string> phases_;
};

using agents = std::vector<std::unique_ptr<agent>>;

/// `count` agents named n0, n1, ... that have joined through the first, all seeing all.
agents form_cluster(std::size_t count, const agent::words& more = {});

/// Waits until all agents see the same instances of `count` members and have the same ring; throws
/// otherwise. The ring checksum alone wouldn't show a restart.
void await_agreement(const agents& all, std::size_t count);

}  // namespace lifering_test
