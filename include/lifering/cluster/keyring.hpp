// The secret keys of a cluster, and whether its packets are encrypted with them.
//
//     options.keys = std::make_shared<lifering::keyring>();
//     options.keys->add_file("/etc/shop/lifering.keys").or_throw();
//
// Everything that a member sends is then encrypted with XChaCha20-Poly1305, under a key that all
// members share. Without it nobody can read, forge or change a packet. A member takes each once.
//
// Any holder of the key can pose as any member. examples/guide/security.md has the other limits.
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

/// Whether a member encrypts the packets that it sends, and whether it accepts unencrypted ones. A
/// keyring that has a key is in mode `require` unless you set another.
///
/// Members in neighbouring modes understand each other. So a running cluster can turn encryption on
/// without losing a packet: on all members set `off` and then add the key, then set `accept` on
/// all, then `require`.
enum class encryption_mode : std::uint8_t {
  off,      ///< Sends unencrypted. Accepts unencrypted packets, and those that it can decrypt.
  accept,   ///< Sends encrypted, but accepts unencrypted packets too, so anybody can still forge.
  require,  ///< Sends encrypted, and accepts only encrypted packets.
};

/// "off", "accept" or "require".
LIFERING_API std::string_view to_string(encryption_mode mode) noexcept;

/// Reads `off`, `accept` or `require`. Returns nothing for any other text.
LIFERING_API std::optional<encryption_mode> parse_encryption_mode(std::string_view text) noexcept;

/// The keys that a member holds, and its encryption mode. Give it to `options::keys`. The first key
/// is the primary key, which encrypts; a packet that arrives may be encrypted with any of the keys.
///
/// The keyring may be changed at any time and from any thread, also while the member runs. A change
/// applies, as a whole, from the next packet on. Calls take microseconds, except those that read or
/// write files.
///
/// To rotate a key without losing a packet: add() the new key on every member, then use() it on
/// every member, then remove() the old key on every member.
///
/// Keys are kept out of core dumps and, where the system allows it, out of swap, and their memory
/// is overwritten when they are no longer used. No log line or error message shows a key. They show
/// its id instead: 16 hexadecimal digits of a hash of the key.
///
/// Errors: functions that use files return a result; the others throw std::system_error if you give
/// them a wrong argument. The code is errc::invalid_option, and the keyring stays as it was.
class LIFERING_API keyring {
 public:
  /// The most keys that a keyring holds. Each key is tried on an encrypted packet, so this number
  /// bounds the work that a forged packet causes.
  static constexpr std::size_t keys_max = 8;

  /// A keyring without keys. Its mode is `off` until it gets a key, and `require` from then on,
  /// unless set_mode() has been called.
  keyring();

  /// Adds a key, given as 64 hexadecimal digits or 44 characters of base64. Throws if the text is
  /// not a key, the key is held already, or the keyring is full.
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

  /// The ids of all keys, beginning with that of the primary key.
  std::vector<std::string> ids() const;

  /// Adds the keys of a file, except those that are held already. The file has one key on each
  /// line, in hexadecimal or base64; empty lines and lines that begin with `#` are ignored.
  ///
  /// The file must belong to our user or to root, and give no permission to anybody else. As an
  /// exception its group may read it if root owns it, because Kubernetes (with `fsGroup`) and
  /// systemd hand out secrets in that way.
  result<> add_file(const std::string& path);

  /// Reads all files that were given to add_file() again, and replaces the keys by theirs. The
  /// first key of the first file becomes the primary key. The other files are skipped if they no
  /// longer exist. Fails if a file still contains a key that was removed with remove().
  result<> reload();

  /// The path of the first file that add_file() has read. Empty if there is none.
  std::string file() const;

  /// Writes the keys to file(), atomically, and waits until they are on the disk. The file keeps
  /// its owner and mode, but loses its comments. Fails if add_file() has read several files, if the
  /// path is a symbolic link, or without write permission for the file and its folder, as with a
  /// mounted secret.
  result<> save();

  /// Tells whether save() would succeed now, without changing the file.
  result<> check_save() const;

  /// Derives a key for another protocol from the key with this id, by keyed BLAKE2b. Members that
  /// pass the same id and purpose get the same bytes, which reveal nothing about the key or about
  /// the bytes for other purposes. Fails if there is no such key; that error is returned, because
  /// the id usually comes from a peer.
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

/// Makes a new key with the system's random generator, and writes it in base64. Call wipe() on the
/// text when you have stored it.
LIFERING_API void generate_key(std::span<char, key_text_size> text);

/// Overwrites a secret with zeros, in a way that the compiler can't optimise away.
LIFERING_API void wipe(std::span<char> secret) noexcept;

}  // namespace lifering
