// The keys of a cluster, and whether its packets are encrypted with them.
//
//     auto keys = std::make_shared<lifering::keyring>();
//     throw_if(keys->add_file("/etc/shop/lifering.keys"));
//     throw_if(keys->set_mode(lifering::encryption_mode::require));
//     options.keys = keys;
//
// Everything that a member sends is then encrypted by XChaCha20-Poly1305 with one shared key:
// nobody without a key can read it, forge it, change it or send it again. What encryption doesn't
// promise: which of the key's holders made a packet; that lengths, times, addresses and the cluster
// id are secret; that yesterday's packets stay so once a key is known.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

namespace wire {
class keyring;
}

/// Whether packets are encrypted, and whether plain ones are accepted. Adjacent modes understand
/// each other, so a running cluster can move through them member by member once all have the key.
enum class encryption_mode : std::uint8_t {
  off,      ///< Sends plain; takes plain, and encrypted if a key opens it.
  accept,   ///< Sends encrypted; takes both. A step of a rollout, which protects nothing yet.
  require,  ///< Sends encrypted; takes encrypted only.
};

LIFERING_API std::string_view to_string(encryption_mode mode) noexcept;

/// Reads `off`, `accept` or `require`.
LIFERING_API std::optional<encryption_mode> parse_encryption_mode(std::string_view text) noexcept;

/// The keys that a member holds and how it uses them. Given to `options::keys`, and changed at any
/// time, before the start and while the member runs: a change holds from the next packet on, and no
/// packet meets half of one. Safe from any thread; changes take a mutex for as long as they last,
/// which is microseconds, but for add_file() and reload(), which read files.
///
/// To rotate a key, so that no packet is lost: add() the new one on every node, then use() it on
/// every node, then remove() the old one on every node.
///
/// Keys live in memory that is kept out of core dumps and, where the system allows it, out of swap,
/// and are wiped when the last holder goes. Nothing prints them. People, logs and problems speak of
/// a key by its id, 16 hexadecimal digits that tell nothing of the key.
class LIFERING_API keyring {
 public:
  /// Keys held at once. An encrypted packet is tried with each of them, so their number bounds what
  /// a unknown sender's packet costs.
  static constexpr std::size_t keys_max = 8;

  /// No keys, mode `off`.
  keyring();
  ~keyring();
  keyring(const keyring&) = delete;
  keyring& operator=(const keyring&) = delete;

  // Each function below returns nothing on success; otherwise nothing has changed, and the problem
  // says why in one message. throw_if() turns it into an exception.

  /// Adds a key, given as 64 hexadecimal digits or 44 characters of base64. Every key opens
  /// packets; only the first encrypts them. A problem never repeats the text.
  [[nodiscard]] std::optional<problem> add(std::string_view key);

  /// The keys of a file that aren't held yet, all or none: one a line, in hexadecimal or base64;
  /// empty lines and lines that begin with `#` don't count. The file must belong to this user or to
  /// root, and be closed to all others. Its group may read it only if root owns it (Kubernetes
  /// secrets with `fsGroup`, systemd credentials).
  [[nodiscard]] std::optional<problem> add_file(const std::string& path);

  /// Reads the files of add_file() again, and holds exactly their keys; the first one encrypts.
  /// Files after the first may have been deleted. Fails if a file still has a key that remove()
  /// took.
  [[nodiscard]] std::optional<problem> reload();

  /// The path of the first file that add_file() has read, or empty.
  std::string file() const;

  /// Replaces file() atomically by the keys that are held, and waits for the disk. The file keeps
  /// its owner and mode, but not its comments. It must be the only key file. Needs write
  /// permission for the file and its folder, which a mounted secret lacks.
  [[nodiscard]] std::optional<problem> save();

  /// Whether save() would succeed now. Leaves the file as it is.
  [[nodiscard]] std::optional<problem> check_save() const;

  /// Encrypts with the key of this id from now on.
  [[nodiscard]] std::optional<problem> use(std::string_view id);

  /// Forgets a key that doesn't encryption, or the last one in mode `off`.
  [[nodiscard]] std::optional<problem> remove(std::string_view id);

  /// Changes the mode. `accept` and `require` need at least one key.
  [[nodiscard]] std::optional<problem> set_mode(encryption_mode mode);

  encryption_mode mode() const;

  /// The ids of the keys that are held; the first one's key encrypts.
  std::vector<std::string> ids() const;

  /// Derives a key for another protocol from the key of this id, by keyed BLAKE2b. Equal keys and
  /// purposes give equal results, which reveal nothing about the key or about other purposes.
  [[nodiscard]] std::optional<problem> derive(std::string_view id, std::string_view purpose,
                                              std::span<std::uint8_t, 32> derived) const;

 private:
  friend struct keyring_access;
  const std::shared_ptr<wire::keyring> inside_;
};

/// Characters of a key in base64.
inline constexpr std::size_t key_text_size = 44;

/// Writes a new key, drawn from the system's generator, in base64. wipe() the text when it has been
/// stored.
LIFERING_API void generate_key(std::span<char, key_text_size> text);

/// Overwrites a secret with zeros; the compiler can't optimise that away.
LIFERING_API void wipe(std::span<char> secret) noexcept;

}  // namespace lifering
