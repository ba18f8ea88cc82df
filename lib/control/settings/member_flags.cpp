// The table of the command-line flags and environment variables that configure a member. If
// lifering::control is not built, the programs compile this file themselves, with
// LIFERING_WITHOUT_CONTROL.
#include <poll.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <lifering/cluster/transport.hpp>
#include <lifering/control.hpp>
#include <lifering/detail/member_flags.hpp>
#include <memory>
#include <nlohmann/json.hpp>
#include <system_error>

namespace lifering::detail {
namespace {

/// Handles --profile, which selects a preset of the protocol's timing.
void read_profile(const flag_value& given, member_settings& settings) {
  if (given.text != "lan" && given.text != "wan" && given.text != "local")
    given.reject("lan, wan or local");
  const options preset = given.text == "lan"   ? options::lan()
                         : given.text == "wan" ? options::wan()
                                               : options::local();
  settings.options.protocol = preset.protocol;
  settings.options.limits.streams_per_source = preset.limits.streams_per_source;
}

void read_transport(const flag_value& given, member_settings& settings) {
  if (given.text != "udp" && given.text != "tcp") given.reject("udp or tcp");
  settings.options.transport = given.text == "tcp" ? tcp_transport() : nullptr;
}

void read_seed(const flag_value& given, member_settings& settings) {
  if (const auto found = validate_seed(given.text))
    throw usage_error(given.source + ": " + found->text);
  settings.seeds.push_back(given.text);
}

/// Handles --control, the address of the member's HTTP server for operators.
void read_control(const flag_value& given, [[maybe_unused]] member_settings& settings) {
#if !defined(LIFERING_WITHOUT_CONTROL)
  settings.options.control = given.text;
#else
  throw usage_error(given.source +
                    " needs lifering::control, without which this program was built");
#endif
}

/// Checks a file that should contain a key or a bearer token. If it is missing or empty, stores an
/// error message in `settings.missing_secret` and returns true.
bool note_if_missing(const std::string& path, member_settings& settings) {
  std::error_code error;
  const auto size = std::filesystem::file_size(path, error);
  if (path.empty() || (size != 0 && error != std::errc::no_such_file_or_directory)) return false;
  settings.missing_secret =
      "the file \"" + without_keys(path) + "\" is missing or empty; try again when it is there";
  return true;
}

template <std::string options::*Field>
void read_token_file(const flag_value& given, member_settings& settings) {
#if !defined(LIFERING_WITHOUT_CONTROL)
  if (note_if_missing(given.text, settings)) return;
  const auto secret = control::read_token_file(given.text);
  if (!secret) throw usage_error(given.source + ": " + secret.message);
  settings.options.*Field = secret.value;
#else
  // In a build without lifering::control, this throws a usage_error that says so.
  read_control(given, settings);
#endif
}

keyring& keyring_of(member_settings& settings) {
  if (!settings.options.keys) settings.options.keys = std::make_shared<keyring>();
  return *settings.options.keys;
}

void read_key_file(const flag_value& given, member_settings& settings) {
  if (note_if_missing(given.text, settings)) return;
  if (const auto added = keyring_of(settings).add_file(given.text); !added)
    throw usage_error(added.message);
}

void read_encryption(const flag_value& given, member_settings& settings) {
  settings.encryption = parse_encryption_mode(given.text);
  if (!settings.encryption) given.reject("off, accept or require");
}

void read_weight(const flag_value& given, member_settings& settings) {
  const auto weight = weight::parse(given.text);
  if (!weight) given.reject("0, or 0.01 to 1000000 with at most three decimals");
  settings.options.weight = *weight;
}

/// Handles --named-service NAME=ADDRESS, by which this member offers a service.
void read_named_service(const flag_value& given, member_settings& settings) {
  const auto equals = given.text.find('=');
  if (equals == std::string::npos) given.reject("NAME=ADDRESS");
  settings.options.services[given.text.substr(0, equals)] = given.text.substr(equals + 1);
}

/// Handles --named-pin NAME=KEY, which pins a key to this member on the ring of the service NAME.
void read_named_pin(const flag_value& given, member_settings& settings) {
  const auto equals = given.text.find('=');
  if (equals == std::string::npos) given.reject("NAME=KEY");
  settings.options.pins.push_back({given.text.substr(equals + 1), given.text.substr(0, equals)});
}

flag_action store_milliseconds(std::chrono::milliseconds& option) {
  return [&option](const flag_value& given) { option = std::chrono::milliseconds(given.number()); };
}

void read_log_level(const flag_value& given, member_settings& settings) {
  using enum log_level;
  for (const auto level : {debug, info, warning, error, off}) {
    settings.options.level = level;
    if (given.text == to_string(level)) return;
  }
  given.reject("debug, info, warning, error or off");
}

void read_log_format(const flag_value& given, member_settings& settings) {
  settings.logs_json = given.text == "json";
  if (!settings.logs_json && given.text != "text") given.reject("text or json");
}

void read_placement(const flag_value& given, placement_options& placement,
                    foreign_placement_reader foreign) {
  if (const auto kind = parse_placement(given.text)) {
    placement.kind = *kind;
    placement.foreign = {};
    return;
  }
  const std::string name = given.text.substr(0, given.text.find(':'));
  if (parse_placement(name)) {
    throw usage_error(given.source + ": " + name +
                      " takes no options after a colon; use --vnodes, --label or --segments");
  }
  if (foreign == nullptr) given.reject("slots, mixed or classic");
  placement.foreign = foreign(given);
  placement.kind = placement_kind::foreign;
}

/// The current time as RFC 3339 text in UTC, to the millisecond.
std::string utc_now() {
  ::timespec now{};
  ::timespec_get(&now, TIME_UTC);
  std::tm parts{};
  std::array<char, 32> text{};
  std::strftime(text.data(), text.size(), "%FT%T.", gmtime_r(&now.tv_sec, &parts));
  return text.data() + std::to_string(1000 + now.tv_nsec / 1'000'000).substr(1) + 'Z';
}

/// A log sink that writes one JSON object per line to stderr. It bypasses stdio, because exit()
/// would wait for a thread that is blocked inside stdio.
log_sink json_log(std::string member_name) {
  return [name = std::move(member_name)](log_level level, std::string_view message) {
    using json = nlohmann::ordered_json;
    const json entry{
        {"time", utc_now()}, {"level", to_string(level)}, {"member", name}, {"message", message}};
    const std::string line = entry.dump(-1, ' ', false, json::error_handler_t::replace) + '\n';
    pollfd writable{STDERR_FILENO, POLLOUT, 0};
    ::poll(&writable, 1, -1);  // Wait for room, since stderr may be non-blocking.
    [[maybe_unused]] const auto written = ::write(STDERR_FILENO, line.data(), line.size());
  };
}

/// The environment variables from which the member takes its bearer tokens. The command-line client
/// reads the same variables, so setting one for a whole pod configures both sides. There are no
/// flags for these secrets, since every user of the host can read a command line.
constexpr std::array bearer_token_variables{
    std::pair("LIFERING_CONTROL_TOKEN", &options::control_token),
    std::pair("LIFERING_READ_TOKEN", &options::control_read_token)};

}  // namespace

std::vector<flag> placement_flags(placement_options& placement, foreign_placement_reader foreign) {
  return {
      {"placement", "P",
       "slots (default), mixed, classic, or another system's: nginx, haproxy:key=addr-port, "
       "kafka:partitions=12, ... (see lifering ring --help)",
       [&, foreign](const flag_value& given) { read_placement(given, placement, foreign); }},
      {"vnodes", "N", "classic, mixed: points of a node of weight 1, 1 to 65536 (default 150)",
       [&placement](const flag_value& given) { placement.vnodes = given.number(); }},
      {"label", "L", "classic, mixed: what is hashed for a point (default {node}#{i})",
       store(placement.label)},
      {"segments", "K", "slots: 2^K segments, 1 to 22 (default 18)",
       [&placement](const flag_value& given) { placement.segments = given.number(); }},
  };
}

std::vector<flag> member_flags(member_settings& settings, foreign_placement_reader foreign) {
  constexpr bool is_list = true;
  const auto with = [&settings](auto read) -> flag_action {
    return [&settings, read](const flag_value& given) { read(given, settings); };
  };
  lifering::options& options = settings.options;
  std::vector<flag> flags{
      // This flag is applied first, because later flags override single values of the profile.
      {"profile", "P", "lan (default), wan or local: the protocol's timing", with(read_profile)},
      {"name", "NAME", "this member's name; unique in the cluster, kept over restarts",
       store(options.name)},
      {"cluster", "ID", "the id that all members share", store(options.cluster)},
      {"bind", "IP:PORT",
       "where to listen for gossip, UDP and TCP (default [::]:7946, all IPv4 and IPv6 addresses; "
       "port 0: any free one)",
       store(options.bind)},
      {"transport", "T",
       "udp (default; uses UDP and TCP) or tcp (experimental; uses only TCP); the same on all "
       "members",
       with(read_transport)},
      {"join", "HOST:PORT",
       "a seed to join through; also HOST, [IPV6]:PORT, or a service: srv:_lifering._udp.DOMAIN",
       with(read_seed), is_list},
      {"advertise", "A", "where others reach us, if not at --bind: IP[:PORT] or HOST[:PORT]",
       store(options.advertise)},
      {"peers-file", "F", "keep addresses of peers there, to try beside the seeds after a restart",
       store(options.peers_file)},
      {"allow", "NETWORK", "accept only this network, as 10.0.0.0/8", store(options.allow),
       is_list},
      {"name-server", "IP", "ask this name server for names instead of the system's",
       store(options.name_server)},
      {"pin", "KEY", "pin this key to this member",
       [&options](const flag_value& given) { options.pins.push_back({given.text}); }, is_list},
      {"named-pin", "NAME=KEY", "likewise on the ring of the service NAME", with(read_named_pin),
       is_list},
      {"dedicated", "", "take only the keys that are pinned to this member",
       store(options.dedicated)},
      {"pins-file", "F",
       "keep there what lifering pin and dedicate set, so that it survives a restart",
       store(options.pins_file)},
      {"warm-up", "S", "raise the weight from a tenth to all of it over S seconds",
       [&](const flag_value& given) {
         options.warm_up = std::chrono::seconds(given.number(0, 86400));
       }},
      {"control", "A",
       "answer the lifering program, curl and browsers there: IP:PORT, or a socket such as "
       "/run/lifering/NAME.sock",
       with(read_control)},
      {"control-token-file", "F",
       "a bearer token of 16 or more characters, which TCP clients of --control then need for all "
       "but /ready and /metrics, on loopback too; file modes as for --key-file",
       with(read_token_file<&options::control_token>)},
      {"control-read-token-file", "F", "a second bearer token, which may read but change nothing",
       with(read_token_file<&options::control_read_token>)},
      {"key-file", "F", "encryption keys, one a line; mode 0600, or root's with mode 0440",
       with(read_key_file), is_list},
      {"encryption", "MODE",
       "off, accept (send encrypted, take both) or require (default with a key)",
       with(read_encryption)},
      {"weight", "W", "share of the ring: 0, or 0.01 to 1000000 (default 1)", with(read_weight)},
      {"zone", "Z", "failure domain", store(options.zone)},
      {"meta", "TEXT", "metadata that others see", store(options.metadata)},
      {"service", "ADDRESS", "where the application's own traffic goes", store(options.service)},
      {"named-service", "NAME=ADDRESS", "a further service address", with(read_named_service),
       is_list},
      {"not-ready", "", "own no keys until the command ready",
       [&options](const flag_value&) { options.phase = member_phase::joining; }},
      {"no-serve-alone", "",
       "own no keys until another member is joined, unless we are the only seed",
       [&options](const flag_value&) { options.serve_alone = false; }},
      {"bootstrap-expect", "N", "in a new cluster, own no keys until N members are present",
       [&options](const flag_value& given) { options.bootstrap_expect = given.number(); }},
      {"missing-time", "MS",
       "how long a failed member counts as a fault, unless it is replaced (default 60000)",
       store_milliseconds(options.protocol.missing_time)},
      {"tolerated-outage", "MS",
       "a host that is silent for this long isn't declared failed (default: by profile)",
       store_milliseconds(options.protocol.tolerated_outage)},
      {"log", "LEVEL", "debug, info (default), warning, error or off", with(read_log_level)},
      {"log-format", "F", "text (default) or json", with(read_log_format)},
  };
  for (flag& row : placement_flags(options.placement, foreign))
    flags.push_back(std::move(row));
  return flags;
}

/// Derives the settings that depend on several flags, and validates the options.
void complete(member_settings& settings) {
  if (settings.encryption && settings.missing_secret.empty()) {
    try {
      keyring_of(settings).set_mode(*settings.encryption);
    } catch (const std::system_error& error) {
      throw usage_error("--encryption " + std::string(to_string(*settings.encryption)) + ": " +
                        error.what());
    }
  }
  lifering::options& options = settings.options;
  for (const auto& [variable, field] : bearer_token_variables) {
    const char* value = std::getenv(variable);
    if (value != nullptr && (options.*field).empty() && !options.control.text().empty())
      options.*field = value;
  }
  for (pinned_key& pin : options.pins) {
    if (pin.ring.empty()) pin.ring = options.control_ring;
    if (pin.ring != options.control_ring && !options.services.contains(pin.ring)) {
      throw usage_error("--named-pin " + pin.ring + '=' + pin.key +
                        ": this member doesn't offer that service; add --named-service " +
                        pin.ring + "=ADDRESS");
    }
  }
  if (const auto found = settings.options.validate()) throw usage_error(found->text);
  if (settings.logs_json) settings.options.log = json_log(settings.options.name);
}

}  // namespace lifering::detail

lifering::options lifering::options_from_environment(options defaults) try {
  detail::member_settings given;
  given.options = defaults;
  // A list in LIFERING_ALLOW replaces the default list, and does not extend it.
  given.options.allow.clear();
  for (const auto& [variable, field] : detail::bearer_token_variables)
    if (const char* value = std::getenv(variable); value && *value) given.options.*field = value;
  for (const detail::flag& row : detail::member_flags(given, nullptr)) {
    for (const auto& value :
         row.values_in_environment().value_or(std::vector<detail::flag_value>()))
      row.action(value);
  }
  if (!given.seeds.empty()) given.options.seeds = given.seeds;
  if (given.options.allow.empty()) given.options.allow = defaults.allow;
  given.options.phase = member_phase::joining;
  if (given.options.name.empty())
    throw detail::usage_error(
        "LIFERING_NAME is required: this member's name, unique in the cluster");
  if (given.options.cluster.empty())
    throw detail::usage_error("LIFERING_CLUSTER is required: the id that all members share");
  if (!given.missing_secret.empty()) throw detail::usage_error(given.missing_secret);
  detail::complete(given);
  return given.options;
} catch (const detail::usage_error& error) {
  throw_if(problem{errc::invalid_option, error.what()});
  throw;
}
