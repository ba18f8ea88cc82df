#include "base/text.hpp"

#include <algorithm>
#include <lifering/detail/without_keys.hpp>
#include <vector>

namespace lifering::base {
namespace {

constexpr std::size_t max_shown = 64;  ///< Quoted texts are cut after this many bytes.

/// Writes each byte for which `needs_escape` is true as \xHH.
std::string escaped_if(std::string_view text, auto needs_escape) {
  constexpr std::string_view digits = "0123456789abcdef";
  std::string result;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (needs_escape(byte)) {
      result += {'\\', 'x', digits[byte >> 4U], digits[byte & 15U]};
    } else {
      result += c;
    }
  }
  return result;
}

}  // namespace

std::string escaped(std::string_view text, std::string_view also) {
  return escaped_if(text, [also](unsigned char byte) {
    return byte < ' ' || byte > '~' || also.find(static_cast<char>(byte)) != also.npos;
  });
}

std::string quoted_start(std::string_view text) {
  return '"' + escaped(text.substr(0, max_shown), "\"\\") +
         (text.size() > max_shown ? "...\"" : "\"");
}

std::string quoted(std::string_view text) {
  auto result = quoted_start(text);
  if (text.size() > max_shown) result += " (" + std::to_string(text.size()) + " bytes)";
  return result;
}

std::string quoted_path(std::string_view path) {
  return base::quoted(detail::without_keys(std::string(path)));
}

std::string in_one_line(std::string_view text) {
  return escaped_if(text, [](unsigned char byte) { return byte < ' ' || byte == 0x7f; });
}

std::string list(std::span<const std::string> items) {
  const auto shown = std::min<std::size_t>(items.size(), 10);
  std::string text;
  for (std::size_t i = 0; i < shown; ++i)
    text += (i == 0 ? "" : i + 1 == items.size() ? " and " : ", ") + items[i];
  if (shown < items.size()) text += " and " + std::to_string(items.size() - shown) + " more";
  return text;
}

std::string name_list(std::span<const std::string> names) {
  std::vector<std::string> quoted_names;
  for (const std::string& name : names)
    quoted_names.push_back(base::quoted(name));
  return list(quoted_names);
}

}  // namespace lifering::base
