#include "support/processes/event_checks.hpp"

#include <algorithm>
#include <iomanip>
#include <sstream>
#include <stdexcept>
#include <thread>

#include "support/assertions/catch.hpp"

namespace lifering_test {
namespace {

/// The agent's member events with their ages in seconds, for the message of a failed check.
std::string history_of(agent& of) {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  std::ostringstream text;
  text << std::fixed << std::setprecision(2);
  for (const auto& line : of.child().lines()) {
    if (!line.starts_with("{\"event\":")) continue;
    const json event = json::parse(line);
    if (!event.has("member")) continue;
    text << "\n  " << event["t"].number() - std::chrono::duration<double>(now).count() << ' '
         << event["event"].text() << ' ' << event["member"]["name"].text();
  }
  return text.str();
}

}  // namespace

void await_changes(const agents& by, const std::string& about, std::size_t count) {
  for (const auto& each : by) {
    if (each->name() == about) continue;
    if (!eventually([&] { return each->changes_of(about).size() >= count; })) {
      throw std::runtime_error(each->name() + " does not see what happens to " + about + ':' +
                               history_of(*each));
    }
  }
}

void check_events(const agents& all, const std::string& about, const agent::words& events) {
  await_changes(all, about, events.size());
  for (const auto& each : all) {
    if (each->name() == about) continue;
    const auto reported = each->changes_of(about);
    INFO(each->name() << " about " << about);
    INFO(each->name() << " reported:" << (reported == events ? "" : history_of(*each)));
    CHECK(reported == events);
  }
}

namespace {

/// The agent's events about all members but the named ones.
std::map<std::string, agent::words> events_by_member(agent& by, const agent::words& excluded) {
  auto by_member = by.all_changes();
  for (const auto& name : excluded)
    by_member.erase(name);
  return by_member;
}

/// The expected events: one `joined` for every other agent but the named ones.
std::map<std::string, agent::words> expected_joins(const agents& all, const agent& by,
                                                   const agent::words& excluded) {
  std::map<std::string, agent::words> by_member;
  for (const auto& about : all) {
    if (about.get() != &by) by_member[about->name()] = {"joined"};
  }
  for (const auto& name : excluded)
    by_member.erase(name);
  return by_member;
}

void check_joins(const agents& all, const agent::words& excluded, bool with_updates) {
  for (const auto& by : all) {
    const auto expected = expected_joins(all, *by, excluded);
    eventually([&] {
      const auto seen = events_by_member(*by, excluded);
      const auto has_come = [&](const auto& each) { return seen.contains(each.first); };
      return std::all_of(expected.begin(), expected.end(), has_come);
    });
    auto by_member = events_by_member(*by, excluded);
    if (with_updates) {
      for (auto& [about, events] : by_member)
        std::erase(events, "updated");
      std::erase_if(by_member, [](const auto& each) { return each.second.empty(); });
    }
    INFO(by->name() << " reported:" << (by_member == expected ? "" : history_of(*by)));
    CHECK(by_member == expected);
  }
  check_no_self_removal(all);
}

}  // namespace

void check_only_joins(const agents& all, const agent::words& excluded) {
  check_joins(all, excluded, false);
}

void check_only_joins_and_updates(const agents& all, const agent::words& excluded) {
  check_joins(all, excluded, true);
}

void check_no_self_removal(const agents& all) {
  for (const auto& each : all) {
    CHECK(each->count_events("failed", each->name()) == 0);
    CHECK(each->count_events("left", each->name()) == 0);
  }
}

void sleep_for(std::chrono::milliseconds time) {
  std::this_thread::sleep_for(time);
}

}  // namespace lifering_test
