#include "cluster/files/own_file.hpp"

#include <filesystem>

#include "base/system/replace_file.hpp"

namespace lifering::cluster_detail {

std::optional<std::string> own_file::read(std::string& content) const {
  constexpr std::size_t max_size = 8192;
  content.clear();
  // The type is checked first, because opening a FIFO blocks, and opening a device has effects.
  std::error_code error;
  const std::filesystem::file_type type = std::filesystem::status(path, error).type();
  if (type == std::filesystem::file_type::not_found) return std::nullopt;
  if (error) return error.message();
  if (type != std::filesystem::file_type::regular)
    return "it is not a regular file, so it is left untouched";
  if (error = base::read_file(path, content, max_size); error) return error.message();

  if (content.starts_with(header)) return std::nullopt;
  const bool is_empty =
      content.size() < max_size && content.find_first_not_of('\0') == content.npos;
  content.clear();
  if (is_empty) return std::nullopt;
  return "it does not begin with \"" + std::string(header) + "\", so it is left untouched";
}

std::optional<std::string> own_file::replace(std::string_view content) const {
  std::error_code error;
  if (std::filesystem::is_symlink(path, error))
    return "it is a symbolic link, so it is left untouched; specify the link's target";
  std::string old_content;
  if (auto cause = read(old_content)) return cause;
  if (error = base::replace_file(path, content); error) return error.message();
  return std::nullopt;
}

}  // namespace lifering::cluster_detail
