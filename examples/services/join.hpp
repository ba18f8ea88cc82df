// What the examples share: their key, and joining for a service that may start before its seeds.
#pragma once

#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <string>
#include <vector>

/// The keys in the file that LIFERING_KEY_FILE names, for `options::keys`. Null if that variable
/// isn't set. Throws if the file can't be used, since going on without encryption would be worse.
inline std::shared_ptr<lifering::keyring> keys_from_environment() {
  const char* file = std::getenv("LIFERING_KEY_FILE");
  if (file == nullptr) return nullptr;
  auto keys = std::make_shared<lifering::keyring>();
  keys->add_file(file).or_throw();
  return keys;
}

/// Throws if a seed is malformed. If no seed answers, that is printed, and the library keeps trying
/// while the member serves alone.
inline void join_or_try_on(lifering::cluster& cluster, const std::vector<std::string>& seeds) {
  if (const auto joined = cluster.join(seeds); !joined) std::cerr << joined.message << '\n';
}
