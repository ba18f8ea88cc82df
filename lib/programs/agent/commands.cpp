#include "commands.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <iomanip>
#include <optional>
#include <sstream>
#include <string>
#include <utility>

#include "json.hpp"
#include "keys.hpp"

namespace {

/// Quotes the input for an error message, unless it is so long that it might be a pasted key.
std::string shown(std::string_view given) {
  constexpr std::size_t shown_max = 24;
  if (given.size() > shown_max) return "a text of " + std::to_string(given.size()) + " bytes";
  return '"' + std::string(given) + '"';
}

/// Whether it is an error if anything follows the command. An operator who types "leave node-2"
/// doesn't want this member to leave.
bool takes_no_argument(std::string_view command) {
  constexpr std::array<std::string_view, 11> all{
      "connectivity", "members", "fingerprint", "stats", "tombstones", "agreement",
      "ready",        "drain",   "keys",        "leave", "quit"};
  return std::find(all.begin(), all.end(), command) != all.end();
}

json members_json(const auto& members) {
  auto list = json::array();
  for (const lifering::member& member : members)
    list.push_back(member);
  return list;
}

json count_or_null(const auto& duration) {
  return duration ? json(duration->count()) : json();
}

json peer_json(const lifering::peer_status& peer) {
  return {{"name", peer.name},
          {"heard_ms", count_or_null(peer.heard_ago)},
          {"round_trip_us", count_or_null(peer.round_trip)},
          {"fingerprint",
           peer.fingerprint ? json(lifering::fingerprint_text(*peer.fingerprint)) : json()},
          {"agrees", peer.agrees ? json(*peer.agrees) : json()}};
}

json agreed_answer(lifering::cluster& cluster, std::string_view text) {
  unsigned timeout = 0;
  const auto [end, wrong] = std::from_chars(text.data(), text.data() + text.size(), timeout);
  if (wrong != std::errc{} || end != text.data() + text.size()) {
    return error_answer("agreed takes a timeout in milliseconds, not " + shown(text));
  }
  const auto agreed = cluster.agreed(std::chrono::milliseconds(timeout));
  return {{"agreed", static_cast<bool>(agreed)}, {"lagging", agreed.value}};
}

json agreement_answer(const lifering::cluster& cluster) {
  const auto seen = lifering::monitor(cluster).agreement();
  auto peers = json::array();
  for (const auto& peer : seen.peers)
    peers.push_back(peer_json(peer));
  const json agreement{{"fingerprint", lifering::fingerprint_text(seen.fingerprint)},
                       {"agreeing", seen.agreeing},
                       {"differing", seen.differing},
                       {"unheard", seen.unheard},
                       {"agreed_ms", count_or_null(seen.agreed_for)},
                       {"peers", peers}};
  return {{"agreement", agreement}};
}

json owner_answer(const lifering::cluster& cluster, std::string_view key) {
  const auto ring = cluster.ring();
  const auto* owner = ring.owner(key);
  // Scripts ask this for many thousands of keys, and an initializer list would be much slower.
  json answer;
  answer["key"] = key;
  answer["owner"] = owner != nullptr ? json(owner->name) : json();
  return answer;
}

json owners_answer(const lifering::cluster& cluster, std::string_view rest) {
  const std::size_t space = rest.rfind(' ');
  std::size_t count = 0;
  const auto number = space == std::string_view::npos ? "" : rest.substr(space + 1);
  const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), count);
  if (error != std::errc{} || end != number.data() + number.size()) {
    return error_answer("owners takes a key and a number, as in: owners some key 2; not " +
                        shown(rest));
  }
  const auto key = rest.substr(0, space);
  const auto ring = cluster.ring();
  auto names = json::array();
  for (const auto* owner : ring.owners(key, std::min(count, ring.size())))
    names.push_back(owner->name);
  return {{"key", key}, {"owners", names}};
}

/// `stats` has only whole numbers, and so gives times in microseconds.
json stats_answer(const lifering::cluster& cluster) {
  constexpr std::string_view time_suffix = "_seconds";
  constexpr double integer_max = 0x1.fffffffffffffp63;  // The greatest double below 2^64.
  json all;
  for (lifering::metric row : lifering::monitor(cluster).stats()) {
    if (row.name == "build_info") continue;  // It has only labels. `members` gives the version.
    if (row.name.ends_with(time_suffix)) {
      row.name.replace(row.name.size() - time_suffix.size(), time_suffix.size(), "_microseconds");
      row.value *= 1e6;
    }
    for (const auto& label : row.labels)
      row.name += '_' + label.second;
    all[row.name] = static_cast<std::uint64_t>(std::min(row.value + 0.5, integer_max));
  }
  all["ring_fingerprint"] = lifering::fingerprint_text(cluster.ring().fingerprint());
  return {{"stats", all}};
}

json weight_answer(lifering::cluster& cluster, std::string_view text) {
  const auto weight = lifering::weight::parse(text);
  if (!weight) {
    return error_answer("set-weight takes 0, or 0.01 to 1000000 with at most three decimals, not " +
                        shown(text));
  }
  return change_answer([&] { cluster.update({.weight = *weight}); });
}

json health_answer(lifering::cluster& cluster, std::string_view word) {
  if (word != "good" && word != "bad") {
    return error_answer("health takes good or bad, not " + shown(word));
  }
  return change_answer([&] { lifering::monitor(cluster).set_health(word == "good"); });
}

/// `send NAME TEXT` and `send-reliably NAME TEXT`. A name in double quotes may contain spaces.
/// Inside the quotes, a backslash escapes a quote or another backslash.
json send_answer(lifering::cluster& cluster, std::string_view rest, bool reliable) {
  std::istringstream words{std::string(rest)};
  std::string to;
  words >> std::noskipws >> std::quoted(to);
  if (to.empty()) return error_answer("a message needs the name of a member and a text");
  const auto end = words.eof() ? rest.size() : static_cast<std::size_t>(words.tellg());
  const std::string text(rest.substr(std::min(end + 1, rest.size())));
  return change_answer([&] {
    reliable ? lifering::messenger(cluster).send_reliably(to, text).or_throw()
             : lifering::messenger(cluster).send(to, text).or_throw();
  });
}

/// Runs a command that changes or sends something. Returns nothing for any other command.
std::optional<json> run_change(lifering::cluster& cluster, std::string_view command,
                               std::string_view rest) {
  if (command == "set-meta") {
    return change_answer([&] { cluster.update({.metadata = std::string(rest)}); });
  }
  if (command == "set-service") {
    return change_answer([&] { cluster.update({.service = std::string(rest)}); });
  }
  if (command == "set-weight") return weight_answer(cluster, rest);
  if (command == "ready") return change_answer([&] { cluster.serve(); });
  if (command == "drain") return change_answer([&] { cluster.drain(); });
  if (command == "health") return health_answer(cluster, rest);
  if (command == "send") return send_answer(cluster, rest, false);
  if (command == "send-reliably") return send_answer(cluster, rest, true);
  if (command == "broadcast") {
    return change_answer(
        [&] { lifering::messenger(cluster).broadcast(std::string(rest)).or_throw(); });
  }
  if (command == "suspect")
    return change_answer([&] { lifering::monitor(cluster).suspect(rest).or_throw(); });
  if (command == "forget")
    return change_answer([&] { lifering::monitor(cluster).forget(rest).or_throw(); });
  return std::nullopt;
}

std::optional<json> answer_to(lifering::cluster& cluster, std::string_view command,
                              std::string_view rest) {
  if (command == "members") return json{{"members", members_json(cluster.members())}};
  if (command == "tombstones")
    return json{{"tombstones", members_json(lifering::monitor(cluster).tombstones())}};
  if (command == "agreement") return agreement_answer(cluster);
  if (command == "agreed") return agreed_answer(cluster, rest);
  if (command == "connectivity")
    return json{{command, to_string(lifering::monitor(cluster).connectivity())}};
  if (command == "owner") return owner_answer(cluster, rest);
  if (command == "owners") return owners_answer(cluster, rest);
  if (command == "fingerprint") {
    return json{{"fingerprint", lifering::fingerprint_text(cluster.ring().fingerprint())}};
  }
  if (command == "stats") return stats_answer(cluster);
  return run_change(cluster, command, rest);
}

}  // namespace

next_step run_command(lifering::cluster& cluster, lifering::keyring& keys, std::string_view line,
                      json& answer) {
  if (line.ends_with('\r')) line.remove_suffix(1);
  line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
  const std::size_t space = line.find(' ');
  const auto command = line.substr(0, space);
  const auto rest = space == std::string_view::npos ? "" : line.substr(space + 1);
  const bool has_more = rest.find_first_not_of(' ') != std::string_view::npos;
  if (takes_no_argument(command) && has_more) {
    answer = error_answer(std::string(command) + " takes nothing after it");
    return next_step::go_on;
  }
  if (command == "leave") return next_step::leave;
  if (command == "quit") {
    answer = {{"quit", true}};
    return next_step::quit;
  }
  auto said = answer_about_keys(keys, command, rest);
  if (!said) said = answer_to(cluster, command, rest);
  if (!said) {
    const std::string what = line.empty() ? "an empty line" : shown(command);
    said = error_answer(what + " is no command; lifering-agent --help lists them all");
  }
  answer = std::move(*said);
  return next_step::go_on;
}
