// Files of keys: one key a line, the first encrypts.
#pragma once

#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/replace_file.hpp"
#include "wire/encryption/secret_key.hpp"

namespace lifering::wire {

/// Keys that a node may hold at once. An encrypted packet is tried with each of them, so their
/// number bounds what an unknown sender's packet costs.
inline constexpr std::size_t keys_max = 8;

inline constexpr std::size_t key_file_max = 4096;

/// Parses a key file: one key a line, in base64 or hexadecimal. Blanks, empty lines and lines that
/// begin with `#` are ignored. A problem names `path` and the line number, never the content.
std::optional<problem> parse_keys(const std::string& path, std::string_view text,
                                  std::vector<key_ptr>& out);

/// Reads and parses a key file that only its owner may read. On a problem `out` is unchanged.
std::optional<problem> load_keys(const std::string& path, std::vector<key_ptr>& out);

/// Replaces the content of an existing key file, which must be the only one of `paths`.
std::optional<problem> store_keys(const std::vector<std::string>& paths,
                                  const std::vector<key_ptr>& keys, base::replacement how);

}  // namespace lifering::wire
