// From text to a scenario. Every error is reported with its line.
#include <algorithm>
#include <fstream>
#include <iterator>
#include <map>
#include <utility>

#include "sim/language/line_reader.hpp"
#include "sim/language/random_scenario.hpp"
#include "sim/language/scenario.hpp"
#include "swim/values/message.hpp"

namespace lifering::sim {
namespace {

using kind = scenario_action::kind;
using wanted = expectation::kind;

/// `for D`, if it follows.
void read_length(line_reader& line, scenario_action& to, bool required) {
  if (required) line.expect("for");
  if (required || line.accept("for")) to.length = line.take_duration("duration");
}

void read_cut(line_reader& line, scenario_action& to) {
  if (line.accept("datagrams")) {
    to.protocol = protocol::datagrams;
  } else if (line.accept("streams")) {
    to.protocol = protocol::streams;
  }
  to.targets = line.take_members();
  if (line.accept("|")) {
    to.flag = true;
  } else if (!line.accept("->")) {
    line.fail("a cut is written A | B (both ways) or A -> B (one way)");
  }
  to.other = line.take_members();
  read_length(line, to, false);
}

void read_loss(line_reader& line, scenario_action& to) {
  to.targets = line.take_members();
  const std::string direction = line.take_word("in or out");
  if (direction != "in" && direction != "out")
    line.fail("the loss direction must be in or out, not \"" + direction + "\"");
  to.what = direction == "in" ? kind::loss_in : kind::loss_out;
  to.loss = line.take_probability("probability");
  read_length(line, to, false);
}

void read_latency(line_reader& line, base::duration& shortest, base::duration& longest) {
  const std::string word = line.take_word("a latency");
  const auto dots = word.find("..");
  const auto min = parse_duration(std::string_view(word).substr(0, dots));
  const auto max =
      dots == std::string::npos ? min : parse_duration(std::string_view(word).substr(dots + 2));
  if (!min || !max || *min > *max) {
    line.fail("\"" + word +
              "\" is not a valid latency; expected a value such as 1ms or 0.2ms..2ms");
  }
  shortest = *min;
  longest = *max;
}

std::uint64_t read_bandwidth(line_reader& line) {
  return line.take_number("number of bytes per second", 1000, 1'000'000'000'000);
}

/// `A | B latency 30ms..40ms`, and perhaps `bandwidth N`.
void read_link(line_reader& line, scenario_action& to) {
  to.what = kind::link;
  to.targets = line.take_members();
  line.expect("|");
  to.other = line.take_members();
  line.expect("latency");
  read_latency(line, to.link.min_latency, to.link.max_latency);
  if (line.accept("bandwidth")) to.link.bandwidth = read_bandwidth(line);
}

/// `A to 10ms of 100ms for D`.
void read_throttle(line_reader& line, scenario_action& to) {
  to.what = kind::throttle;
  to.targets = line.take_members();
  line.expect("to");
  to.awake = line.take_duration("quota");
  line.expect("of");
  to.asleep = line.take_duration("period") - to.awake;
  read_length(line, to, true);
  if (std::min(to.awake, to.asleep) <= base::duration::zero())
    line.fail("the quota must be positive and shorter than its period");
}

/// Literal bytes, or a given number of filler bytes that depend on that number.
void read_metadata(line_reader& line, scenario_action& to) {
  if (!line.accept("of")) {
    to.text = line.take_quoted("metadata");
    if (to.text.size() > swim::max_metadata) {
      line.fail("the metadata has " + std::to_string(to.text.size()) + " bytes; at most " +
                std::to_string(swim::max_metadata) + " are allowed");
    }
    return;
  }
  const auto size = line.take_number("number of bytes", 1, swim::max_metadata);
  line.expect("bytes");
  to.text = std::to_string(size);
  to.text.resize(size, 'm');
}

misconfiguration read_misconfiguration(line_reader& line) {
  using wrong = misconfiguration::kind;
  if (line.accept("as"))
    return {wrong::name, static_cast<member_id>(line.take_number("member", 1, max_member_id))};
  if (!line.accept("misconfigured")) return {};
  return {line.accept("transport") ? wrong::transport : wrong::settings};
}

scenario_action read_action(line_reader& line) {
  scenario_action result;
  result.at = line.take_duration("time");
  const std::string verb = line.take_word("what happens");
  const auto simple = [&](kind what) {
    result.what = what;
    result.targets = line.take_members();
  };
  if (verb == "crash") {
    simple(kind::crash);
  } else if (verb == "power-off") {
    simple(kind::power_off);
  } else if (verb == "cut" || verb == "refuse" || verb == "unroute") {
    result.what = verb == "cut" ? kind::cut : verb == "refuse" ? kind::refuse : kind::unroute;
    read_cut(line, result);
  } else if (verb == "loss") {
    read_loss(line, result);
  } else if (verb == "pause" || verb == "block") {
    simple(verb == "pause" ? kind::pause : kind::block);
    read_length(line, result, true);
  } else if (verb == "stutter") {
    simple(kind::stutter);
    line.expect("awake");
    result.awake = line.take_duration("duration");
    line.expect("asleep");
    result.asleep = line.take_duration("duration");
    read_length(line, result, true);
    if (result.awake + result.asleep <= base::duration::zero())
      line.fail("the stutter period must be positive");
  } else if (verb == "throttle") {
    read_throttle(line, result);
  } else if (verb == "link") {
    read_link(line, result);
  } else if (verb == "heal") {
    result.what = kind::heal;
  } else if (verb == "start") {
    simple(kind::start);
    result.misconfig = read_misconfiguration(line);
  } else if (verb == "restart") {
    simple(kind::restart);
    result.flag = line.accept("moved");
    result.misconfig = read_misconfiguration(line);
  } else if (verb == "readdress") {
    simple(kind::readdress);
    result.flag = line.accept("unnoticed");
  } else if (verb == "stale-flows") {
    simple(kind::stale_flows);
  } else if (verb == "reset" || verb == "close") {
    simple(verb == "reset" ? kind::reset : kind::close);
  } else if (verb == "leave") {
    simple(kind::leave);
  } else if (verb == "weight") {
    simple(kind::set_weight);
    result.weight = line.take_weight();
  } else if (verb == "metadata") {
    simple(kind::metadata);
    read_metadata(line, result);
  } else if (verb == "uncordon") {
    simple(kind::uncordon);
  } else if (verb == "drain") {
    simple(kind::drain);
  } else if (verb == "healthy" || verb == "unhealthy") {
    simple(kind::health);
    result.flag = verb == "healthy";
  } else if (verb == "broadcast") {
    simple(kind::broadcast);
    result.text = line.take_quoted("the message");
  } else if (verb == "force-leave") {
    simple(kind::force_leave);
    line.expect("by");
    result.other = line.take_members();
  } else {
    line.fail("\"" + verb + "\" is not a known fault or command");
  }
  return result;
}

void read_window(line_reader& line, expectation& to) {
  line.expect("within");
  to.within = line.take_duration("duration");
  line.expect("of");
  to.moment = line.take_duration("time");
}

void read_after(line_reader& line, expectation& to, bool required) {
  if (required) line.expect("after");
  if (required || line.accept("after")) to.moment = line.take_duration("time");
}

/// `expect at most ...`
void read_at_most(line_reader& line, expectation& to) {
  const std::string amount = line.take_word("an amount");
  if (const auto time = parse_duration(amount); time && amount != "0") {
    line.expect("disagreement");
    to.what = wanted::disagreement_at_most;
    to.within = *time;
    return read_after(line, to, false);
  }
  const bool is_number =
      !amount.empty() && amount.size() <= 9 &&
      std::all_of(amount.begin(), amount.end(), [](char c) { return c >= '0' && c <= '9'; });
  if (!is_number) line.fail("\"" + amount + "\" is not a valid amount");
  to.limit = std::stoull(amount);
  const std::string what = line.take_word("a metric");
  if (what == "entries") {
    to.what = wanted::entries_at_most;
    return;
  }
  if (what == "packets" || what == "bytes") {
    to.what = what == "bytes" ? wanted::bytes_at_most : wanted::packets_at_most;
    line.expect("per");
    line.expect("second");
    if (what == "packets" && line.accept("on")) {
      line.expect("links");
      to.what = wanted::link_packets_at_most;
    }
  } else if (what == "percent") {
    to.what = wanted::tcp_probes_at_most;
    line.expect("tcp");
    line.expect("probes");
  } else if (what == "health") {
    to.what = wanted::health_at_most;
  } else if (what == "ring") {
    to.what = wanted::ring_versions_at_most;
    line.expect("versions");
  } else if (what == "flap") {
    to.what = wanted::dampings_at_most;
    line.expect("dampings");
  } else if (what == "changes") {
    to.what = wanted::changes_at_most;
    line.expect("of");
    to.targets = line.take_members();
    line.expect("everywhere");
  } else {
    line.fail("\"" + what + "\" is not a known metric");
  }
  read_after(line, to, false);
}

/// `expect no ...`
void read_none(line_reader& line, expectation& to) {
  if (line.accept("false")) {
    line.expect("failures");
    to.what = wanted::no_false_failures;
  } else if (line.accept("suspicions")) {
    to.what = wanted::no_suspicions;
  } else {
    line.expect("failures");
    line.expect("of");
    to.what = wanted::no_failures_of;
    to.targets = line.take_members();
  }
  read_after(line, to, false);
}

/// `expect failed 3-5 everywhere within 4s of 10s` and similar lines.
void read_everywhere(line_reader& line, const std::string& word, expectation& to) {
  if (word == "failed") {
    to.what = wanted::failed_everywhere;
  } else if (word == "left") {
    to.what = wanted::left_everywhere;
  } else if (word == "joined") {
    to.what = wanted::joined_everywhere;
  } else if (word == "drained") {
    to.what = wanted::drained_everywhere;
  } else if (word == "serving") {
    to.what = wanted::serving_everywhere;
  } else if (word == "known") {
    to.what = wanted::known_everywhere;
  } else {
    line.fail("\"" + word + "\" is not a known expectation");
  }
  to.targets = line.take_members();
  line.expect("everywhere");
  read_window(line, to);
}

expectation read_expectation(line_reader& line) {
  expectation result;
  result.line = line.number();
  const std::string word = line.take_word("an expectation");
  if (word == "agree") {
    result.what = wanted::agree;
    read_window(line, result);
  } else if (word == "no") {
    read_none(line, result);
  } else if (word == "at") {
    line.expect("most");
    read_at_most(line, result);
  } else if (word == "delivered") {
    result.what = wanted::delivered_everywhere;
    result.text = line.take_quoted("the message");
    line.expect("everywhere");
    read_window(line, result);
  } else if (word == "one") {
    result.what = wanted::one_event_everywhere;
    line.expect("event");
    line.expect("about");
    result.targets = line.take_members();
    line.expect("everywhere");
    read_after(line, result, true);
  } else if (word == "isolated" || word == "ready") {
    result.what = word == "ready" ? wanted::ready : wanted::isolated;
    result.targets = line.take_members();
    read_window(line, result);
  } else {
    read_everywhere(line, word, result);
  }
  return result;
}

void read_members(line_reader& line, scenario& to) {
  to.member_count = static_cast<member_id>(line.take_number("number of members", 1, max_member_id));
  to.formed = line.accept("formed");
}

void read_random(line_reader& line, scenario& to) {
  random_options random;
  const std::string word = line.take_word("a range of sizes");
  const auto dots = word.find("..");
  const auto min = member_set::parse(word.substr(0, dots));
  const auto max = dots == std::string::npos ? min : member_set::parse(word.substr(dots + 2));
  if (!min || !max || min->greatest() < 2 || min->greatest() > max->greatest()) {
    line.fail("\"" + word + "\" is not a valid range of sizes; expected a range such as 2..40");
  }
  random.min_members = min->greatest();
  random.max_members = max->greatest();
  line.expect("for");
  random.length = line.take_duration("duration");
  if (random.length <= base::duration::zero())
    line.fail("the duration of the faults must be positive");
  if (line.accept("mask")) {
    while (!line.empty())
      random.masked.push_back(line.take_word("a fault"));
    if (const auto unknown = unknown_fault(random.masked); !unknown.empty()) {
      line.fail("\"" + unknown + "\" is not a maskable fault");
    }
  }
  to.random = random;
}

void read_setting(const std::string& word, line_reader& line, scenario& to) {
  auto& network = to.profile.network;
  if (word == "nodes") {
    read_members(line, to);
  } else if (word == "start") {
    to.start_apart = line.take_duration("duration");
    line.expect("apart");
  } else if (word == "absent") {
    to.absent = line.take_members();
  } else if (word == "joining") {
    to.joining = line.take_members();
  } else if (word == "proxied") {
    to.proxied = line.take_members();
  } else if (word == "serve-when-joined") {
    to.serving_when_joined = line.take_members();
  } else if (word == "encrypted") {
    to.is_encrypted = true;
  } else if (word == "seeds") {
    to.seeds = line.take_members();
  } else if (word == "latency") {
    read_latency(line, network.min_latency, network.max_latency);
  } else if (word == "loss") {
    network.loss = line.take_probability("probability");
  } else if (word == "duplicate") {
    network.duplicate = line.take_probability("probability");
  } else if (word == "reorder") {
    network.reorder = line.take_probability("probability");
  } else if (word == "bandwidth") {
    network.bandwidth = read_bandwidth(line);
  } else if (word == "buffer") {
    network.receive_buffer = line.take_number("number of bytes", 1000, 1'000'000'000);
  } else if (word == "datagram") {
    network.datagram = line.take_number("number of bytes", 512, 65'507);
    to.profile.machine.limits.datagram = network.datagram;
  } else if (word == "zones") {
    to.zones = static_cast<unsigned>(line.take_number("number of zones", 1, 1000));

  } else if (word == "set") {
    const std::string name = line.take_word("a parameter");
    const std::string value = line.take_word("a value");
    if (!set_parameter(to.profile.machine, name, value)) {
      line.fail("\"" + name + " " + value + "\" has an unknown parameter or an invalid value");
    }
    to.adjustments.push_back("set " + name + " " + value);
  } else if (word == "until") {
    to.until = line.take_duration("time");
    if (to.until <= base::duration::zero()) line.fail("the scenario's duration must be positive");
    to.ends_when_settled = line.accept("or");
    if (to.ends_when_settled) line.expect("settled");
  } else if (word == "random") {
    read_random(line, to);
  } else {
    line.fail("\"" + word + "\" is not a known keyword");
  }
}

/// A profile overwrites all parameters, so it is read before the lines that change some.
void read_profiles(const std::vector<std::string_view>& lines, scenario& to) {
  int number = 0;
  for (const auto text : lines) {
    line_reader line(to.name, ++number, text);
    if (!line.accept("profile")) continue;
    to.profile_name = line.take_word("a profile");
    const auto found = find_profile(to.profile_name);
    if (!found) {
      line.fail("\"" + to.profile_name + "\" is not a valid profile; expected lan, wan or local");
    }
    to.profile = *found;
    line.finish();
  }
}

/// The line numbers of the settings and actions, for error messages.
struct lines_seen {
  std::vector<int> actions;
  std::map<std::string, int> settings;  ///< By their first words.

  /// A setting given twice is an error.
  void note(const std::string& word, const line_reader& line) {
    if (word == "set") return;  // Each `set` line sets another parameter.
    const auto [before, first] = settings.emplace(word, line.number());
    if (!first) {
      line.fail("\"" + word + "\" is a duplicate (first set on line " +
                std::to_string(before->second) + ")");
    }
  }
};

/// A random scenario must not set what it draws.
void check_random(const scenario& given, const lines_seen& seen) {
  const auto& masked = given.random->masked;
  for (const auto& [word, fault] : {std::pair{"nodes", ""},
                                    {"start", ""},
                                    {"until", ""},
                                    {"seeds", ""},
                                    {"absent", ""},
                                    {"encrypted", "encrypted"},
                                    {"serve-when-joined", "joining"},
                                    {"joining", "joining"},
                                    {"duplicate", "duplicate"},
                                    {"reorder", "reorder"}}) {
    const auto line = seen.settings.find(word);
    if (line == seen.settings.end()) continue;
    if (std::find(masked.begin(), masked.end(), fault) != masked.end()) continue;
    throw scenario_error(given.name, line->second,
                         "a random scenario draws \"" + std::string(word) + "\" itself");
  }
}

/// The checks that need the whole scenario.
void check_whole(const scenario& given, const lines_seen& seen) {
  if (given.member_count == 0 && !given.random) {
    throw scenario_error(given.name, 1, "missing required line `nodes N`");
  }
  if (given.until <= base::duration::zero() && !given.random) {
    throw scenario_error(given.name, 1, "missing required line `until T`");
  }
  if (given.random) return check_random(given, seen);
  for (std::size_t i = 0; i < given.actions.size(); ++i) {
    const scenario_action& item = given.actions[i];
    if (std::max(item.targets.greatest(), item.other.greatest()) > given.member_count) {
      throw scenario_error(given.name, seen.actions[i],
                           "there are only " + std::to_string(given.member_count) + " members");
    }
    if (item.at > given.until) {
      throw scenario_error(given.name, seen.actions[i],
                           "the action is scheduled after the scenario ends");
    }
  }
  for (const auto& [word, targets] : {std::pair{"absent", &given.absent},
                                      {"seeds", &given.seeds},
                                      {"joining", &given.joining},
                                      {"proxied", &given.proxied},
                                      {"serve-when-joined", &given.serving_when_joined}}) {
    const auto line = seen.settings.find(word);
    if (line != seen.settings.end() && targets->greatest() > given.member_count) {
      throw scenario_error(given.name, line->second,
                           "there are only " + std::to_string(given.member_count) + " members");
    }
  }
  for (const expectation& item : given.expectations) {
    if (item.targets.greatest() > given.member_count) {
      throw scenario_error(given.name, item.line,
                           "there are only " + std::to_string(given.member_count) + " members");
    }
    if (item.moment + item.within > given.until) {
      throw scenario_error(given.name, item.line,
                           "the scenario ends before the expectation's deadline");
    }
  }
}

std::vector<std::string_view> split_lines(std::string_view text) {
  std::vector<std::string_view> lines;
  while (!text.empty()) {
    const auto end = std::min(text.find('\n'), text.size());
    lines.push_back(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  return lines;
}

}  // namespace

scenario_error::scenario_error(std::string_view name, int line, std::string_view text)
    : std::runtime_error(std::string(name) + (line > 0 ? ':' + std::to_string(line) : "") + ": " +
                         std::string(text)) {}

scenario parse_scenario(std::string_view text, std::string_view name) {
  scenario result;
  result.name = name;
  const auto lines = split_lines(text);
  read_profiles(lines, result);
  lines_seen seen;
  int number = 0;
  for (const auto content : lines) {
    line_reader line(name, ++number, content);
    if (line.empty()) continue;
    if (line.accept("profile")) {
      seen.note("profile", line);
      continue;
    }
    const std::string word = line.take_word("a line");
    if (word == "at") {
      result.actions.push_back(read_action(line));
      seen.actions.push_back(number);
    } else if (word == "expect") {
      result.expectations.push_back(read_expectation(line));
    } else {
      read_setting(word, line, result);
      seen.note(word, line);
    }
    line.finish();
  }
  check_whole(result, seen);
  return result;
}

scenario load_scenario(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  file.peek();  // Reading a directory fails, and stream iterators would throw.
  if (!file.is_open() || file.bad()) throw scenario_error(path, 0, "can't be read");
  const std::string text{std::istreambuf_iterator<char>(file), {}};
  if (file.bad()) throw scenario_error(path, 0, "can't be read");
  return parse_scenario(text, path);
}

}  // namespace lifering::sim
