// Reading and writing whole files. The library uses no std::fstream, whose descriptors are not
// closed on exec.
//
// A file is replaced so that a crash leaves either its old content or the new one. The content goes
// into a new file with a random name in the same directory, which is synced to disk and then
// renamed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <system_error>

namespace lifering::base {

/// Sets `content` to the file's first `max_size` bytes. After an error it is empty.
std::error_code read_file(const std::string& path, std::string& content,
                          std::size_t max_size = SIZE_MAX);

/// Writes a new file with the usual permissions, and doesn't wait for the disk.
std::error_code create_file(const std::string& path, std::string_view content);

/// Creates the file, or replaces whatever has that name. A symbolic link is itself replaced; the
/// file that it points to stays untouched. Only our own user can read the new file.
std::error_code replace_file(const std::string& path, std::string_view content);

/// A dry run does everything except the renaming, so it tells whether the real run would succeed.
enum class replacement : bool { dry_run, real };

/// Replaces the content of an existing file, keeping its owner and the permissions of owner and
/// group. It fails if the file:
/// - is a symbolic link (with ELOOP) or a mount point,
/// - belongs neither to our user nor to root, or
/// - is read-only for its owner, even if we are root.
std::error_code rewrite_file(const std::string& path, std::string_view content, replacement mode);

}  // namespace lifering::base
