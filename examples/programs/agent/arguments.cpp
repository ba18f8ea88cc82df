#include "arguments.hpp"

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <lifering/cluster.hpp>
#include <limits>
#include <memory>
#include <optional>
#include <string_view>

#include "service.hpp"

#if defined(LIFERING_COMPAT)
#include <lifering/compat.hpp>
#endif

namespace {

constexpr std::string_view usage =
    R"(Usage: lifering-agent --name N --bind IP:PORT --cluster ID [option...]
       lifering-agent keygen      print a new key, for a key file

Runs one member of a lifering cluster. Events and answers are JSON objects, one a line, on stdout;
commands are lines on stdin; the log is on stderr. SIGTERM and SIGINT mean leave, then exit, within
5 s; a second one ends at once, as quit does. SIGHUP reads the key files again. Under systemd,
use Type=notify: the agent is ready when it has joined, or has found that it serves alone.

  --name N            this member's name; unique in the cluster, kept over restarts
  --bind IP:PORT      where to listen, UDP and TCP (port 7946 if none is given, 0: any free one)
  --cluster ID        the id that all members share
  --join HOST:PORT    a seed to join through; may be repeated
                      HOST, [IPV6]:PORT, an address, or a service: srv:_lifering._udp.DOMAIN
  --control A         answer the lifering program, curl and browsers there: IP:PORT, or a socket
                      such as /run/lifering/NAME.sock
  --control-token-file F
                      a token that lets other hosts use more than /ready and /metrics
  --advertise A       where others reach us, if not at --bind: IP:PORT or HOST:PORT
  --peers-file F      keep addresses of peers there, to be asked beside the seeds after a restart
  --allow NETWORK     hear only this network, as 10.0.0.0/8; may be repeated
  --name-server IP    ask this name server for names instead of the system's
  --key-file F        keys to encryption with, one a line; mode 0600, or root's with mode 0440
  --encryption MODE         off (default), accept (send encrypted, take both) or require
  --profile P         lan (default), wan or local: the protocol's timing
  --weight W          share of the ring: 0, or 0.01 to 1000000 (default 1)
  --zone Z            failure domain
  --meta TEXT         metadata that others see
  --service ADDRESS   where the application's own traffic goes
  --named-service NAME=ADDRESS
                      a further service address; may be repeated
  --placement P       slots (default), mixed, classic, or another system's as lifering ring takes
                      them: nginx, haproxy:key=addr-port, kafka:partitions=12, ...
  --vnodes N          classic, mixed: points of a node of weight 1 (default 150)
  --label L           classic, mixed: what is hashed for a point (default {node}#{i})
  --segments K        slots: 2^K segments (default 18)
  --log LEVEL         debug, info (default), warning, error or off
  --log-format F      text (default) or json
  --not-ready         own no keys until the command ready
  --no-serve-alone    own no keys until another member is joined, unless we are the only seed
  --tolerated-outage MS
                      a host that is silent for this long isn't declared failed (default: by profile)
  --quit-on-eof       quit when stdin ends
  --help, --version

Values follow as the next word or after a `=`.

Exit codes:
  0   after leave, quit or a signal
  2   wrong options: don't restart
  75  an address is in use or not there yet, or a key or token file is missing: try again
  76  another process has our name: stop that one first
  1   anything else

Commands, of which each is answered by one line, in order. After `@ID COMMAND`, it has "id":"ID".
  members             the present members
  owner KEY           who owns the key, which is the rest of the line
  owners KEY N        the first N of the key's preference order
  previous-owner KEY  its owner before a move in the last 10 s
  standing            alone, joined, refused or isolated
  fingerprint         the ring's; equal on members that agree
  stats               every counter and gauge
  set-meta TEXT       publish other metadata
  set-weight W        publish another weight
  set-service ADDRESS publish another service address
  ready, drain        take our share of the keys; give it away
  health good|bad     whether we can serve; bad gives the keys away after 3 s, good takes them after 10 s
  send NAME TEXT, send-reliably NAME TEXT, broadcast TEXT
                      messages; they come as events: {"event":"message","from":..,"kind":..,"text":..}
                      a NAME with a space stands in quotes: send "node 1" hello
  tombstones          failed and left members that are remembered
  forget NAME         mark a failed member as left everywhere
  suspect NAME        probe a member now
  agreement           which peers have our ring, when each was last heard, and its round trip
  agreed MS           wait up to MS milliseconds until all members have our ring; names the others
  key add KEY|FILE    hold one more key, in hexadecimal or base64, or those of a file
  key use ID          encryption with this key; key remove ID: hold it no longer
  keys                the ids of the keys, the one that encrypts first
  seal MODE           off, accept or require
  leave               drain, wait until all members have the new ring, leave, then exit
  quit                exit at once, without leaving
A byte that is no UTF-8 comes out as \udc80 to \udcff, as Python's surrogateescape reads it.
)";

using problem_text = std::optional<std::string>;

std::string in_quotes(std::string_view text) {
  return '"' + std::string(text) + '"';
}

template <class Number>
problem_text read_number(std::string_view flag, std::string_view text, Number& to) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), to);
  if (error == std::errc{} && end == text.data() + text.size()) return std::nullopt;
  return std::string(flag) + " takes a whole number up to " +
         std::to_string(std::numeric_limits<Number>::max()) + ", not " + in_quotes(text);
}

problem_text read_weight(std::string_view text, lifering::weight& to) {
  const auto value = lifering::weight::parse(text);
  if (!value) {
    return "--weight takes 0, or 0.01 to 1000000 with at most three decimals, not " +
           in_quotes(text);
  }
  to = *value;
  return std::nullopt;
}

problem_text read_placement(std::string_view text, lifering::placement_options& to) {
  to.foreign = {};
  if (const auto kind = lifering::parse_placement(text)) {
    to.kind = *kind;
    return std::nullopt;
  }
#if defined(LIFERING_COMPAT)
  lifering::problem wrong;
  const auto foreign = lifering::compat::parse(text, wrong);
  if (!foreign && lifering::compat::is_name(text)) return "--placement: " + wrong.text;
  if (foreign) {
    to.kind = foreign->kind;
    to.foreign = foreign->foreign;
    return std::nullopt;
  }
  return "--placement takes slots, mixed, classic, nginx, haproxy, ketama, envoy_ring, maglev, "
         "redis_slots or kafka, not " +
         in_quotes(text);
#else
  return "--placement takes slots, mixed or classic, not " + in_quotes(text);
#endif
}

problem_text read_level(std::string_view text, lifering::log_level& to) {
  using lifering::log_level;
  for (const auto level :
       {log_level::debug, log_level::info, log_level::warning, log_level::error, log_level::off}) {
    if (text == to_string(level)) {
      to = level;
      return std::nullopt;
    }
  }
  return "--log takes debug, info, warning, error or off, not " + in_quotes(text);
}

problem_text read_seed(std::string_view text, std::vector<std::string>& to) {
  if (auto found = lifering::validate_seed(text)) return "--join: " + found->text;
  to.emplace_back(text);
  return std::nullopt;
}

problem_text apply_profile(std::string_view text, lifering::options& to) {
  if (text == "lan") {
    to = lifering::options::lan();
  } else if (text == "wan") {
    to = lifering::options::wan();
  } else if (text == "local") {
    to = lifering::options::local();
  } else {
    return "--profile takes lan, wan or local, not " + in_quotes(text);
  }
  return std::nullopt;
}

/// Notes a file that is missing or empty. That is no wrong use: it may be there at the next start.
bool note_if_missing(std::string_view path, arguments& to) {
  std::error_code error;
  const auto size = std::filesystem::file_size(path, error);
  if (path.empty() || (size != 0 && error != std::errc::no_such_file_or_directory)) return false;
  to.missing_secret = path;
  return true;
}

problem_text read_key_file(std::string_view path, arguments& to) {
  if (note_if_missing(path, to)) return std::nullopt;
  if (auto found = to.options.keys->add_file(std::string(path))) return found->text;
  return std::nullopt;
}

problem_text read_token_file(std::string_view path, arguments& to) {
  if (note_if_missing(path, to)) return std::nullopt;
  std::ifstream file{std::string(path)};
  file.width(4096);  // The library refuses a token that is too long.
  if (char more = 0; file >> to.options.control_token && !(file >> more)) return std::nullopt;
  return "--control-token-file takes a readable file with one word, not " + in_quotes(path);
}

problem_text read_control([[maybe_unused]] std::string_view text, [[maybe_unused]] arguments& to) {
#if defined(LIFERING_CONTROL)
  to.options.control = std::string(text);
  return std::nullopt;
#else
  return "--control needs lifering::control, without which this program was built";
#endif
}

problem_text read_log_format(std::string_view text, arguments& to) {
  to.logs_json = text == "json";
  if (to.logs_json || text == "text") return std::nullopt;
  return "--log-format takes text or json, not " + in_quotes(text);
}

problem_text read_encryption_mode(std::string_view text,
                                  std::optional<lifering::encryption_mode>& to) {
  to = lifering::parse_encryption_mode(text);
  if (to) return std::nullopt;
  return "--encryption takes off, accept or require, not " + in_quotes(text);
}

problem_text read_named_service(std::string_view text, arguments& to) {
  const auto equals = text.find('=');
  if (equals == text.npos) return "--named-service takes NAME=ADDRESS, not " + in_quotes(text);
  to.options.services[std::string(text.substr(0, equals))] = text.substr(equals + 1);
  return std::nullopt;
}

problem_text read_outage(std::string_view text, arguments& to) {
  unsigned milliseconds = 0;
  auto wrong = read_number("--tolerated-outage", text, milliseconds);
  to.options.protocol.tolerated_outage = std::chrono::milliseconds(milliseconds);
  return wrong;
}

struct flag {
  std::string_view name;
  problem_text (*apply)(std::string_view value, arguments& to);
};

problem_text read_text(std::string& to, std::string_view value) {
  to = value;
  return std::nullopt;
}

constexpr flag flags[] = {
    {"--name",
     [](std::string_view value, arguments& to) { return read_text(to.options.name, value); }},
    {"--bind",
     [](std::string_view value, arguments& to) { return read_text(to.options.bind, value); }},
    {"--cluster",
     [](std::string_view value, arguments& to) { return read_text(to.options.cluster, value); }},
    {"--advertise",
     [](std::string_view value, arguments& to) { return read_text(to.options.advertise, value); }},
    {"--peers-file",
     [](std::string_view value, arguments& to) { return read_text(to.options.peers_file, value); }},
    {"--allow",
     [](std::string_view value, arguments& to) -> problem_text {
       to.options.allow.emplace_back(value);
       return std::nullopt;
     }},
    {"--name-server", [](std::string_view value,
                         arguments& to) { return read_text(to.options.name_server, value); }},
    {"--key-file", read_key_file},
    {"--control", read_control},
    {"--control-token-file", read_token_file},
    {"--log-format", read_log_format},
    {"--encryption", [](std::string_view value,
                        arguments& to) { return read_encryption_mode(value, to.encryption); }},
    {"--seal",  // The former name of --encryption.
     [](std::string_view value, arguments& to) {
       return read_encryption_mode(value, to.encryption);
     }},
    {"--join", [](std::string_view value, arguments& to) { return read_seed(value, to.seeds); }},
    {"--zone",
     [](std::string_view value, arguments& to) { return read_text(to.options.zone, value); }},
    {"--meta",
     [](std::string_view value, arguments& to) { return read_text(to.options.metadata, value); }},
    {"--service",
     [](std::string_view value, arguments& to) { return read_text(to.options.service, value); }},
    {"--named-service", read_named_service},
    {"--tolerated-outage", read_outage},
    {"--weight",
     [](std::string_view value, arguments& to) { return read_weight(value, to.options.weight); }},
    {"--placement", [](std::string_view value,
                       arguments& to) { return read_placement(value, to.options.placement); }},
    {"--vnodes",
     [](std::string_view value, arguments& to) {
       return read_number("--vnodes", value, to.options.placement.vnodes);
     }},
    {"--label", [](std::string_view value,
                   arguments& to) { return read_text(to.options.placement.label, value); }},
    {"--segments",
     [](std::string_view value, arguments& to) {
       return read_number("--segments", value, to.options.placement.segments);
     }},
    {"--log",
     [](std::string_view value, arguments& to) { return read_level(value, to.options.level); }},
};

/// The words as (flag, value) pairs; a flag's value is the next word or follows a `=`.
struct given_flag {
  std::string_view name;
  std::string_view value;
};

bool is_switch(std::string_view name) {
  return name == "--quit-on-eof" || name == "--not-ready" || name == "--no-serve-alone" ||
         name == "--help" || name == "--version";
}

bool takes_value(std::string_view name) {
  return name == "--profile" ||
         std::any_of(std::begin(flags), std::end(flags),
                     [name](const flag& known) { return known.name == name; });
}

bool is_option(std::string_view word) {
  return is_switch(word) || takes_value(word.substr(0, word.find('=')));
}

std::string no_option(std::string_view word) {
  return in_quotes(word) + " is no option; lifering-agent --help lists them all";
}

problem_text pair_up(std::span<const char* const> words, std::vector<given_flag>& to) {
  for (std::size_t i = 0; i < words.size(); ++i) {
    const std::string_view word = words[i];
    const std::string_view name = word.substr(0, word.find('='));
    if (!name.starts_with("--")) {
      return no_option(word);
    }
    if (is_switch(name)) {
      if (name != word) return std::string(name) + " takes no value";
      to.push_back({name, {}});
    } else if (name != word) {
      to.push_back({name, word.substr(name.size() + 1)});
    } else if (i + 1 < words.size() && takes_value(name) && is_option(words[i + 1])) {
      // A missing value is more likely than a value that looks like an option.
      const std::string next = words[i + 1];
      return std::string(name) + " needs a value, and " + in_quotes(next) +
             " is an option; if it is meant, write " + std::string(name) + '=' + next;
    } else if (i + 1 < words.size()) {
      to.push_back({name, words[++i]});
    } else {
      to.push_back({name, {}});
      return takes_value(name) ? std::string(name) + " needs a value" : no_option(name);
    }
  }
  return std::nullopt;
}

problem_text apply(const given_flag& given, arguments& to) {
  if (given.name == "--profile") return std::nullopt;  // applied before all others
  if (given.name == "--quit-on-eof") {
    to.quit_on_eof = true;
    return std::nullopt;
  }
  if (given.name == "--not-ready") {
    to.options.phase = lifering::member_phase::joining;
    return std::nullopt;
  }
  if (given.name == "--no-serve-alone") {
    to.options.serve_alone = false;
    return std::nullopt;
  }
  for (const flag& known : flags) {
    if (known.name == given.name) return known.apply(given.value, to);
  }
  return no_option(given.name);
}

problem_text check_required(const std::vector<given_flag>& all) {
  for (const std::string_view required : {"--name", "--bind", "--cluster"}) {
    bool found = false;
    for (const auto& given : all)
      found = found || given.name == required;
    if (!found) return std::string(required) + " is required; lifering-agent --help says more";
  }
  return std::nullopt;
}

}  // namespace

std::variant<arguments, help_text, usage_error> read_arguments(std::span<const char* const> words) {
  std::vector<given_flag> all;
  const auto unpaired = pair_up(words, all);
  for (const auto& given : all) {
    if (given.name == "--help") return help_text{std::string(usage)};
    if (given.name == "--version") {
      return help_text{"lifering-agent " + std::to_string(LIFERING_VERSION_MAJOR) + '.' +
                       std::to_string(LIFERING_VERSION_MINOR) + '.' +
                       std::to_string(LIFERING_VERSION_PATCH) + '\n'};
    }
  }
  arguments result;
  auto wrong = unpaired;
  for (const auto& given : all) {
    if (!wrong && given.name == "--profile") wrong = apply_profile(given.value, result.options);
  }
  result.options.keys = std::make_shared<lifering::keyring>();
  for (const auto& given : all) {
    if (!wrong) wrong = apply(given, result);
  }
  if (!wrong) wrong = check_required(all);
  if (!wrong && result.encryption && result.missing_secret.empty()) {
    // After all key files, whichever came first.
    if (const auto found = result.options.keys->set_mode(*result.encryption)) {
      wrong = "--encryption " + std::string(to_string(*result.encryption)) + ": " + found->text;
    }
  }
  if (!wrong) {
    if (const auto found = result.options.validate()) wrong = found->text;
  }
  if (wrong) return usage_error{*wrong};
  if (result.logs_json) result.options.log = json_log(result.options.name);
  return result;
}
