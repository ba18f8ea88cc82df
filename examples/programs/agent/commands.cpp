#include "commands.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <iomanip>
#include <optional>
#include <sstream>
#include <string>

#include "json.hpp"
#include "keys.hpp"

namespace {

std::string error_line(std::string_view explanation) {
  return json_object().text("error", explanation).line();
}

/// Quotes the input for an error message, unless it is so long that it might be a pasted key.
std::string shown(std::string_view given) {
  constexpr std::size_t shown_max = 24;
  if (given.size() > shown_max) return "a text of " + std::to_string(given.size()) + " bytes";
  return '"' + std::string(given) + '"';
}

/// These refuse an argument: an operator who types "leave node-2" doesn't want this member to
/// leave.
bool takes_no_argument(std::string_view command) {
  constexpr std::array<std::string_view, 12> all{
      "connectivity", "standing", "members", "fingerprint", "stats", "tombstones",
      "agreement",    "ready",    "drain",   "keys",        "leave", "quit"};
  return std::find(all.begin(), all.end(), command) != all.end();
}

std::string list_line(std::string_view key, const auto& members) {
  const auto format = [](const lifering::member& member) { return to_json(member); };
  return json_object().raw(key, json_array(members, format)).line();
}

std::string count_or_null(const auto& duration) {
  return duration ? std::to_string(duration->count()) : "null";
}

std::string peer_json(const lifering::peer_status& peer) {
  json_object object;
  object.text("name", peer.name).raw("heard_ms", count_or_null(peer.heard_ago));
  object.raw("round_trip_us", count_or_null(peer.round_trip));
  object.raw("fingerprint", peer.fingerprint ? json_string(hex(*peer.fingerprint)) : "null");
  return object.raw("agrees", !peer.agrees ? "null" : *peer.agrees ? "true" : "false").str();
}

std::string agreed_line(lifering::cluster& cluster, std::string_view text) {
  unsigned timeout = 0;
  const auto [end, wrong] = std::from_chars(text.data(), text.data() + text.size(), timeout);
  if (wrong != std::errc{} || end != text.data() + text.size()) {
    return error_line("agreed takes a timeout in milliseconds, not " + shown(text));
  }
  std::error_code error;
  const auto lagging = cluster.agreed(std::chrono::milliseconds(timeout), error);
  json_object answer;
  answer.raw("agreed", error ? "false" : "true");
  return answer.raw("lagging", json_array(lagging, json_string)).line();
}

std::string previous_owner_line(const lifering::cluster& cluster, std::string_view key) {
  const auto owner = cluster.previous_owner(key);
  json_object answer;
  answer.text("key", key);
  return answer.raw("previous_owner", owner ? json_string(owner->name) : "null").line();
}

std::string agreement_line(const lifering::cluster& cluster) {
  const auto seen = cluster.agreement();
  json_object answer;
  answer.text("fingerprint", hex(seen.fingerprint)).number("agreeing", seen.agreeing);
  answer.number("differing", seen.differing).number("unheard", seen.unheard);
  answer.raw("agreed_ms", count_or_null(seen.agreed_for));
  answer.raw("peers", json_array(seen.peers, peer_json));
  return json_object().raw("agreement", answer.str()).line();
}

std::string owner_line(const lifering::cluster& cluster, std::string_view key) {
  const auto ring = cluster.ring();
  const auto* owner = ring.owner(key);
  json_object answer;
  answer.text("key", key);
  return answer.raw("owner", owner != nullptr ? json_string(owner->name) : "null").line();
}

std::string owners_line(const lifering::cluster& cluster, std::string_view rest) {
  const std::size_t space = rest.rfind(' ');
  std::size_t count = 0;
  const auto number = space == std::string_view::npos ? "" : rest.substr(space + 1);
  const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), count);
  if (error != std::errc{} || end != number.data() + number.size()) {
    return error_line("owners takes a key and a number, as in: owners some key 2; not " +
                      shown(rest));
  }
  const auto key = rest.substr(0, space);
  const auto ring = cluster.ring();
  const auto list = json_array(ring.owners(key, std::min(count, ring.size())),
                               [](const auto* owner) { return json_string(owner->name); });
  return json_object().text("key", key).raw("owners", list).line();
}

/// The name that a counter had before its metric was renamed. Scripts still read it from `stats`.
std::optional<std::string> former_name(const std::string& name) {
  if (name == "dropped_not_encrypted") return "dropped_not_sealed";
  if (name == "dropped_cannot_decrypt") return "dropped_cannot_open";
  if (name.starts_with("connectivity_")) return "standing" + name.substr(name.find('_'));
  return std::nullopt;
}

std::string stats_line(const lifering::cluster& cluster) {
  json_object all;
  for (const auto& row : cluster.stats()) {
    std::string name(row.name);
    if (!row.reason.empty()) name += '_' + std::string(row.reason);
    name == "ring_fingerprint" ? all.text(name, hex(row.value)) : all.number(name, row.value);
    if (const auto former = former_name(name)) all.number(*former, row.value);
  }
  return json_object().raw("stats", all.str()).line();
}

/// Runs a change, and answers with ok or with the error that it throws.
template <class Change>
std::string change_line(Change change) {
  try {
    change();
    return "{\"ok\":true}\n";
  } catch (const std::system_error& error) {
    return error_line(error.what());
  }
}

std::string weight_line(lifering::cluster& cluster, std::string_view text) {
  const auto weight = lifering::weight::parse(text);
  if (!weight) {
    return error_line("set-weight takes 0, or 0.01 to 1000000 with at most three decimals, not " +
                      shown(text));
  }
  return change_line([&] { cluster.set_weight(*weight); });
}

std::string health_line(lifering::cluster& cluster, std::string_view word) {
  if (word != "good" && word != "bad") {
    return error_line("health takes good or bad, not " + shown(word));
  }
  return change_line([&] { cluster.set_health(word == "good"); });
}

/// `send NAME TEXT` and `send-reliably NAME TEXT`. A name in quotes may hold spaces, and quotes and
/// backslashes behind a backslash.
std::string send_line(lifering::cluster& cluster, std::string_view rest, bool reliable) {
  std::istringstream words{std::string(rest)};
  std::string to;
  words >> std::noskipws >> std::quoted(to);
  if (to.empty()) return error_line("a message needs the name of a member and a text");
  const auto end = words.eof() ? rest.size() : static_cast<std::size_t>(words.tellg());
  const std::string text(rest.substr(std::min(end + 1, rest.size())));
  return change_line([&] { reliable ? cluster.send_reliably(to, text) : cluster.send(to, text); });
}

/// The commands that have an effect; nothing for any other command.
std::optional<std::string> run_change(lifering::cluster& cluster, std::string_view command,
                                      std::string_view rest) {
  if (command == "set-meta") {
    return change_line([&] { cluster.set_metadata(std::string(rest)); });
  }
  if (command == "set-service") {
    return change_line([&] { cluster.set_service(std::string(rest)); });
  }
  if (command == "set-weight") return weight_line(cluster, rest);
  if (command == "ready") return change_line([&] { cluster.ready(); });
  if (command == "drain") return change_line([&] { cluster.drain(); });
  if (command == "health") return health_line(cluster, rest);
  if (command == "send") return send_line(cluster, rest, false);
  if (command == "send-reliably") return send_line(cluster, rest, true);
  if (command == "broadcast") {
    return change_line([&] { cluster.broadcast(std::string(rest)); });
  }
  if (command == "suspect") return change_line([&] { cluster.suspect(rest); });
  if (command == "forget") return change_line([&] { cluster.forget(rest); });
  return std::nullopt;
}

std::optional<std::string> answer_to(lifering::cluster& cluster, std::string_view command,
                                     std::string_view rest) {
  if (command == "members") return list_line("members", cluster.members());
  if (command == "tombstones") return list_line("tombstones", cluster.tombstones());
  if (command == "agreement") return agreement_line(cluster);
  if (command == "agreed") return agreed_line(cluster, rest);
  if (command == "connectivity" || command == "standing") {  // The latter is the older name.
    return json_object().text(command, to_string(cluster.connectivity())).line();
  }
  if (command == "previous-owner") return previous_owner_line(cluster, rest);
  if (command == "owner") return owner_line(cluster, rest);
  if (command == "owners") return owners_line(cluster, rest);
  if (command == "fingerprint") {
    return json_object().text("fingerprint", hex(cluster.ring().fingerprint())).line();
  }
  if (command == "stats") return stats_line(cluster);
  return run_change(cluster, command, rest);
}

}  // namespace

next_step run_command(lifering::cluster& cluster, lifering::keyring& keys, std::string_view line,
                      std::string& answers) {
  if (line.ends_with('\r')) line.remove_suffix(1);
  line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
  const std::size_t space = line.find(' ');
  const auto command = line.substr(0, space);
  const auto rest = space == std::string_view::npos ? "" : line.substr(space + 1);
  const bool has_more = rest.find_first_not_of(' ') != std::string_view::npos;
  if (takes_no_argument(command) && has_more) {
    answers += error_line(std::string(command) + " takes nothing after it");
    return next_step::go_on;
  }
  if (command == "leave") return next_step::leave;
  if (command == "quit") {
    answers += "{\"quit\":true}\n";
    return next_step::quit;
  }
  auto said = answer_about_keys(keys, command, rest);
  if (!said) said = answer_to(cluster, command, rest);
  const std::string what = line.empty() ? "an empty line" : shown(command);
  answers +=
      said.value_or(error_line(what + " is no command; lifering-agent --help lists them all"));
  return next_step::go_on;
}
