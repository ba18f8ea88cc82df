#include "commands.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <iomanip>
#include <lifering/cluster/json.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <sstream>
#include <stdexcept>
#include <utility>

#include "base/input.hpp"
#include "base/text.hpp"
#include "internal/flags.hpp"
#include "internal/operator_commands.hpp"

namespace {

namespace base = lifering::base;

/// A mistake in a command. Its text becomes the field "error" of the response, like the text of a
/// std::system_error that the library throws.
struct bad_command : std::runtime_error {
  using runtime_error::runtime_error;
};

/// The length of an encryption key's id. Error messages never quote a longer argument of an
/// encryption command, because it might be the encryption key itself.
constexpr std::size_t key_id_size = 16;

/// Quotes input for an error message, unless it is so long that it might be an encryption key.
std::string quote_unless_long(std::string_view input) {
  constexpr std::size_t max_quoted = 24;
  if (input.size() > max_quoted) return "a string of " + std::to_string(input.size()) + " bytes";
  return '"' + std::string(input) + '"';
}

/// Returns `, not "WORD"` for the end of an error message about encryption. Returns "" if the word
/// is empty, or so long that it might be an encryption key.
std::string wrong_word_suffix(std::string_view word) {
  return word.empty() || word.size() > key_id_size ? "" : ", got " + quote_unless_long(word);
}

/// Returns the text before the first space, and the text after that space.
std::pair<std::string_view, std::string_view> split_first_word(std::string_view text) {
  const std::size_t space = text.find(' ');
  return {text.substr(0, space), space == text.npos ? "" : text.substr(space + 1)};
}

/// Whether the command must stand alone on its line. Extra words are rejected and not ignored: an
/// operator who types "leave shop-2" means another member, and doesn't want this one to leave.
bool takes_no_argument(std::string_view command) {
  constexpr std::array<std::string_view, 11> commands{
      "connectivity", "members", "fingerprint", "stats", "tombstones", "agreement",
      "uncordon",     "drain",   "keys",        "leave", "quit"};
  return std::ranges::count(commands, command) != 0;
}

json members_json(const auto& members) {
  return json::array_t(members.begin(), members.end());
}

/// An optional duration as a JSON number in its own unit, or null.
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

/// Describes which peers have the same ring as this member, and which don't.
json agreement_json(const auto& agreement) {
  auto peers = json::array();
  for (const auto& peer : agreement.peers)
    peers.push_back(peer_json(peer));
  return {{"fingerprint", lifering::fingerprint_text(agreement.fingerprint)},
          {"agreeing", agreement.agreeing},
          {"differing", agreement.differing},
          {"unheard", agreement.unheard},
          {"agreed_ms", count_or_null(agreement.agreed_for)},
          {"peers", peers}};
}

/// All metrics as whole numbers. Durations are therefore given in microseconds, not in seconds.
json stats_json(const lifering::cluster& cluster) {
  constexpr std::string_view time_suffix = "_seconds";
  constexpr double max_integer = 0x1.fffffffffffffp63;  // The greatest double below 2^64.
  json stats;
  for (lifering::metric row : lifering::monitor(cluster).stats()) {
    if (row.name == "build_info") continue;  // This metric has only labels, and no useful value.
    if (row.name.ends_with(time_suffix)) {
      row.name.replace(row.name.size() - time_suffix.size(), time_suffix.size(), "_microseconds");
      row.value *= 1e6;
    }
    for (const auto& label : row.labels)
      row.name += '_' + label.second;
    stats[row.name] = static_cast<std::uint64_t>(std::min(row.value + 0.5, max_integer));
  }
  stats["ring_fingerprint"] = lifering::fingerprint_text(cluster.ring().fingerprint());
  return stats;
}

/// Runs the command `await-agreement TIMEOUT`, which waits until all members have the same ring.
json await_agreement_response(lifering::cluster& cluster, std::string_view text) {
  const auto timeout = base::parse_duration(text, std::chrono::milliseconds(1));
  if (!timeout || *timeout > lifering::detail::any_duration)
    throw bad_command("await-agreement: expected a timeout in milliseconds, got " +
                      quote_unless_long(text));
  const auto peers = lifering::operator_commands(cluster).await_agreement(*timeout);
  return {{"agreed", peers.outcome.has_value()}, {"lagging", peers.lagging}};
}

json owner_response(const lifering::cluster& cluster, std::string_view key) {
  const auto ring = cluster.ring();
  const auto* owner = ring.owner(key);
  // The fields are assigned one by one, because building the object from an initializer list is
  // much slower, and scripts look up many thousands of keys.
  json response;
  response["key"] = key;
  response["owner"] = owner != nullptr ? json(owner->name) : json();
  return response;
}

json owners_response(const lifering::cluster& cluster, std::string_view rest) {
  rest = rest.substr(0, rest.find_last_not_of(' ') + 1);
  const std::size_t space = rest.rfind(' ');
  std::size_t count = 0;
  if (space == rest.npos || !base::parse_number(rest.substr(space + 1), count)) {
    throw bad_command("owners: expected a key and a count (for example: owners some key 2), got " +
                      quote_unless_long(rest));
  }
  const auto key = rest.substr(0, space);
  const auto ring = cluster.ring();
  auto names = json::array();
  for (const auto* owner : ring.owners(key, std::min(count, ring.size())))
    names.push_back(owner->name);
  return {{"key", key}, {"owners", names}};
}

lifering::weight read_weight(std::string_view text) {
  if (const auto weight = lifering::weight::parse(text)) return *weight;
  throw bad_command(
      "set-weight: expected 0 or a number from 0.01 to 1000000 with at most three decimal places, "
      "got " +
      quote_unless_long(text));
}

/// Parses the argument of the command `health`: true for "good", and false for "bad".
bool read_health(std::string_view word) {
  if (const auto lower = base::lower_case(word); lower == "good" || lower == "bad")
    return lower == "good";
  throw bad_command("health: expected good or bad, got " + quote_unless_long(word));
}

lifering::encryption_mode read_encryption_mode(std::string_view word) {
  if (const auto mode = lifering::parse_encryption_mode(base::lower_case(word))) return *mode;
  throw bad_command("encryption: expected off, accept or require" + wrong_word_suffix(word));
}

/// Runs `send NAME TEXT` or `send-reliably NAME TEXT`. A name in double quotes may contain spaces.
/// Inside the quotes, a backslash escapes a quote or another backslash.
void send_message(lifering::messenger messenger, std::string_view rest, bool reliable) {
  std::istringstream words{std::string(rest)};
  std::string recipient;
  words >> std::noskipws >> std::quoted(recipient);
  if (recipient.empty())
    throw bad_command("missing recipient: expected a member name followed by the message text");
  const auto end = words.eof() ? rest.size() : static_cast<std::size_t>(words.tellg());
  const std::string text(rest.substr(std::min(end + 1, rest.size())));
  reliable ? messenger.send_reliably(recipient, text).or_throw()
           : messenger.send(recipient, text).or_throw();
}

/// Adds an encryption key, or the keys of a file. A mistyped key looks like the path of a missing
/// file, so no error message repeats the argument.
void add_encryption_key(lifering::keyring& keys, std::string_view key_or_path) try {
  if (key_or_path.empty())
    throw bad_command("key add: expected an encryption key or the path of a key file");
  std::string path(key_or_path);
  if (::access(path.c_str(), F_OK) == 0) return keys.add_file(path).or_throw();
  lifering::wipe(path);  // It is no path, so it may be an encryption key.
  keys.add(key_or_path);
} catch (const std::system_error& error) {
  if (!std::string_view(error.what()).starts_with("invalid encryption key")) throw;
  throw bad_command(
      "invalid encryption key: expected 64 hexadecimal digits, 44 base64 characters, or the path "
      "of an existing file");
}

/// Runs `key add`, `key use` or `key remove`.
void change_encryption_keys(lifering::keyring& keys, std::string_view rest) {
  const auto [word, after_word] = split_first_word(rest);
  const std::string action = base::lower_case(word);
  const std::string_view argument = base::trimmed(after_word);
  if (action == "add") return add_encryption_key(keys, argument);
  if (action != "use" && action != "remove")
    throw bad_command("key: expected add, use or remove" + wrong_word_suffix(action));
  if (argument.size() > key_id_size)
    throw bad_command(
        "invalid key ID: expected 16 hexadecimal digits; use the keys command to list IDs");
  action == "use" ? keys.use(argument) : keys.remove(argument);
}

/// Runs a command that changes or sends something. Throws if it fails, or if it is unknown.
void run_change(lifering::cluster& cluster, std::string_view command, std::string_view rest) {
  lifering::monitor monitor(cluster);
  lifering::messenger messenger(cluster);
  lifering::keyring& keys = *monitor.settings().keyring;
  // Names and messages keep their spaces.
  const std::string_view value = base::trimmed(rest);
  if (command == "set-meta") return cluster.update({.metadata = std::string(value)});
  if (command == "set-service") return cluster.update({.service = std::string(value)});
  if (command == "set-weight") return cluster.update({.weight = read_weight(value)});
  if (command == "uncordon") return lifering::operator_commands(cluster).uncordon();
  if (command == "drain") return cluster.drain();
  if (command == "health") return monitor.set_health(read_health(value));
  if (command == "suspect") return monitor.suspect(rest).or_throw();
  if (command == "force-leave") return monitor.force_leave(rest).or_throw();
  if (command == "send") return send_message(messenger, rest, false);
  if (command == "send-reliably") return send_message(messenger, rest, true);
  if (command == "broadcast") return messenger.broadcast(std::string(rest)).or_throw();
  if (command == "key") return change_encryption_keys(keys, value);
  if (command == "encryption") return keys.set_mode(read_encryption_mode(value));
  throw bad_command(
      (command.empty() ? "missing command" : "unknown command: " + quote_unless_long(command)) +
      "; run 'lifering-agent --help' for a list of commands");
}

/// Runs any command but `leave` and `quit`, and returns its response. Throws if it fails.
json response_to(lifering::cluster& cluster, std::string_view command, std::string_view rest) {
  if (command == "owner") return owner_response(cluster, rest);
  if (command == "owners") return owners_response(cluster, rest);
  if (command == "await-agreement") return await_agreement_response(cluster, rest);
  const lifering::monitor monitor(cluster);
  const lifering::keyring& keys = *monitor.settings().keyring;
  if (command == "members") return {{command, members_json(cluster.members())}};
  if (command == "tombstones") return {{command, members_json(monitor.tombstones())}};
  if (command == "agreement") return {{command, agreement_json(monitor.agreement())}};
  if (command == "connectivity") return {{command, to_string(monitor.connectivity())}};
  if (command == "stats") return {{command, stats_json(cluster)}};
  if (command == "keys") return {{command, keys.ids()}, {"encryption", to_string(keys.mode())}};
  if (command == "fingerprint")
    return {{command, lifering::fingerprint_text(cluster.ring().fingerprint())}};
  run_change(cluster, command, rest);
  return {{"ok", true}};
}

}  // namespace

next_step run_command(lifering::cluster& cluster, std::string_view line, json& response) try {
  line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
  const auto [word, rest] = split_first_word(line);
  const std::string command = base::lower_case(base::trimmed(word));
  if (takes_no_argument(command) && !base::trimmed(rest).empty())
    throw bad_command(command + " does not accept arguments");
  if (command == "leave") return next_step::leave;
  response = command == "quit" ? json{{"quit", true}} : response_to(cluster, command, rest);
  return command == "quit" ? next_step::quit : next_step::keep_running;
} catch (const std::runtime_error& error) {
  response = {{"error", error.what()}};
  return next_step::keep_running;
}

std::string response_line(std::string_view id, const json& response) {
  if (id.empty()) return programs::json_line(response);
  json object{{"id", id}};
  for (const auto& [field, value] : response.get_ref<const json::object_t&>())
    object[field] = value;
  return programs::json_line(object);
}
