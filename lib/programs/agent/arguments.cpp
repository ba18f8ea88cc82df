#include "arguments.hpp"

#include <memory>
#include <string>

#include "common/command_line.hpp"

namespace {

constexpr const char* help_before_flags =
    R"(Usage: lifering-agent --name NAME --cluster ID [option...]
       lifering-agent keygen      print a new encryption key for use in a key file

Runs one member of a lifering cluster. The agent reads commands from stdin, one per line. It writes
events and responses to stdout, one JSON object per line, and logs to stderr.

On SIGTERM or SIGINT, the agent leaves the cluster and exits within 5 s. A SIGINT more than a second
later terminates it immediately. SIGHUP reloads the key and token files, and logs which other
changes require a restart. Under systemd, use Type=notify: the agent reports readiness when it has joined a cluster, or is serving alone or waiting
for peers. With --key-file, all packets are encrypted unless --encryption sets a different mode.

)";

constexpr const char* help_after_flags = R"(
Exit codes:
  0   after leave, quit or a signal
  2   invalid options; do not restart
  75  an address is in use or not yet available, or a key or token file is missing; try again
  1   any other error

Each command produces one response line, in order. To match a response to its command, prefix the
command with @ID. The response then contains "id":"ID".
  members             list the active members
  owner KEY           show the owner of KEY, which is the rest of the line
  owners KEY N        list the owner of KEY and its fallback members, up to N members in total
  connectivity        show the connectivity state: alone, joined, rejected or isolated
  fingerprint         show the ring checksum, which is equal on members that have the same ring
  stats               show all counters and gauges
  set-meta TEXT       update this member's metadata
  set-weight W        update this member's weight
  set-service ADDRESS update this member's service address
  drain               release this member's share of the keys
  uncordon            acquire this member's share of the keys
  health good|bad     report application health; bad releases the keys after 3 s, and good
                      reacquires them after 10 s
  send NAME TEXT, send-reliably NAME TEXT, broadcast TEXT
                      send a message; it arrives as {"event":"message","from":..,"kind":..,"text":..}
                      quote a NAME that contains a space: send "shop 1" hello
  tombstones          list the known members that have failed or left
  force-leave NAME    mark a failed member as left on all members
  suspect NAME        probe a member immediately
  agreement           show each peer's ring agreement, last contact and round-trip time
  await-agreement MS  wait up to MS milliseconds for all rings to match; list the lagging members
  key add KEY|FILE    add an encryption key (hexadecimal or base64), or all keys in a file
  key use ID          encrypt with this key
  key remove ID       remove this encryption key
  keys                list the IDs of the encryption keys, primary key first
  encryption MODE     set the encryption mode: off, accept or require
  leave               drain, wait until all members have the new ring, leave, then exit
  quit                exit immediately without leaving the cluster
Invalid UTF-8 bytes are printed as U+FFFD.
)";

}  // namespace

std::optional<arguments> read_arguments(std::span<const char* const> words) {
  arguments result;
  programs::syntax syntax{.program = "lifering-agent",
                          .flags = programs::member_flags(result, programs::read_foreign_placement),
                          .required = {"name", "cluster"}};
  syntax.flags.push_back(
      {"quit-on-eof", "", "exit when stdin is closed", programs::store(result.quit_on_eof)});
  syntax.help = help_before_flags + programs::describe(syntax.flags) + help_after_flags;
  const auto parsed = programs::parse(syntax, words);
  if (!parsed) return std::nullopt;
  result.file = parsed->file;
  if (!result.options.keyring) {
    // Without encryption keys, start with an empty keyring whose mode is `off`. Adding a key later
    // then doesn't turn encryption on automatically, which would isolate this member from the
    // members that don't have the key yet.
    result.options.keyring = std::make_shared<lifering::keyring>();
    result.options.keyring->set_mode(lifering::encryption_mode::off);
  }
  programs::complete(result);
  return result;
}
