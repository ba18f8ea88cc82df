// The keys that a node holds and how it uses them.
#pragma once

#include <cstdint>
#include <lifering/error.hpp>
#include <lifering/keyring.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "wire/encryption/key_file.hpp"
#include "wire/encryption/secret_key.hpp"

namespace lifering::wire {

using lifering::encryption_mode;

/// One state of a keyring: never changed, only replaced.
struct key_set {
  encryption_mode mode = encryption_mode::off;
  std::vector<key_ptr> keys;           ///< The first encrypts, every one opens.
  std::vector<std::string> files{};    ///< The paths that keys were read from.
  std::vector<std::string> removed{};  ///< The ids of the latest `keys_max` keys that were removed.

  bool encrypts() const noexcept { return mode != encryption_mode::off; }
};

/// The implementation of lifering::keyring. Safe from any thread; readers see whole changes only.
class keyring {
 public:
  /// Without keys the mode must be `off`; at most `keys_max` keys, all different.
  explicit keyring(encryption_mode mode = encryption_mode::off, std::vector<key_ptr> keys = {});

  // A change that returns a problem has changed nothing.

  /// Opens with this key too; it encrypts only if it is the first.
  std::optional<problem> add(key_ptr key);
  /// Adds those of the keys that aren't held yet: all of them or none. Remembers their file.
  std::optional<problem> add_missing(std::vector<key_ptr> keys, const std::string& file = {});
  /// Holds exactly these keys, of which there must be at least one. Refuses removed ones.
  std::optional<problem> replace(std::vector<key_ptr> keys);
  /// Encrypts with this key from now on.
  std::optional<problem> use(std::string_view id);
  /// Forgets a key that doesn't encryption, or the last one when nothing is encrypted.
  std::optional<problem> remove(std::string_view id);
  std::optional<problem> set_mode(encryption_mode mode);

  std::shared_ptr<const key_set> snapshot() const {
    const std::lock_guard lock(mutex_);
    return current_;
  }

 private:
  template <class Change>
  std::optional<problem> change(Change change);

  mutable std::mutex mutex_;
  std::shared_ptr<const key_set> current_ = std::make_shared<key_set>();
};

}  // namespace lifering::wire
