// Replacing the content of a file so that a crash leaves the old content or the new one.
#pragma once

#include <string>
#include <string_view>
#include <system_error>

namespace lifering::base {

enum class replacement : bool { dry_run, real };

/// Writes a new file beside an existing one, with its owner and mode, syncs it and renames it. A
/// symbolic link is followed. A file without its owner's write permission is refused, also for
/// root, and so is a mount point. A dry run does everything but the renaming.
std::error_code replace_file(const std::string& path, std::string_view content, replacement how);

}  // namespace lifering::base
