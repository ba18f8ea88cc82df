// The encryption keys of a cluster.
//
//     options.keyring = std::make_shared<lifering::keyring>();
//     options.keyring->add_file("/etc/shop/lifering.keys").or_throw();
//
// Gossip, messages, handoffs, the cache's traffic and the HTTP router's hops are then encrypted and
// authenticated, and replays are rejected. The cipher is ChaCha20-Poly1305, with extended nonces
// for gossip and messages. All members share the key, so anyone who has it can pose as any member.
//
// The gRPC router encrypts its calls only if you pass it TLS credentials. The cluster id and
// `options::control` stay unencrypted.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

namespace wire {
class codec;
struct key_set;
}  // namespace wire

/// Whether a member encrypts, and whether it accepts unencrypted packets. To turn encryption on in
/// a running cluster, take each step on all members before the next: set `off` and add the key, set
/// `accept`, set `require`.
enum class encryption_mode : std::uint8_t {
  off,      ///< Sends unencrypted. Accepts unencrypted packets, and those that it can decrypt.
  accept,   ///< Sends encrypted, but accepts unencrypted packets too, so forgery is still possible.
  require,  ///< Sends encrypted, and accepts only encrypted packets.
};

/// "off", "accept" or "require".
LIFERING_API std::string_view to_string(encryption_mode mode) noexcept;

/// Reads `off`, `accept` or `require`. Returns nothing for any other text.
LIFERING_API std::optional<encryption_mode> parse_encryption_mode(std::string_view text) noexcept;

/// A member's encryption keys and mode, for `options::keyring`. The first, *primary* key encrypts,
/// and all keys decrypt. To rotate, add() the new key on every member, then use() it everywhere,
/// and then remove() the old one. A change applies within about a second.
///
/// It is thread-safe. Keys are kept out of logs, core dumps and, where possible, swap. Functions
/// without a `result` throw errc::invalid_option for a wrong argument, and change nothing.
class LIFERING_API keyring {
 public:
  /// The maximum number of encryption keys in a keyring.
  static constexpr std::size_t max_keys = 8;

  /// An empty keyring. Its mode changes from `off` to `require` with the first key, unless
  /// set_mode() was called.
  keyring();

  /// Adds an encryption key of 64 hexadecimal digits or 44 characters of base64. Throws if it is
  /// malformed or a duplicate, or the keyring is full.
  void add(std::string_view key);

  /// Makes the key with this id the primary key. Throws if there is no such key.
  void use(std::string_view id);

  /// Removes the key with this id. Throws if there is no such key, or if it is the primary key and
  /// the mode is not `off`.
  void remove(std::string_view id);

  /// Changes the mode. Throws for `accept` and `require` if the keyring has no key.
  void set_mode(encryption_mode mode);

  /// The current mode.
  encryption_mode mode() const;

  /// The ids of all keys, beginning with that of the primary key. An id is 16 hexadecimal digits of
  /// the key's hash.
  std::vector<std::string> ids() const;

  /// Adds a file's encryption keys, one on each line. Empty lines, lines that begin with `#`, and
  /// keys already held are skipped.
  ///
  /// The file must belong to this user or root, and be inaccessible to other users. If root owns
  /// it, its group may read it, as with Kubernetes' `fsGroup`.
  result<> add_file(const std::string& path);

  /// Replaces the keys with those now in the files given to add_file(). The first file must exist,
  /// and its first key becomes primary. Fails if a file still has a key that remove() has removed,
  /// so that such a key can't come back.
  result<> reload();

  /// The path of the first file that add_file() has read. Empty if there is none.
  std::string file() const;

  /// Writes the keys to file(), atomically and durably. The file loses its comments. Fails if there
  /// are several files, or the path is a symbolic link or is not writable, like a mounted secret.
  result<> save();

  /// Checks whether save() would succeed now, without changing the file.
  result<> check_save() const;

  /// Derives an independent encryption key for another protocol, by keyed BLAKE2b. Members that
  /// pass the same id and purpose get the same bytes. Fails if the id is unknown.
  result<> derive(std::string_view id, std::string_view purpose,
                  std::span<std::uint8_t, 32> derived) const;

 private:
  friend class wire::codec;

  std::shared_ptr<const wire::key_set> snapshot() const;
  template <class Change>
  void change(Change apply);

  mutable std::mutex mutex_;
  std::shared_ptr<const wire::key_set> current_;
};

/// The number of characters of a key in base64.
inline constexpr std::size_t key_text_size = 44;

/// Writes a new random encryption key in base64. Call wipe() once you have stored it.
LIFERING_API void generate_key(std::span<char, key_text_size> text);

/// Overwrites a secret with zeros, in a way that the compiler can't optimise away.
LIFERING_API void wipe(std::span<char> secret) noexcept;

}  // namespace lifering
