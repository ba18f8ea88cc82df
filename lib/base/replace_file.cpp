#include "base/replace_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <memory>

namespace lifering::base {
namespace {

std::error_code last_error() {
  return {errno, std::generic_category()};
}

/// Containers get single files by a bind mount, over which nothing can be renamed.
bool is_mount_point([[maybe_unused]] const char* path) {
#if defined(STATX_ATTR_MOUNT_ROOT)
  struct statx about = {};
  return ::statx(AT_FDCWD, path, 0, 0, &about) == 0 &&
         (about.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
#else
  return false;
#endif
}

std::error_code write_like(const struct stat& original, int descriptor, std::string_view content) {
  // Only root may choose any group, and the group matters only if it has a permission.
  const auto group = (original.st_mode & S_IRWXG) != 0 ? original.st_gid : static_cast<gid_t>(-1);
  if (::fchown(descriptor, original.st_uid, group) != 0 ||
      ::fchmod(descriptor, original.st_mode & 0777) != 0)
    return last_error();
  while (!content.empty()) {
    const auto written = ::write(descriptor, content.data(), content.size());
    if (written < 0 && errno != EINTR) return last_error();
    if (written > 0) content.remove_prefix(static_cast<std::size_t>(written));
  }
  return ::fsync(descriptor) == 0 ? std::error_code() : last_error();
}

void sync_directory_of(const std::string& path) {
  const int directory = ::open(path.substr(0, path.rfind('/') + 1).c_str(), O_RDONLY | O_CLOEXEC);
  if (directory < 0) return;
  ::fsync(directory);
  ::close(directory);
}

}  // namespace

std::error_code replace_file(const std::string& path, std::string_view content, replacement how) {
  const std::unique_ptr<char, void (*)(void*)> target(::realpath(path.c_str(), nullptr), std::free);
  struct stat original = {};
  if (!target || ::stat(target.get(), &original) != 0 || ::access(target.get(), W_OK) != 0)
    return last_error();
  if ((original.st_mode & S_IWUSR) == 0) return std::make_error_code(std::errc::permission_denied);
  if (is_mount_point(target.get())) return std::make_error_code(std::errc::device_or_resource_busy);

  auto temporary = target.get() + std::string(".XXXXXX");
  const int descriptor = ::mkostemp(temporary.data(), O_CLOEXEC);
  if (descriptor < 0) return last_error();
  auto error = write_like(original, descriptor, content);
  ::close(descriptor);
  if (!error && how == replacement::real && std::rename(temporary.c_str(), target.get()) != 0)
    error = last_error();
  if (error || how == replacement::dry_run) {
    ::unlink(temporary.c_str());
  } else {
    sync_directory_of(temporary);
  }
  return error;
}

}  // namespace lifering::base
