#include "arguments.hpp"

#include <algorithm>
#include <chrono>
#include <string>
#include <thread>
#include <vector>

#include "common/command_line.hpp"

namespace memcache {
namespace {

using programs::flag_value;

constexpr const char* help_before_flags =
    R"(Usage: lifering-cache --name NAME --cluster ID --clients IP:PORT [option...]

Any number of instances act as one memcached. Prints "ready" when it serves. SIGTERM or SIGINT
hands the entries over and leaves; SIGHUP reads the key files again. Only a majority serves, so
run three or more to survive the loss of a host. --bind is [::]:7946 by default. With
--key-file, gossip and the connections between instances are encrypted: --encryption is require.

)";

constexpr const char* help_after_flags = R"(
Exit codes: 1 the entries couldn't be handed over within 60 s, or another failure; 2 wrong options;
75 an address or the key file isn't available; 76 the name is taken.
)";

lifering::endpoint address_of(const flag_value& given) {
  const auto address = lifering::endpoint::parse(given.text);
  if (!address) given.reject("IP:PORT or [IPV6]:PORT");
  return *address;
}

std::vector<programs::flag> cache_flags(arguments& to) {
  return {
      {"clients", "IP:PORT",
       "where to speak memcached's text and binary protocol, without authentication",
       [&to](const flag_value& given) {
         to.clients = address_of(given);
         if (to.clients.port == 0) given.reject("IP:PORT with a port other than 0");
       }},
      {"peers", "IP:PORT",
       "for requests and entries from other instances (default: --bind's port + 1000)",
       [&to](const flag_value& given) { to.node.bind = address_of(given).to_string(); }},
      {"advertise-peers", "IP:PORT",
       "where others reach --peers, if NAT changes its port (default: the IP of --advertise)",
       [&to](const flag_value& given) { to.node.advertise = address_of(given).to_string(); }},
      {"take-all-when-isolated", "",
       "keep serving after all other instances have vanished, although they may serve too",
       programs::store(to.member.options.take_all_when_isolated)},
      {"memory", "MIB", "for entries, backups included; the process takes up to twice that (256)",
       [&to](const flag_value& given) {
         to.node.memory = std::size_t{given.number(1, sizeof(void*) < 8 ? 2048 : 1 << 24)} << 20;
       }},
      {"replicas", "R",
       "instances that hold each entry; the most that any instance asks for (default 1)",
       [&to](const flag_value& given) { to.node.replicas = given.number(1, 8); }},
      {"peer-timeout", "MS",
       "how long requests wait for a silent instance (default 500; with replicas 120)",
       [&to](const flag_value& given) {
         to.node.peer_timeout = std::chrono::milliseconds{given.number(1, 3'600'000)};
       }},
      {"threads", "N", "threads for clients (default: one for two cores; at most one for 32 MiB)",
       [&to](const flag_value& given) { to.threads = given.number(1, 256); }},
  };
}

/// Sets the defaults that depend on other flags.
void fill_in_defaults(arguments& given) {
  if (given.node.peer_timeout.count() == 0) {
    // Without a backup to ask, giving up early would turn a short delay into misses.
    given.node.peer_timeout = std::chrono::milliseconds{given.node.replicas > 1 ? 120 : 500};
  }
  lifering::options& options = given.member.options;
  // For a wildcard, the address is published once the cluster knows which one is ours.
  if (options.service.empty() && !given.clients.is_unspecified()) {
    options.service = given.clients.to_string();
  }
  options.control_ring = given.node.name;
  // The cluster ring, which the log and the metrics describe, then differs from that only by pins.
  if (options.placement == lifering::options{}.placement) {
    options.placement.segments = given.node.shard_bits;
  }
}

}  // namespace

std::optional<arguments> read_arguments(std::span<const char* const> words) {
  arguments result;
  result.threads = std::max(std::thread::hardware_concurrency() / 2, 1U);
  result.node.peer_timeout = {};
  const auto own = cache_flags(result);
  programs::syntax syntax{
      .program = "lifering-cache",
      .flags = programs::member_flags(result.member, programs::read_foreign_placement),
      .required = {"name", "cluster", "clients"}};
  syntax.flags.insert(syntax.flags.begin(), own.begin(), own.end());
  syntax.help = help_before_flags + programs::describe(syntax.flags) + help_after_flags;
  if (!programs::parse(syntax, words)) return std::nullopt;
  fill_in_defaults(result);
  programs::complete(result.member);
  if (const auto found = result.node.validate()) throw programs::usage_error(found->text);
  return result;
}

}  // namespace memcache
