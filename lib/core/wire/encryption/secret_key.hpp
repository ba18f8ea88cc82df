// One symmetric key of a cluster.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/system/secret_file.hpp"

namespace lifering::wire {

class secret_key;
using key_ptr = std::shared_ptr<const secret_key>;

/// A key of 32 bytes. Its memory is kept out of core dumps and swap where the system allows it, and
/// is overwritten when the key is destroyed. A key is never copied, only shared by pointer. Log
/// lines and error messages show its id, never the key.
class secret_key {
 public:
  static constexpr std::size_t size = 32;

  /// A new key from the system's random generator.
  static key_ptr generate();

  /// From 64 hexadecimal digits or 44 characters of base64; null for any other text.
  static key_ptr from_text(std::string_view text);

  secret_key(const secret_key&) = delete;
  secret_key& operator=(const secret_key&) = delete;

  /// The key's id: 16 hexadecimal digits of a hash, which reveal nothing about the key.
  const std::string& id() const noexcept { return id_; }

  /// The key in base64, for writing a key file.
  base::secret_text to_text() const;

  /// The raw key, for the cipher.
  const std::uint8_t* data() const noexcept { return bytes_.get(); }

 private:
  struct wiping_deleter {
    void operator()(std::uint8_t* bytes) const noexcept;
  };

  secret_key();
  void finish_construction();  ///< Computes the id and makes the key read-only.

  std::unique_ptr<std::uint8_t[], wiping_deleter> bytes_;
  std::string id_;
};

}  // namespace lifering::wire
