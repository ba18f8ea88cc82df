#include "command.hpp"

#include <algorithm>
#include <array>
#include <ctime>

namespace memcache {
namespace {

constexpr auto verb_names = std::to_array<std::string_view>(
    {"get", "gets", "gat", "gats", "set", "add", "replace", "append", "prepend", "cas", "incr",
     "decr", "touch", "delete", "flush_all", "version", "verbosity", "stats", "quit"});
static_assert(verb_names.size() == static_cast<std::size_t>(verb::unknown));

constexpr std::string_view bad_command = "ERROR\r\n";
constexpr std::string_view bad_format = "CLIENT_ERROR bad command line format\r\n";
constexpr std::string_view bad_expiry = "CLIENT_ERROR invalid exptime argument\r\n";
constexpr std::string_view bad_delta = "CLIENT_ERROR invalid numeric delta argument\r\n";

void take_number(std::string_view& rest, command& into, auto& value,
                 std::string_view error = bad_format) {
  const std::string_view word = take_word(rest);
  if (!parse_number(word, value)) into.error = word.empty() ? bad_command : error;
}

/// The arguments after the key.
void parse_arguments(std::string_view rest, command& into) {
  if (rest.ends_with(" noreply") && into.name != verb::version && into.name < verb::stats) {
    into.noreply = true;
    rest = rest.substr(0, rest.rfind(' '));
  }
  if (into.stores()) {
    take_number(rest, into, into.flags);
    take_number(rest, into, into.expiry);
    take_number(rest, into, into.size);
    if (into.name == verb::cas) take_number(rest, into, into.number);
  } else if (into.name == verb::incr || into.name == verb::decr) {
    take_number(rest, into, into.number, bad_delta);
  } else if (into.name == verb::touch || (into.name == verb::flush_all && !rest.empty())) {
    take_number(rest, into, into.expiry, bad_expiry);
  } else if (into.name == verb::verbosity) {
    take_number(rest, into, into.number);
  } else if (into.name == verb::erase && rest == " 0") {
    return;  // Old clients send a hold time.
  }
  if (!take_word(rest).empty()) into.error = bad_command;
}

}  // namespace

std::string_view take_word(std::string_view& text) {
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  const std::string_view word = text.substr(0, text.find(' '));
  text.remove_prefix(word.size());
  return word;
}

command parse(std::string_view line) {
  while (line.ends_with('\r') || line.ends_with(' '))
    line.remove_suffix(1);
  command result;
  result.name =
      static_cast<verb>(std::ranges::find(verb_names, take_word(line)) - verb_names.begin());
  if (result.retrieves()) {
    if (!result.only_reads()) take_number(line, result, result.expiry, bad_expiry);
    result.keys = line;
  } else {
    if (result.has_key()) result.keys = take_word(line);
    parse_arguments(line, result);
  }
  for (std::string_view keys = result.keys; !keys.empty();) {
    if (take_word(keys).size() > key_max) result.error = bad_format;
  }
  if (result.name == verb::unknown || (result.has_key() && result.keys.empty())) {
    result.error = bad_command;
  }
  return result;
}

std::int64_t seconds_until(std::int32_t expiry) {
  constexpr std::int32_t relative_max = 30 * 24 * 60 * 60;
  return expiry <= relative_max ? expiry : expiry - std::time(nullptr);
}

}  // namespace memcache
