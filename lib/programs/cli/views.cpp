// The commands that only read: members, owner, held, pins and watch.
#include <ctime>
#include <iomanip>
#include <iostream>
#include <sstream>

#include "cli.hpp"

namespace cli {
namespace {

/// Formats a number with that many decimal places, followed by its unit.
std::string decimal(double value, int places, std::string_view unit) {
  std::ostringstream text;
  text << std::fixed << std::setprecision(places) << value << unit;
  return text.str();
}

std::string age_text(double seconds) {
  if (seconds < 120) return decimal(std::max(0.0, seconds), 0, "s");
  if (seconds < 7200) return decimal(seconds / 60, 0, "m");
  return seconds < 172800 ? decimal(seconds / 3600, 0, "h") : decimal(seconds / 86400, 0, "d");
}

std::string event_text(const json& event) {
  const auto text = [&](const char* key) { return event.value(key, ""); };
  const auto time = event.at("t").get<std::time_t>();
  const auto kind = text("event");
  std::ostringstream line;
  line << std::put_time(std::gmtime(&time), "%FT%TZ  ") << std::left << std::setw(13) << kind;
  if (kind == "ring") {
    line << text("fingerprint") << ", " << decimal(100 * event.value("moved", 0.0), 1, "%")
         << " of the keys moved";
    if (text("before") == text("fingerprint") && event.value("moved", 0.0) == 0)
      line << " (state in memory may be reloaded)";
  } else if (const json member = event.value("member", json()); member.is_object()) {
    line << member.value("name", "") << " at " << member.value("address", "");
    const bool has_no_quorum = member.value("below_quorum", false);
    for (const std::string& field : event.value("changed", std::vector<std::string>())) {
      if (field == "below_quorum") {
        line << (has_no_quorum ? ", no quorum" : ", has its quorum");
      } else if (field != "phase" || !has_no_quorum) {
        line << ", " << field << ' '
             << programs::json_text(member.contains(field) ? member.at(field) : "changed");
      }
    }
  } else {  // The event has one of these three fields, unless it says that the member is ready.
    line << event.value("connectivity", event.value("cause", event.value("reason", "ready")));
  }
  return line.str();
}

}  // namespace

int run_members(const invocation& call) {
  const auto view =
      call.member.get("/members", {{"all", call.switches.contains("--all") ? "1" : "0"}});
  if (call.as_json) return print(call, view, "");
  const std::map<std::string, std::vector<double>> shares = call.member.get("/ring").at("shares");
  text_table rows{{"NAME", "STATE", "PHASE", "KEYS", "ADDRESS", "ZONE", "SERVICE", "SINCE", "RTT",
                   "RING", "VERSION"}};
  for (const auto& each : view.at("members")) {
    const auto known = [&](const char* key) { return !each.at(key).is_null(); };
    const auto text = [&](const char* key) { return known(key) ? each.value(key, "") : ""; };
    const auto share = shares.find(text("name"));
    const bool gone = text("state") == "failed" || text("state") == "left";
    rows.push_back(
        {text("name"), text("state"),
         gone                                ? ""
         : each.value("below_quorum", false) ? "no quorum"
                                             : text("phase"),
         decimal(share == shares.end() ? 0 : 100 * share->second.at(0), 1, "%"), text("address"),
         text("zone"), text("service"),
         known("since") ? age_text(view.value("now", 0.0) - each.value("since", 0.0)) : "",
         known("rtt") ? decimal(each.value("rtt", 0.0) / 1000, 1, "ms") : "",
         text("name") == view.value("self", "") ? "self" : text("ring"),
         each.value("version", "")});
  }
  print_table(rows);
  return 0;
}

int run_owner(const invocation& call) {
  if (call.words[0].empty()) throw failure(exit_usage, "the key must not be empty");
  const auto response = call.member.get("/owner", {{"key", call.words[0]}, {"ring", call.ring}});
  if (response.at("owner").is_null())
    throw failure(exit_try_again,
                  "no member currently owns keys in the target member's ring; run lifering status "
                  "for the cause",
                  response);
  return print(call, response, response.at("owner"));
}

/// `lifering held`: lists the keys that the member holds by a lease.
int run_held(const invocation& call) {
  const auto response =
      call.member.get("/held", {{"limit", call.switches.contains("--all") ? "1000000" : "100"}});
  if (call.as_json) return print(call, response, "");
  text_table rows{{"KEY", "GROUP", "STAGE", "AGE", "GUARDS"}};
  std::size_t total = 0;
  for (const auto& group : response.at("groups")) {
    total += group.at("total").get<std::size_t>();
    for (const auto& each : group.at("keys")) {
      rows.push_back({each.value("key", ""), group.value("name", ""),
                      each.value("stage", "") + (each.value("stuck", false) ? ", stuck" : ""),
                      age_text(each.value("age", 0.0)), each.at("guards").dump()});
    }
  }
  if (total == 0) return print(call, response, "This member holds no keys.");
  print_table(rows);
  const std::size_t unlisted = total - (rows.size() - 1);
  if (unlisted > 0)
    print(call, response,
          "Keys not shown: " + std::to_string(unlisted) + ". Use --all to list them.");
  return 0;
}

/// `lifering pins`: lists the keys that are pinned to a member.
int run_pins(const invocation& call) {
  const auto response = call.member.get("/pins");
  if (call.as_json) return print(call, response, "");
  text_table rows{{"KEY", "MEMBER", "SEGMENT", "OWNER"}};
  bool all_pins_apply = true;
  for (const auto& each : response.at("pins")) {
    all_pins_apply = all_pins_apply && each.at("owner") == each.at("member");
    rows.push_back({each.value("key", ""), each.value("member", ""), each.at("segment").dump(),
                    each.at("owner").is_null() ? "" : each.value("owner", "")});
  }
  print_table(rows);
  if (rows.size() == 1) print(call, response, "No keys are pinned.");
  if (!all_pins_apply) {
    print(call, response,
          "Pins with different values in the MEMBER and OWNER columns are not in effect. This "
          "happens when the pinned member cannot currently own keys, or when another pin takes "
          "precedence.");
  }
  const auto dedicated = joined(response.at("dedicated"));
  return dedicated.empty() ? 0 : print(call, response, "Dedicated members: " + dedicated);
}

/// `lifering watch`: prints the member's events as they happen.
int run_watch(const invocation& call) {
  call.member.watch([&](const json& event) {
    print(call, event, event_text(event));
    if (!std::cout) throw failure(exit_failed, "failed to write to stdout");
  });
}

}  // namespace cli
