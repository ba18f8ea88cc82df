#include "support/processes/agent.hpp"

#include <signal.h>

#include <algorithm>
#include <iostream>
#include <optional>
#include <set>
#include <stdexcept>
#include <utility>

#include "support/assertions/sanitized.hpp"
#include "support/members/own_host.hpp"

namespace lifering_test {
namespace {

std::vector<std::string> command_line(const std::string& name, const agent::words& seeds,
                                      const agent::words& more, const std::string& bind,
                                      const agent::words& runner) {
  // Under a sanitizer a process may stand still for as long as the local profile takes to fail it.
  constexpr const char* profile = is_sanitized ? "lan" : "local";
  agent::words result = runner;
  for (const auto* word :
       {LIFERING_AGENT, "--cluster", "test", "--log", "warning", "--profile", profile, "--name"}) {
    result.push_back(word);
  }
  result.insert(result.end(), {name, "--bind", bind});
  // Most of a sanitized agent's time would go into its ring, which has its own tests.
  const auto is_placement = [](const std::string& word) { return word.starts_with("--placement"); };
  if (is_sanitized && std::ranges::none_of(more, is_placement))
    result.push_back("--segment-bits=12");
  for (const auto& seed : seeds) {
    result.push_back("--seeds");
    result.push_back(seed);
  }
  if (!bind.starts_with("127.") && !bind.starts_with("[::1]")) {
    const auto lacks = [&](const char* flag) {
      return std::ranges::none_of(more, [&](const auto& word) { return word.starts_with(flag); });
    };
    if (lacks("--allow") && lacks("--key-file")) result.push_back("--allow=0.0.0.0/0,::/0");
    if (seeds.empty() && lacks("--quorum")) result.push_back("--quorum=1");
  }
  result.insert(result.end(), more.begin(), more.end());
  return result;
}

bool is_response(const std::string& line) {
  return !line.starts_with("{\"event\":");
}

bool is_suspicion(const std::string& kind) {
  return kind == "suspected" || kind == "recovered";
}

}  // namespace

std::string any_port() {
  return own_host() + ":0";
}

agent::agent(const std::string& name, const words& seeds, const words& more,
             const std::string& bind, const words& runner)
    : name_(name), serves_when_joined_(std::ranges::none_of(more, [](const std::string& word) {
        return word == "--not-ready" || word.starts_with("--quorum");
      })) {
  const auto is_ready = [](const std::string& line) {
    return line.starts_with("{\"event\":\"ready\"");
  };
  std::optional<std::string> ready;
  // Another process may be using the earlier instance's port for an outgoing connection.
  const auto is_taken = [&] {
    return process_->errors().find("address already in use") != std::string::npos;
  };
  eventually([&] {
    process_ = std::make_unique<process>(command_line(name, seeds, more, bind, runner));
    ready = process_->wait_for_line(is_ready, agent_patience);
    return ready || !is_taken();
  });
  if (!ready) throw std::runtime_error(name + " is not ready; stderr:  " + process_->errors());
  address_ = json::parse(*ready)["address"].text();
}

json agent::run_command(const std::string& command) {
  const std::size_t before = line_count();
  process_->write(command + '\n');
  const auto response = process_->wait_for_line(is_response, agent_patience, before);
  if (!response) {
    throw std::runtime_error(name_ + " does not respond to " + command +
                             "; stderr: " + process_->errors());
  }
  return json::parse(*response);
}

std::map<std::string, double> agent::epochs() {
  std::map<std::string, double> result;
  const json response = run_command("members");
  for (const json& each : response["members"].items())
    result.emplace(each["name"].text(), each["epoch"].number());
  return result;
}

const std::map<std::size_t, json>& agent::member_events() {
  for (const auto& lines = process_->lines(); parsed_lines_ < lines.size(); ++parsed_lines_) {
    const std::string& line = lines[parsed_lines_];
    if (line.find("this member is joining") != line.npos) phases_.emplace(name_, "joining");
    if (is_response(line) || line.find("\"member\":") == line.npos) continue;
    const json event = json::parse(line);
    const std::string phase = event["member"]["phase"].text();
    // A refutation can show the new phase just before the update does.
    const bool begins_to_serve =
        !is_suspicion(event["event"].text()) &&
        std::exchange(phases_[event["member"]["name"].text()], phase) == "joining" &&
        phase == "serving" && event["event"].text() == "updated";
    if (!begins_to_serve) member_events_.emplace(parsed_lines_, event);
  }
  return member_events_;
}

json agent::wait_for_event(const std::string& kind, const std::string& member, std::size_t since) {
  std::optional<json> found;
  eventually([&] {
    for (const auto& [line, event] : member_events()) {
      if (found || line < since) continue;
      if (event["event"].text() == kind && event["member"]["name"].text() == member) found = event;
    }
    return found.has_value();
  });
  if (found) return *found;
  std::string events;
  for (const auto& each : process_->lines())
    events += "\n  " + each;
  throw std::runtime_error(name_ + " never reported:  " + kind + ' ' + member +
                           "; stdout:" + events);
}

agent::words agent::events_of(const std::string& member) {
  words kinds;
  for (const auto& [line, event] : member_events())
    if (event["member"]["name"].text() == member) kinds.push_back(event["event"].text());
  return kinds;
}

agent::words agent::changes_of(const std::string& member) {
  auto events = events_of(member);
  std::erase_if(events, is_suspicion);
  return events;
}

std::map<std::string, agent::words> agent::all_changes() {
  std::map<std::string, words> all;
  for (const auto& [line, event] : member_events()) {
    if (is_suspicion(event["event"].text())) continue;
    all[event["member"]["name"].text()].push_back(event["event"].text());
  }
  return all;
}

std::size_t agent::count_events(const std::string& kind, const std::string& member) {
  return static_cast<std::size_t>(std::ranges::count(events_of(member), kind));
}

bool agent::is_about_to_serve() {
  if (!serves_when_joined_) return false;
  const json response = run_command("members");
  for (const json& each : response["members"].items())
    if (each["name"].text() == name_) return each["phase"].text() == "joining";
  return false;
}

void agent::kill() {
  process_->signal(SIGKILL);
  process_->wait(agent_patience);
}

int agent::exit_code() {
  const auto code = process_->wait(agent_patience);
  if (!code) throw std::runtime_error(name_ + " does not end");
  // Most likely a sanitizer's report, which explains the failed check.
  if (*code > 2 && *code <= 128)
    std::cerr << name_ << " wrote to stderr: " << process_->errors() << '\n';
  return *code;
}

agents form_cluster(std::size_t count, const agent::words& more) {
  agents all;
  for (std::size_t i = 0; i < count; ++i) {
    const agent::words seeds = i == 0 ? agent::words{} : agent::words{all[0]->address()};
    all.push_back(std::make_unique<agent>("n" + std::to_string(i), seeds, more));
  }
  await_agreement(all, count);
  return all;
}

void await_agreement(const agents& all, std::size_t count) {
  const auto agree = [&] {
    if (std::ranges::any_of(all, &agent::is_about_to_serve)) return false;
    std::set<std::string> fingerprints;
    for (const auto& each : all)
      fingerprints.insert(each->fingerprint());
    // Member lists are long, so they are compared only once the rings are equal.
    if (fingerprints.size() != 1) return false;
    std::set<std::map<std::string, double>> views;
    for (const auto& each : all)
      views.insert(each->epochs());
    return views.size() == 1 && views.begin()->size() == count;
  };
  if (eventually(agree)) return;
  std::string report = "the agents do not agree on " + std::to_string(count) + " members";
  for (const auto& each : all) {
    report += '\n' + each->name() + " has the ring " + each->fingerprint() + " and knows";
    for (const auto& [name, epoch] : each->epochs())
      report += ' ' + name + '@' + std::to_string(static_cast<std::uint64_t>(epoch));
    report += '\n' + each->child().errors();
  }
  throw std::runtime_error(report);
}

}  // namespace lifering_test
