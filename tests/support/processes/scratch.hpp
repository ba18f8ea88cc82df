// Temporary directories and files, which their destructors remove.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <stdexcept>
#include <string>

namespace lifering_test {

struct scratch_directory {
  scratch_directory() {
    if (::mkdtemp(path.data()) == nullptr)
      throw std::runtime_error("can't create a directory in /tmp");
  }
  scratch_directory(const scratch_directory&) = delete;
  ~scratch_directory() {
    std::error_code ignored;
    std::filesystem::remove_all(path, ignored);
  }
  std::string operator/(const std::string& name) const { return path + '/' + name; }

  std::string path = "/tmp/lifering-XXXXXX";  ///< Short, as the path of a socket must be.
};

/// A file in a separate directory. Only its owner may read it, as is required of a secret.
struct scratch_file {
  explicit scratch_file(const std::string& content) {
    std::ofstream(path()) << content;
    set_mode(0600);
  }
  std::string path() const { return directory / "file"; }
  void set_mode(unsigned mode) const {
    std::filesystem::permissions(path(), static_cast<std::filesystem::perms>(mode));
  }

  const scratch_directory directory;
};

/// Empty if the file is missing.
inline std::string content_of(const std::string& path) {
  std::ifstream in(path);
  return {std::istreambuf_iterator<char>(in), {}};
}

}  // namespace lifering_test
