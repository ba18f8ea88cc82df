// The content of a lifering::keyring at one moment.
#pragma once

#include <lifering/cluster/keyring.hpp>
#include <string>
#include <vector>

#include "wire/encryption/secret_key.hpp"

namespace lifering::wire {

/// A keyring never changes its key_set, but replaces it by a changed copy. So the codec can use one
/// for a whole packet without holding a lock.
struct key_set {
  /// The encryption mode that the application has set. It takes effect only while there is a key.
  encryption_mode chosen_mode = encryption_mode::require;
  std::vector<key_ptr> keys;       ///< The first key encrypts; decryption tries all keys.
  std::vector<std::string> files;  ///< The paths that were given to add_file().
  /// The ids of recently removed keys, so that reloading the key files doesn't bring them back.
  std::vector<std::string> removed;

  encryption_mode mode() const noexcept {
    return keys.empty() ? encryption_mode::off : chosen_mode;
  }
  bool encrypts() const noexcept { return mode() != encryption_mode::off; }
};

}  // namespace lifering::wire
