// Reading and writing key files. A key file has one key on each line, the primary key first.
#pragma once

#include <cstddef>
#include <lifering/error.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "base/system/replace_file.hpp"
#include "wire/encryption/key_set.hpp"

namespace lifering::wire {

/// The size limit of a key file, in bytes.
inline constexpr std::size_t max_key_file = 4096;

/// Parses the content of a key file; keyring::add_file() describes the format. An error message
/// names `path` and the line number, but never shows the content.
result<std::vector<key_ptr>> parse_keys(const std::string& path, std::string_view text);

/// Reads and parses a key file. Rejects a file that other users could read or change.
result<std::vector<key_ptr>> load_keys(const std::string& path);

/// Writes the keys into the file from which they were read. Fails unless they came from exactly one
/// file.
result<> store_keys(const key_set& from, base::replacement mode);

}  // namespace lifering::wire
