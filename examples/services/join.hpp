// What the examples share: their key, and joining for a service that may start before its seeds.
#pragma once

#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <memory>

/// The keys in the file that LIFERING_KEY_FILE names, for `options::keys`. Null if that variable
/// isn't set. Throws if the file can't be used, since going on without encryption would be worse.
inline std::shared_ptr<lifering::keyring> keys_from_environment() {
  const char* file = std::getenv("LIFERING_KEY_FILE");
  if (file == nullptr) return nullptr;
  auto keys = std::make_shared<lifering::keyring>();
  keys->add_file(file).or_throw();
  return keys;
}

/// Waits for the join that start() has begun, to learn how it ends. If no seed answers, this is the
/// first instance, and it goes on looking for the others in the background. A refusal is thrown, so
/// that a rollout with a wrong setting stops at its first instance.
inline void wait_for_seeds(lifering::cluster& cluster) {
  const auto joined = cluster.join();
  if (joined.error == lifering::errc::no_seed_answered)
    std::cerr << joined.message << '\n';
  else
    joined.or_throw();
}
