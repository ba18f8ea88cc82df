#include "arguments.hpp"

#include <algorithm>
#include <filesystem>
#include <lifering/cluster.hpp>
#include <lifering/keyring.hpp>
#include <stdexcept>
#include <thread>

#include "command.hpp"

namespace memcache {

const char* const usage =
    R"(usage: lifering-cache --name NAME --cluster ID --clients IP:PORT [OPTION...]

Any number of instances act as one memcached. Prints "ready" when it serves. SIGTERM or SIGINT
hands the entries over and leaves; SIGHUP reads the key file again. Only a majority serves, so
run three or more to survive the loss of a host.

  --name NAME          unique in the cluster, and kept over restarts
  --cluster ID         the same for all instances
  --clients IP:PORT    for memcached's text protocol, without authentication
  --bind IP:PORT       for gossip, UDP and TCP (0.0.0.0:7946)
  --peers IP:PORT      for requests and entries from other instances (a free port)
  --join HOST:PORT     the --bind of another instance; may be repeated
  --peers-file FILE    remembers other instances over a restart, for when no --join answers
  --memory MIB         for entries, backups included (256)
  --replicas R         instances that hold each entry, the same for all (1)
  --peer-timeout MS    how long requests wait for a silent instance (500; 120 with replicas)
  --threads N          threads for clients (one for each core)
  --key-file FILE      encrypts gossip and connections between instances
  --control ADDRESS    IP:PORT or socket path for the `lifering` program and /metrics

Exit codes: 2 wrong options; 75 an address or the key file isn't available; 76 the name is taken.
)";

namespace {

unsigned number_of(const std::string& option, const std::string& text, unsigned max) {
  unsigned value = 0;
  if (parse_number(text, value) && value >= 1 && value <= max) return value;
  throw std::invalid_argument(option + " is '" + text + "'; give 1 to " + std::to_string(max));
}

lifering::endpoint address_of(const std::string& option, const std::string& text) {
  if (const auto at = lifering::endpoint::parse(text)) return *at;
  throw std::invalid_argument(option + " is '" + text + "'; give IP:PORT or [IPV6]:PORT");
}

void set_option(arguments& into, const std::string& option, const std::string& value) {
  if (option == "--name") {
    into.member.name = value;
  } else if (option == "--cluster") {
    into.member.cluster = value;
  } else if (option == "--clients") {
    into.clients = address_of(option, value);
    into.member.service = value;
  } else if (option == "--bind") {
    into.member.bind = value;
  } else if (option == "--peers") {
    into.node.bind = address_of(option, value).to_string();
  } else if (option == "--join") {
    lifering::throw_if(lifering::validate_seed(value));
    into.seeds.push_back(value);
  } else if (option == "--peers-file") {
    into.member.peers_file = value;
  } else if (option == "--memory") {
    into.memory = std::size_t{number_of(option, value, sizeof(void*) < 8 ? 2048 : 1 << 24)} << 20;
  } else if (option == "--replicas") {
    into.node.replicas = number_of(option, value, 8);
  } else if (option == "--peer-timeout") {
    into.node.peer_timeout = std::chrono::milliseconds{number_of(option, value, 3'600'000)};
  } else if (option == "--threads") {
    into.threads = number_of(option, value, 256);
  } else if (option == "--key-file") {
    if (!std::filesystem::exists(value))
      throw std::system_error(std::make_error_code(std::errc::no_such_file_or_directory),
                              "can't read the key file");
    into.member.keys = std::make_shared<lifering::keyring>();
    lifering::throw_if(into.member.keys->add_file(value));
    lifering::throw_if(into.member.keys->set_mode(lifering::encryption_mode::require));
  } else if (option == "--control") {
#if defined(LIFERING_CONTROL)
    into.member.control = value;
#else
    throw std::invalid_argument("--control needs a build with lifering::control");
#endif
  } else {
    throw std::invalid_argument("there is no option '" + option + "'; see --help");
  }
}

}  // namespace

arguments read_arguments(std::span<char*> words) {
  arguments result;
  result.threads = std::max(std::thread::hardware_concurrency(), 1U);
  result.node.peer_timeout = {};
  for (std::size_t i = 0; i < words.size(); i += 2) {
    const std::string option = words[i];
    if (i + 1 == words.size()) throw std::invalid_argument(option + " lacks a value; see --help");
    set_option(result, option, words[i + 1]);
  }
  if (result.clients.port == 0) throw std::invalid_argument("give --clients IP:PORT; see --help");
  if (result.node.peer_timeout.count() == 0) {
    // Without a backup to ask, giving up early would turn a hiccup into misses.
    result.node.peer_timeout = std::chrono::milliseconds{result.node.replicas > 1 ? 120 : 500};
  }
  // So that the cluster's ring, which operators see, names the owners of the shards.
  result.member.placement.segments = result.node.shard_bits;
  lifering::throw_if(result.member.validate());
  lifering::throw_if(result.node.validate());
  return result;
}

}  // namespace memcache
