// GET /keys and POST /keys/rotate.
//
// The member that receives POST /keys/rotate generates a new key and leads all members through the
// following steps. Every member must finish a step before the next one begins.
//
//   check      Each member confirms that its mode is `require` and that its key file is writable.
//   install    Each member adds the new key, and so can decrypt with it.
//   verify     Each member confirms that it still has the new key, and that no concurrent rotation
//              has installed another one.
//   use        Each member starts to encrypt with the new key.
//   confirm    Each member confirms that it still does. This round trip also gives the last packets
//              under the old key time to arrive.
//   retire     Each member removes all other keys.
//
// `install` carries the new key encrypted under one that is derived from the old key. So the many
// buffers through which a query passes never hold a key, and a core dump shows none.
//
// A member writes each change to its key file before it answers, and members that are one step
// apart can read each other's packets. So a member may restart at any time without being locked
// out.
//
// A member that joins after `install` lacks the new key, and makes the next step fail. The others
// then return to a key that it has: by `discard` if the new key was not yet in use, otherwise by
// `revert`.
#include <sodium.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <lifering/cluster/keyring.hpp>
#include <map>
#include <set>
#include <utility>

#include "control/routes.hpp"

namespace lifering::control {
namespace {

std::string id_of(std::string_view key) {
  keyring scratch;
  scratch.add(key);
  return scratch.ids().front();
}

/// The text of a key, which is wiped at the end.
struct key_text {
  ~key_text() { wipe(text); }
  std::string_view view() const { return {text.data(), text.size()}; }
  std::uint8_t* bytes() { return reinterpret_cast<std::uint8_t*>(text.data()); }
  std::array<char, key_text_size> text{};
};

/// The key that encrypts a new key on its way, derived from the key with that id.
struct wrapping_key {
  wrapping_key(const keyring& keys, std::string_view id) {
    keys.derive(id, "rotation", bytes).or_throw();
  }
  ~wrapping_key() { sodium_memzero(bytes.data(), bytes.size()); }
  std::array<std::uint8_t, crypto_secretbox_KEYBYTES> bytes{};
};

constexpr std::size_t nonce_size = crypto_secretbox_NONCEBYTES;
using wrapped_key =
    std::array<std::uint8_t, nonce_size + crypto_secretbox_MACBYTES + key_text_size>;

/// Makes a key. Returns its id, and the argument of `install`: the id of our primary key, a space,
/// and a wrapped_key.
std::pair<std::string, std::string> make_new_key(const keyring& keys) {
  key_text key;
  generate_key(key.text);
  const std::string old_id = keys.ids().front();
  wrapped_key wrapped{};
  randombytes_buf(wrapped.data(), nonce_size);
  crypto_secretbox_easy(&wrapped[nonce_size], key.bytes(), key_text_size, wrapped.data(),
                        wrapping_key(keys, old_id).bytes.data());
  return {id_of(key.view()), old_id + ' ' + std::string(wrapped.begin(), wrapped.end())};
}

/// Adds the key in the argument of `install` to the keyring, and returns its id.
std::string install(keyring& keys, std::string_view argument) {
  const auto space = argument.find(' ');
  wrapped_key wrapped{};
  if (space == argument.npos || argument.size() - space - 1 != wrapped.size())
    throw std::runtime_error("can't read the new key; all members need the same version");
  std::memcpy(wrapped.data(), &argument[space + 1], wrapped.size());
  key_text key;
  if (crypto_secretbox_open_easy(key.bytes(), &wrapped[nonce_size], wrapped.size() - nonce_size,
                                 wrapped.data(),
                                 wrapping_key(keys, argument.substr(0, space)).bytes.data()) != 0)
    throw std::runtime_error("can't decrypt the new key");
  keys.add(key.view());
  return id_of(key.view());
}

/// Carries out one step of a rotation on this member. `argument` is the new key for `install`, and
/// its id for the later steps. Throws std::runtime_error with the reason if the step fails.
void take_step(keyring& keys, std::string_view step, std::string_view argument,
               std::string& rotating_to) {
  // In the other encryption modes anybody could have forged the request, and the new key would
  // cross the network unencrypted.
  if (keys.mode() != encryption_mode::require)
    throw std::runtime_error("the encryption mode is " + std::string(to_string(keys.mode())) +
                             ", not require");
  if (step == "check") {
    if (keys.ids().size() == keyring::keys_max)
      throw std::runtime_error(
          "the keyring is full; delete unused keys from the file and reload it");
    return keys.check_save().or_throw();
  }
  if (step == "install") {
    rotating_to = install(keys, argument);
  } else if (step == "discard") {
    keys.remove(argument);
  } else if (argument != rotating_to) {
    throw std::runtime_error(rotating_to.empty() ? "started during the rotation"
                                                 : "another rotation is under way");
  } else if (step == "verify") {
    if (std::ranges::count(keys.ids(), argument) == 0)
      throw std::runtime_error("has lost the new key");
    return;
  } else if (step == "use") {
    keys.use(argument);
  } else if (keys.ids().front() != argument) {
    throw std::runtime_error("does not encrypt with the new key");
  } else if (step == "confirm") {
    return;
  } else if (step == "revert") {
    if (const auto ids = keys.ids(); ids.size() > 1) keys.use(ids[1]);
  } else if (step == "retire") {
    for (const auto& id : keys.ids())
      if (id != argument) keys.remove(id);
  } else {
    throw std::runtime_error("does not know the step " + base::quoted(step));
  }
  keys.save().or_throw();
}

struct key_report {
  std::vector<std::string> ids{};  ///< The ids of the member's keys. It encrypts with the first.
  std::string mode{};
  std::string problem{};
};
using key_reports = std::map<std::string, key_report>;

key_report read_report(const std::string& answer) try {
  const auto fields = parse_answer(answer);
  return {fields.at("ids").get<std::vector<std::string>>(), fields.at("mode").get<std::string>(),
          base::in_one_line(fields.at("problem").get<std::string>())};
} catch (const std::exception&) {
  return {.problem = "the answer is malformed"};
}

key_reports ask_step(cluster& asker, std::string step, std::chrono::milliseconds timeout) {
  const auto replies = messenger(asker).query({topic::keys, std::move(step)}, timeout).or_throw();
  key_reports all;
  for (const auto& [name, answer] : replies.answers)
    all[name] = read_report(answer);
  for (const auto& name : replies.declined)
    all[name].problem = "no control address, without which keys are not managed";
  for (const auto& name : replies.silent)
    all[name].problem = "no answer";
  for (const auto& each : extension(asker).unreplaced())
    if (each.state == member_state::failed) all[each.name].problem = "failed";
  return all;
}

/// Records a problem for each member that lacks a key with which another member encrypts.
void note_lacking_keys(key_reports& all) {
  std::set<std::string> primary_ids;
  for (const auto& [name, report] : all)
    if (!report.ids.empty() && report.mode != "off") primary_ids.insert(report.ids.front());
  for (auto& [name, report] : all) {
    for (const auto& id : primary_ids)
      if (report.problem.empty() && std::ranges::count(report.ids, id) == 0)
        report.problem = "lacks the key " + id;
  }
}

/// If any member has a problem, throws an http_error that lists those members and then states the
/// `consequence`.
void require_no_problem(const key_reports& all, int status, const std::string& consequence) {
  std::map<std::string, std::vector<std::string>> names_by_problem;
  for (const auto& [name, report] : all)
    if (!report.problem.empty()) names_by_problem[report.problem].push_back(name);
  std::string explanation;
  for (const auto& [problem, names] : names_by_problem)
    explanation += base::name_list(names) + ": " + problem + "; ";
  if (!explanation.empty()) throw http_error(status, explanation + consequence);
}

/// A member that misses a rotation is locked out for good. So no member may be absent that could
/// come back, for as long as its failure is remembered: it may be running on the other side of a
/// partition.
void require_whole_cluster(cluster& asker, bool without_left) {
  const survey heard = take_survey(asker, {}, depth::any_absence);
  verdict found = judge(asker, heard, heard.members, absence::any);
  // A rotation is safe even if all members are drained. So it is while data moves, which a balancer
  // may cause at any time. But a degraded service may know of a member that gossip doesn't reach.
  std::erase_if(found.faults, [without_left](const fault& each) {
    return each.cause == "no_owners" || each.cause == "unsettled" ||
           (each.cause == "bootstrap" && without_left);
  });
  if (!found.faults.empty()) {
    std::string explanation;
    for (const fault& each : found.faults)
      explanation += each.text + "; ";
    explanation += "nothing was changed, since a member that misses a rotation can't rejoin";
    if (const auto failed = found.with("failed"); !failed.empty()) {
      explanation += "; wait, or force a member to leave with: lifering forget " +
                     base::escaped(failed.front(), " ") + " (then rotate --without-left)";
    } else if (found.faults.front().cause == "bootstrap") {
      explanation += "; if the cluster has shrunk on purpose, rotate --without-left";
    }
    throw http_error(503, explanation);
  }
  // A member that has left may come back, for example after a reboot, and would have only the old
  // key.
  if (!found.left.empty() && !without_left)
    throw http_error(503, base::name_list(found.left) +
                              ": left, and could not return with the old key; nothing was changed; "
                              "wait, or rotate --without-left");
}

}  // namespace

void peer_service::answer_keys(const incoming_query& query) {
  keyring none;
  auto& keys = monitor(cluster_).settings().keys ? *monitor(cluster_).settings().keys : none;
  const std::string_view words = query.payload;
  const auto step = words.substr(0, words.find(' '));
  constexpr std::string_view changes[] = {"install", "discard", "use", "revert", "retire"};
  if (std::ranges::count(changes, step) > 0) log_change(query, "keys " + std::string(step));
  std::string problem;
  try {
    if (step != "list")
      take_step(keys, step, words.substr(std::min(step.size() + 1, words.size())), rotating_to_);
  } catch (const std::runtime_error& error) {
    problem = error.what();
  }
  query.respond(
      reply({{"ids", keys.ids()}, {"mode", to_string(keys.mode())}, {"problem", problem}}).body);
}

response get_keys(context& on, const request& asked) {
  accept_only(asked, {});
  auto reports = ask_step(on.cluster, "list", query_timeout(on.cluster));
  note_lacking_keys(reports);
  auto members = json::array();
  for (const auto& [name, report] : reports)
    members.push_back({{"name", name},
                       {"encryption", report.mode},
                       {"keys", report.ids},
                       {"problem", report.problem}});
  return reply({{"members", std::move(members)}});
}

response post_rotate(context& on, const request& asked) {
  accept_only(asked, {"without_left"});
  // Longer than usual, because each member writes its key file before it answers.
  const auto timeout = 3 * query_timeout(on.cluster);
  require_whole_cluster(on.cluster, flag_of(asked, "without_left"));
  auto before = ask_step(on.cluster, "check", timeout);
  note_lacking_keys(before);
  require_no_problem(before, 409, "nothing was changed");

  const auto everywhere = [&](std::string step, const std::string& otherwise) {
    auto reports = ask_step(on.cluster, std::move(step), timeout);
    for (const auto& [name, report] : before)
      reports.try_emplace(name, key_report{.problem = "left during the rotation"});
    require_no_problem(reports, 503, otherwise + "; rotate again when the cluster is healthy");
  };
  const auto [id, new_key] = make_new_key(*monitor(on.cluster).settings().keys);
  try {
    everywhere("install " + new_key, "the new key was never used");
    everywhere("verify " + id, "the new key was never used");
  } catch (const http_error&) {
    ask_step(on.cluster, "discard " + id, query_timeout(on.cluster));
    throw;
  }
  try {
    everywhere("use " + id, "the members go back to the old key");
    everywhere("confirm " + id, "the members go back to the old key");
  } catch (const http_error&) {
    ask_step(on.cluster, "revert " + id, timeout);
    throw;
  }
  everywhere("retire " + id,
             "all others have only the key " + id + ", so copy their key file there");
  std::vector<std::string> left;
  for (const auto& each : monitor(on.cluster).tombstones())
    left.push_back(each.name);
  return reply({{"key", id}, {"members", before.size()}, {"left", left}});
}

}  // namespace lifering::control
