// Temporary folders and files, which are gone with their objects.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <stdexcept>
#include <string>

namespace lifering_test {

struct scratch_folder {
  scratch_folder() {
    if (::mkdtemp(path.data()) == nullptr) throw std::runtime_error("can't make a folder in /tmp");
  }
  scratch_folder(const scratch_folder&) = delete;
  ~scratch_folder() {
    std::error_code ignored;
    std::filesystem::remove_all(path, ignored);
  }
  std::string operator/(const std::string& name) const { return path + '/' + name; }

  std::string path = "/tmp/lifering-XXXXXX";  ///< Short, as the path of a socket must be.
};

/// A file in a folder of its own. Only its owner may read it, as is required of a secret.
struct scratch_file {
  explicit scratch_file(const std::string& content) {
    std::ofstream(path()) << content;
    set_mode(0600);
  }
  std::string path() const { return folder / "file"; }
  void set_mode(unsigned mode) const {
    std::filesystem::permissions(path(), static_cast<std::filesystem::perms>(mode));
  }

  const scratch_folder folder;
};

/// Empty if the file is missing.
inline std::string content_of(const std::string& path) {
  std::ifstream in(path);
  return {std::istreambuf_iterator<char>(in), {}};
}

}  // namespace lifering_test
