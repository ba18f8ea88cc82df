#include "common/toml_guard.hpp"

#include <algorithm>

#include "internal/flags.hpp"

namespace programs {
namespace {

constexpr int max_nesting = 16;
constexpr std::size_t wrapped_line_size = 100;

/// The size of the comment or string with which the text begins, or else 1.
std::size_t size_of_token(std::string_view text) {
  const char first = text.front();
  if (first == '#') return std::min(text.find('\n'), text.size());
  if (first != '"' && first != '\'') return 1;
  const bool is_multiline = text.starts_with(std::string(3, first));
  const std::string_view quote = text.substr(0, is_multiline ? 3 : 1);
  std::size_t at = quote.size();
  for (; at < text.size() && !text.substr(at).starts_with(quote); ++at) {
    if (text[at] == '\n' && !is_multiline) return at;
    if (text[at] == '\\' && first == '"') ++at;
  }
  // A multiline string's content may end with up to two quotation marks.
  const std::size_t end = std::min(at + (is_multiline ? 5 : 1), text.size());
  return std::min(text.substr(0, end).find_first_not_of(first, at), end);
}

}  // namespace

std::size_t guarded_toml::original_line(std::size_t line) const {
  const auto earlier = std::ranges::lower_bound(added_breaks, line) - added_breaks.begin();
  return line - static_cast<std::size_t>(earlier);
}

guarded_toml guard_toml(std::string_view text, const std::string& path) {
  guarded_toml result;
  std::size_t line = 1;
  std::size_t line_start = 0;
  int brackets = 0;
  int dots = 0;
  const auto reject = [&](const std::string& cause) {
    throw lifering::detail::usage_error(cause + " in " + path + ", line " +
                                        std::to_string(result.original_line(line)) +
                                        "; expected name = \"text\", or name = [\"a\", \"b\"]");
  };
  while (!text.empty()) {
    const std::string_view token = text.substr(0, size_of_token(text));
    text.remove_prefix(token.size());
    result.text += token;
    line += static_cast<std::size_t>(std::ranges::count(token, '\n'));
    if (token == "{") reject("unexpected brace");
    if (token == "[" && ++brackets > max_nesting) reject("too many unclosed brackets");
    if (token == "]" && brackets > 0) --brackets;
    if (token == "." && ++dots > max_nesting) reject("too many dots outside of quotes");
    if (token == "," || token == "\n") dots = 0;
    if (token == "," && brackets > 0 && result.text.size() > line_start + wrapped_line_size) {
      result.text += '\n';
      result.added_breaks.push_back(line++);
    }
    if (result.text.back() == '\n') line_start = result.text.size();
  }
  return result;
}

}  // namespace programs
