// The command line of lifering-cache.
#pragma once

#include <cstddef>
#include <lifering/cache/options.hpp>
#include <lifering/cluster/endpoint.hpp>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/member_flags.hpp"

namespace memcache {

struct arguments {
  programs::member_settings member;
  lifering::cache_node_options node{.memory = std::size_t{256} << 20, .name = "memcache"};
  lifering::endpoint clients;  ///< Where memcached clients connect.
  /// The networks of those clients. Empty only if they connect over loopback.
  std::vector<std::string> allowed_clients;
  unsigned threads = 1;  ///< How many threads serve the clients.
  programs::loaded_settings file;
};

/// Reads the words after the program's name, and checks all that can be checked before the start.
/// Returns nothing if it has printed the help or the version. Throws programs::usage_error.
std::optional<arguments> read_arguments(std::span<const char* const> words);

}  // namespace memcache
