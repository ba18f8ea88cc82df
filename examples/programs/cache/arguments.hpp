// The command line of lifering-cache.
#pragma once

#include <lifering/options.hpp>
#include <lifering/store.hpp>
#include <span>

namespace memcache {

extern const char* const usage;

struct arguments {
  lifering::options member;
  lifering::shards::options node{.name = "memcache"};
  lifering::endpoint clients;
  std::vector<std::string> seeds;
  std::size_t memory = std::size_t{256} << 20;
  unsigned threads = 1;
};

/// Throws an exception whose text says what is wrong.
arguments read_arguments(std::span<char*> words);

}  // namespace memcache
