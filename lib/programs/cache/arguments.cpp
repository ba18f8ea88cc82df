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

Any number of members act as one memcached. Prints "ready" when it serves. SIGTERM or SIGINT
hands the entries over and leaves; SIGHUP reads the key files again. Only a majority serves, so
run three or more to survive the loss of a host. --bind is [::]:7946 by default. With
--key-file, gossip and the connections between members are encrypted: --encryption is require.

)";

constexpr const char* help_after_flags = R"(
Exit codes: 1 the entries couldn't be handed over within 60 s, or another failure; 2 wrong options;
75 an address or the key file isn't available; 76 the name is taken.
)";

lifering::endpoint read_endpoint(const flag_value& given) {
  const auto address = lifering::endpoint::parse(given.text);
  if (!address) given.reject("IP:PORT or [IPV6]:PORT");
  return *address;
}

std::vector<programs::flag> cache_flags(arguments& to) {
  return {
      {"clients", "IP:PORT",
       "where to speak memcached's text and binary protocol, without authentication",
       [&to](const flag_value& given) {
         to.clients = read_endpoint(given);
         if (to.clients.port == 0) given.reject("IP:PORT with a port other than 0");
       }},
      {"peers", "IP:PORT",
       "for requests and entries from other members (default: --bind's port + 1000)",
       [&to](const flag_value& given) { to.node.bind = read_endpoint(given).to_string(); }},
      {"advertise-peers", "IP:PORT",
       "where others reach --peers, if NAT changes its port (default: the IP of --advertise)",
       [&to](const flag_value& given) { to.node.advertise = read_endpoint(given).to_string(); }},
      {"take-all-when-isolated", "",
       "keep serving after all other members have vanished, although they may serve too",
       programs::store(to.member.options.take_all_when_isolated)},
      {"memory", "MIB", "for entries, backups included; the process takes up to twice that (256)",
       [&to](const flag_value& given) {
         to.node.memory = std::size_t{given.number(1, sizeof(void*) < 8 ? 2048 : 1 << 24)} << 20;
       }},
      {"replicas", "R",
       "members that hold each entry; the most that any member asks for (default 1)",
       [&to](const flag_value& given) { to.node.replicas = given.number(1, 8); }},
      {"peer-timeout", "MS",
       "how long requests wait for a silent member (default 500; with replicas 120)",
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
    // If a key's owner doesn't answer within this timeout, a read goes to a backup. Without a
    // backup the read becomes a cache miss instead, so we then wait longer.
    given.node.peer_timeout = std::chrono::milliseconds{given.node.replicas > 1 ? 120 : 500};
  }
  lifering::options& options = given.member.options;
  // If --clients is a wildcard address, publish_clients_address() in main.cpp sets the service
  // address later, when this member's IP address is known.
  if (options.service.empty() && !given.clients.is_unspecified()) {
    options.service = given.clients.to_string();
  }
  options.control_ring = given.node.name;
  // A member has two rings: the cluster ring, which the log and the metrics describe, and the
  // service ring that places the cache's shards. We divide the cluster ring into as many segments
  // as there are shards. Both rings then agree except for pins, so the log and the metrics are true
  // of the cache.
  if (options.placement == lifering::options{}.placement) {
    options.placement.segments = given.node.shard_bits;
  }
}

}  // namespace

std::optional<arguments> read_arguments(std::span<const char* const> words) {
  arguments result;
  result.threads = std::max(std::thread::hardware_concurrency() / 2, 1U);
  result.node.peer_timeout = {};
  const auto flags_of_cache = cache_flags(result);
  programs::syntax syntax{
      .program = "lifering-cache",
      .flags = programs::member_flags(result.member, programs::read_foreign_placement),
      .required = {"name", "cluster", "clients"}};
  syntax.flags.insert(syntax.flags.begin(), flags_of_cache.begin(), flags_of_cache.end());
  syntax.help = help_before_flags + programs::describe(syntax.flags) + help_after_flags;
  if (!programs::parse(syntax, words)) return std::nullopt;
  fill_in_defaults(result);
  programs::complete(result.member);
  if (const auto error = result.node.validate()) throw programs::usage_error(error->text);
  return result;
}

}  // namespace memcache
