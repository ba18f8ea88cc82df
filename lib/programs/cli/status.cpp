// lifering status, why and keys: queries that the member passes on to the whole cluster.
#include <algorithm>

#include "cli.hpp"

namespace cli {
namespace {

int list_keys(const invocation& call) {
  const auto response = call.member.get("/keys");
  text_table rows{{"NAME", "ENCRYPTION", "PRIMARY KEY", "OTHER KEYS", "PROBLEM"}};
  bool has_no_problem = true;
  for (const auto& each : response.at("members")) {
    auto others = each.at("keys");
    const std::string primary = others.empty() ? "" : others.front().get<std::string>();
    if (!others.empty()) others.erase(0);
    rows.push_back({each.value("name", ""), each.value("encryption", ""), primary, joined(others),
                    each.value("problem", "")});
    has_no_problem = has_no_problem && rows.back().back().empty();
  }
  if (call.as_json) {
    print(call, response, "");
  } else {
    print_table(rows);
  }
  return has_no_problem ? 0 : exit_try_again;
}

int rotate_keys(const invocation& call) {
  const auto response = call.switches.contains("--force")
                            ? call.member.post("/keys/rotate", {{"force", "true"}})
                            : call.member.post("/keys/rotate", {});
  auto explanation = "Rotated the encryption key on all " + response.at("members").dump() +
                     " members. Their key files now contain only the new key (ID " +
                     response.value("key", "") + ").";
  if (const auto left = joined(response.at("left")); !left.empty())
    explanation +=
        " Copy the new key file to the following absent members before they rejoin: " + left + '.';
  return print(call, response, explanation);
}

}  // namespace

json member_in(const json& status, const std::string& name) {
  const auto& sorted = status.at("members").get_ref<const json::array_t&>();
  const auto found = std::partition_point(sorted.begin(), sorted.end(), [&name](const json& each) {
    return each.value("name", "") < name;
  });
  return found != sorted.end() && found->at("name") == name ? *found : json();
}

std::string problems_of(const json& status) {
  return joined(status.at("problems"), "; ");
}

std::string moves_in(const json& status) {
  json moves = json::array();
  for (const auto& name : status.value("moving", json::array())) {
    std::string move = name.get<std::string>() + " is moving data";
    for (const auto& each : status.value("services", json::array()))
      if (each.at("name") == name) move += " and reports " + each.value("report", "");
    moves.push_back(move);
  }
  return joined(moves, "; ");
}

std::string await_confirmation(const invocation& call, const std::string& name,
                               const std::string& phase) try {
  const auto timeout = std::min<std::chrono::milliseconds>(call.timeout, std::chrono::seconds(10));
  const json confirmed = call.member.get(
      "/confirmed", {{"name", name}, {"timeout_ms", std::to_string(timeout.count())}});
  // The member may have restarted meanwhile, or another client may have changed its phase.
  return confirmed.at("phase") == phase ? "" : name + " is " + confirmed.value("phase", "");
} catch (const failure& error) {
  if (error.details.contains("data_lost")) throw data_loss(error);
  return error.what();
}

int run_status(const invocation& call) {
  const auto status = call.member.get("/status");
  std::string explanation = status.at("summary");
  if (!status.at("suspect").is_null())
    explanation += " For details, run: " + why_command(status.at("suspect"));
  print(call, status, explanation);
  text_table rows{{"NAME", "COMPONENTS"}};
  for (const auto& each : status.value("services", json::array()))
    rows.push_back({each.value("name", ""), each.value("report", "")});
  if (!call.as_json) print_table(rows);
  return status.at("well") ? 0 : exit_try_again;
}

/// `lifering why`: reports why a process is not a healthy member.
int run_why(const invocation& call) {
  const auto response = call.member.get("/why", {{"target", call.words[0]}});
  if (call.as_json) {
    print(call, response, "");
  } else {
    for (const auto& finding : response.at("findings"))
      print(call, finding, finding.value("explanation", ""));
  }
  return response.value("well", false) ? 0 : exit_failed;
}

/// `lifering keys`: lists or rotates the encryption keys.
int run_keys(const invocation& call) {
  if (call.words.empty() || call.words[0] == "list") return list_keys(call);
  if (call.words[0] == "rotate") return rotate_keys(call);
  // The message doesn't quote the word, because it may be an encryption key.
  throw failure(exit_usage, "invalid keys action: expected list or rotate");
}

}  // namespace cli
