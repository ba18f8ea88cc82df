#include "arguments.hpp"

#include <memory>
#include <string>

#include "common/command_line.hpp"

namespace {

constexpr const char* help_before_flags =
    R"(Usage: lifering-agent --name NAME --cluster ID [option...]
       lifering-agent keygen      print a new encryption key, for a key file

Runs one member of a lifering cluster. Events and answers are JSON objects, one a line, on stdout;
commands are lines on stdin; the log is on stderr. SIGTERM and SIGINT mean leave, then exit, within
5 s; a second one ends at once, as quit does. SIGHUP reads the key files again. Under systemd,
use Type=notify: the agent is ready when it has joined, or has found that it serves alone.
With --key-file all packets are encrypted, unless --encryption says otherwise.

)";

constexpr const char* help_after_flags = R"(
Exit codes:
  0   after leave, quit or a signal
  2   wrong options: don't restart
  75  an address is in use or not there yet, or a key file or bearer token file is missing: try again
  76  another process has our name: stop that one first
  1   anything else

Commands, of which each is answered by one line, in order. After `@ID COMMAND`, it has "id":"ID".
  members             the present members
  owner KEY           the owner of the key, which is the rest of the line
  owners KEY N        the first N members of the key's preference list
  connectivity        alone, joined, refused or isolated
  fingerprint         the ring checksum, which is equal on members that agree
  stats               every counter and gauge
  set-meta TEXT       publish other metadata
  set-weight W        publish another weight
  set-service ADDRESS publish another service address
  uncordon, drain     take this member's share of the keys; give it away
  health good|bad     whether we can serve; bad gives the keys away after 3 s, good takes them after 10 s
  send NAME TEXT, send-reliably NAME TEXT, broadcast TEXT
                      messages; they come as events: {"event":"message","from":..,"kind":..,"text":..}
                      a NAME with a space stands in quotes: send "shop 1" hello
  tombstones          failed and left members that are remembered
  force-leave NAME    force-leave a failed member: mark it as left everywhere
  suspect NAME        probe a member now
  agreement           which peers have our ring, when each was last heard, and its round trip
  await-agreement MS  wait up to MS milliseconds until all members have our ring; names the others
  key add KEY|FILE    add an encryption key, in hexadecimal or base64, or those of a file
  key use ID          encrypt with this key; key remove ID: remove it
  keys                the ids of the encryption keys, the one that encrypts first
  encryption MODE     off, accept or require
  leave               drain, wait until all members have the new ring, leave, then exit
  quit                exit at once, without leaving
Bytes that are not UTF-8 are printed as U+FFFD.
)";

}  // namespace

std::optional<arguments> read_arguments(std::span<const char* const> words) {
  arguments result;
  programs::syntax syntax{.program = "lifering-agent",
                          .flags = programs::member_flags(result, programs::read_foreign_placement),
                          .required = {"name", "cluster"}};
  syntax.flags.push_back(
      {"quit-on-eof", "", "quit when stdin ends", programs::store(result.quit_on_eof)});
  syntax.help = help_before_flags + programs::describe(syntax.flags) + help_after_flags;
  if (!programs::parse(syntax, words)) return std::nullopt;
  if (!result.options.keys) {
    // Without encryption keys, start with an empty keyring whose mode is `off`. Adding a key later
    // then doesn't turn encryption on by itself, which would cut this member off from the members
    // that don't have the key yet.
    result.options.keys = std::make_shared<lifering::keyring>();
    result.options.keys->set_mode(lifering::encryption_mode::off);
  }
  programs::complete(result);
  return result;
}
