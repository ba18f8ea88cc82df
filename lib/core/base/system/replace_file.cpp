#include "base/system/replace_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>

#include "base/system/descriptor.hpp"

namespace lifering::base {
namespace {

/// Detects a file that is bind-mounted, as is common in containers. Such a file cannot be replaced
/// by a rename.
bool is_mount_point([[maybe_unused]] const char* path) {
#if defined(STATX_ATTR_MOUNT_ROOT)
  struct statx status = {};
  return ::statx(AT_FDCWD, path, 0, 0, &status) == 0 &&
         (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
#else
  return false;
#endif
}

/// Makes a rename survive a power cut. Errors are ignored: the file has been replaced by now.
void sync_directory_of(const std::string& path) try {
  const auto directory = path.substr(0, path.rfind('/') + 1) + '.';
  ::fsync(descriptor(::open(directory.c_str(), O_RDONLY | O_CLOEXEC)).get());
} catch (const std::system_error&) {
}

void write_all(const descriptor& file, std::string_view content) {
  while (!content.empty()) {
    const auto written = ::write(file.get(), content.data(), content.size());
    content.remove_prefix(static_cast<std::size_t>(checked(written)));
  }
}

/// Writes `content` to a temporary file, and renames that to `path`. The new file gets the owner
/// and permissions of `original`, unless that is null.
std::error_code write_and_rename(const std::string& path, std::string_view content,
                                 const struct stat* original, replacement mode) {
  std::string temporary = path + ".XXXXXX";
  const int created = ::mkostemp(temporary.data(), O_CLOEXEC);
  std::error_code error;
  try {
    const descriptor file(created);
    if (original != nullptr) {
      // Copy the original's group only if that group has some permission on the file. Otherwise the
      // group doesn't matter, and setting it could fail needlessly: only root and the group's
      // members may do so.
      const bool keeps_group = (original->st_mode & S_IRWXG) != 0;
      checked(::fchown(file.get(), original->st_uid, keeps_group ? original->st_gid : ~gid_t{0}));
      checked(::fchmod(file.get(), original->st_mode & 0770));
    }
    write_all(file, content);
    checked(::fsync(file.get()));
    if (mode == replacement::real) {
      checked(std::rename(temporary.c_str(), path.c_str()));
      sync_directory_of(path);
      return {};
    }
  } catch (const std::system_error& failed) {
    error = failed.code();
  }
  if (created >= 0) ::unlink(temporary.c_str());
  return error;
}

}  // namespace

std::error_code read_file(const std::string& path, std::string& content, std::size_t max_size) try {
  content.clear();
  const descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  for (char chunk[4096];;) {
    const auto size = ::read(file.get(), chunk, std::min(sizeof chunk, max_size - content.size()));
    if (checked(size) == 0) return {};
    content.append(chunk, static_cast<std::size_t>(size));
  }
} catch (const std::system_error& failed) {
  content.clear();
  return failed.code();
}

std::error_code create_file(const std::string& path, std::string_view content) try {
  write_all(descriptor(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666)),
            content);
  return {};
} catch (const std::system_error& failed) {
  return failed.code();
}

std::error_code replace_file(const std::string& path, std::string_view content) {
  return write_and_rename(path, content, nullptr, replacement::real);
}

std::error_code rewrite_file(const std::string& path, std::string_view content, replacement mode) {
  struct stat original = {};
  if (::lstat(path.c_str(), &original) != 0) return {errno, std::generic_category()};
  if (S_ISLNK(original.st_mode)) return make_error_code(std::errc::too_many_symbolic_link_levels);
  // Reject a file that belongs to another user than us or root. The new file gets the same owner,
  // so a user who had planted the file could read what we write.
  if (original.st_uid != ::geteuid() && original.st_uid != 0)
    return make_error_code(std::errc::operation_not_permitted);
  if (::access(path.c_str(), W_OK) != 0) return {errno, std::generic_category()};
  if ((original.st_mode & S_IWUSR) == 0) return make_error_code(std::errc::permission_denied);
  if (is_mount_point(path.c_str())) return make_error_code(std::errc::device_or_resource_busy);
  return write_and_rename(path, content, &original, mode);
}

}  // namespace lifering::base
