#include "base/input.hpp"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "base/system/replace_file.hpp"
#include "base/text.hpp"

namespace lifering::base {
namespace {

constexpr std::string_view byte_order_mark = "\xef\xbb\xbf";
constexpr std::string_view decimal_digits = "0123456789";

/// Removes the characters of `set` from the beginning of the text, and returns them.
std::string_view take_run(std::string_view& text, std::string_view set) noexcept {
  const std::string_view run = text.substr(0, text.find_first_not_of(set));
  text.remove_prefix(run.size());
  return run;
}

struct quantity_unit {
  std::string_view names;  ///< In lower case, and separated by spaces.
  std::uint64_t factor;
};

/// Adds up terms such as "1.5h" and "30m". The result fits into a signed 64-bit integer.
std::optional<std::uint64_t> parse_quantity(std::string_view text,
                                            std::span<const quantity_unit> units,
                                            std::uint64_t plain_unit) {
  const std::string lower = lower_case(trimmed(text));
  std::string_view rest = lower;
  const bool is_plain = rest.find_first_not_of(".0123456789") == std::string_view::npos;
  std::int64_t total = 0;
  do {
    const std::string_view whole = take_run(rest, decimal_digits);
    const bool has_point = rest.starts_with('.');
    rest.remove_prefix(has_point ? 1 : 0);
    const std::string_view fraction = take_run(rest, decimal_digits);
    take_run(rest, " ");
    const std::string_view name = take_run(rest, "abcdefghijklmnopqrstuvwxyz");
    take_run(rest, " ");
    const auto unit = std::ranges::find_if(units, [name](const quantity_unit& each) {
      return std::ranges::count(list_items(each.names), name) > 0;
    });
    // Without a unit, "60.000" is more likely 60 thousand milliseconds than 60.
    if (is_plain ? !rest.empty() || (has_point && plain_unit == 1) : unit == units.end())
      return std::nullopt;
    std::uint64_t value = 0;
    if (fraction.size() > 18 || !parse_number(std::string(whole).append(fraction), value) ||
        __builtin_mul_overflow(value, is_plain ? plain_unit : unit->factor, &value))
      return std::nullopt;
    for (std::size_t place = 0; place < fraction.size(); ++place)
      value = value / 10 + (value % 10 == 0 ? 0 : 1);
    if (__builtin_add_overflow(total, value, &total)) return std::nullopt;
  } while (!rest.empty());
  return static_cast<std::uint64_t>(total);
}

}  // namespace

std::string_view trimmed(std::string_view text) noexcept {
  constexpr std::array<std::string_view, 9> blanks{
      " ", "\t", "\n", "\v", "\f", "\r", "\xc2\xa0", "\xe2\x80\x8b", byte_order_mark};
  for (std::size_t size = 0; std::exchange(size, text.size()) != text.size();) {
    for (const std::string_view blank : blanks) {
      if (text.starts_with(blank)) text.remove_prefix(blank.size());
      if (text.ends_with(blank)) text.remove_suffix(blank.size());
    }
  }
  return text;
}

std::string lower_case(std::string_view text) {
  std::string lower(text);
  for (char& c : lower)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return lower;
}

std::optional<bool> parse_switch(std::string_view text) {
  const std::string word = lower_case(trimmed(text));
  if (word == "true" || word == "yes" || word == "on" || word == "1") return true;
  if (word == "false" || word == "no" || word == "off" || word == "0") return false;
  return std::nullopt;
}

std::optional<std::string> unescaped(std::string_view text) {
  std::string bytes(text);
  for (auto at = bytes.find('\\'); at != std::string::npos; at = bytes.find('\\', at + 1)) {
    if (at + 4 > bytes.size() || bytes[at + 1] != 'x') return std::nullopt;
    unsigned value = 0;
    const char* const digits = &bytes[at + 2];
    if (std::from_chars(digits, digits + 2, value, 16).ptr != digits + 2) return std::nullopt;
    bytes.replace(at, 4, 1, static_cast<char>(value));
  }
  return bytes;
}

bool begins_with_quote(std::string_view text) noexcept {
  constexpr std::array quotes{"\"", "'", "`", "‘", "’", "“", "”", "„"};
  return std::ranges::any_of(quotes, [text](const char* quote) { return text.starts_with(quote); });
}

bool has_unexpanded_variable(std::string_view text) noexcept {
  constexpr std::string_view letters =
      "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_";
  constexpr std::string_view capitals = letters.substr(letters.find('A'));
  constexpr auto none = std::string_view::npos;
  for (auto at = text.find('$'); at != none; at = text.find('$', at + 1)) {
    std::string_view rest = text.substr(at + 1);
    if (rest.starts_with('{') && rest.find('}') != none) return true;
    if (take_run(rest, "(").empty() ? take_run(rest, capitals).size() > 1
                                    : !take_run(rest, letters).empty() && rest.starts_with(')'))
      return true;
  }
  return text.find("}}", text.find("{{")) != none;
}

bool is_bracketed_list(std::string_view text) noexcept {
  text = trimmed(text);
  if (text.empty() || !std::string_view("[({").contains(text.front())) return false;
  if (begins_with_quote(trimmed(text.substr(1)))) return true;
  if (text.front() != '[') return false;
  const std::string_view first = text.substr(1, text.find(']') - 1);
  const bool is_ipv6 = std::ranges::count(first, ':') >= 2 &&
                       first.find_first_of(" \t\r\n,/=[") == std::string_view::npos;
  return !is_ipv6 && text.ends_with(']');
}

std::vector<std::string_view> fields_of(std::string_view text, std::string_view separators) {
  std::vector<std::string_view> fields;
  for (std::size_t begin = 0; begin <= text.size();) {
    const std::size_t end = std::min(text.find_first_of(separators, begin), text.size());
    fields.push_back(trimmed(text.substr(begin, end - begin)));
    begin = end + 1;
  }
  return fields;
}

std::vector<std::string_view> list_items(std::string_view text, std::string_view separators) {
  std::vector<std::string_view> items = fields_of(text, separators);
  std::erase(items, std::string_view());
  return items;
}

std::optional<std::chrono::milliseconds> parse_duration(std::string_view text,
                                                        std::chrono::milliseconds plain_unit) {
  constexpr std::array<quantity_unit, 5> units{{{"ms msec millisecond milliseconds", 1},
                                                {"s sec second seconds", 1000},
                                                {"m min minute minutes", 60'000},
                                                {"h hr hour hours", 3'600'000},
                                                {"d day days", 86'400'000}}};
  const auto count = parse_quantity(text, units, static_cast<std::uint64_t>(plain_unit.count()));
  return count ? std::optional(std::chrono::milliseconds(*count)) : std::nullopt;
}

std::optional<std::uint64_t> parse_bytes(std::string_view text, std::uint64_t plain_unit) {
  constexpr std::array<quantity_unit, 5> units{{{"b", 1},
                                                {"ki kib", 1ULL << 10U},
                                                {"mi mib", 1ULL << 20U},
                                                {"gi gib", 1ULL << 30U},
                                                {"ti tib", 1ULL << 40U}}};
  return parse_quantity(text, units, plain_unit);
}

std::optional<std::string_view> line_reader::take(std::string_view& text,
                                                  bool is_complete) noexcept {
  if (text.empty()) return std::nullopt;
  if (std::exchange(follows_carriage_return_, false) && text.front() == '\n') text.remove_prefix(1);
  std::string_view line = text.substr(0, text.find_first_of(line_ends_));
  if (line.size() == text.size() && (!is_complete || text.empty())) return std::nullopt;
  follows_carriage_return_ = text.substr(line.size()).starts_with('\r');
  text.remove_prefix(std::min(line.size() + 1, text.size()));
  if (line.ends_with('\r')) line.remove_suffix(1);
  if (++number_ == 1 && line.starts_with(byte_order_mark))
    line.remove_prefix(byte_order_mark.size());
  return line;
}

std::optional<std::string_view> line_reader::take_entry(std::string_view& text) noexcept {
  while (const auto line = take(text)) {
    const std::string_view entry = trimmed(*line);
    if (!entry.empty() && !entry.starts_with('#')) return entry;
  }
  return std::nullopt;
}

std::optional<problem> check_encoding(const std::string& path, std::string_view text) {
  if (!text.starts_with("\xff\xfe") && !text.starts_with("\xfe\xff")) return std::nullopt;
  return problem{errc::invalid_option,
                 "the file " + quoted_path(path) + " is encoded as UTF-16; save it as UTF-8"};
}

result<std::string> read_text_file(const std::string& path, std::size_t max_size) {
  const std::string file = "the file " + quoted_path(path);
  std::string text;
  if (const std::error_code error = read_file(path, text, max_size + 1))
    return failure(error, file + " cannot be read: " + error.message());
  if (text.size() > max_size) {
    return failure(errc::invalid_option,
                   file + " exceeds the size limit of " + std::to_string(max_size) + " bytes");
  }
  if (const auto found = check_encoding(path, text)) return failure(found->code, found->text);
  if (text.find('\0') != std::string::npos)
    return failure(errc::invalid_option, file + " contains a null byte; save it as UTF-8 text");
  return text;
}

result<std::string> parse_bearer_token(std::string_view text) {
  line_reader lines;
  // A token may itself begin with `#`, if nothing else is there.
  const std::string_view whole = trimmed(text);
  const std::string_view token = lines.take_entry(text).value_or(whole);
  if (token.empty())
    return failure(errc::invalid_option, "expected a bearer token, but it is empty");
  if (lines.take_entry(text) || fields_of(token, " \t\r\n").size() > 1)
    return failure(errc::invalid_option, "expected a single bearer token without spaces");
  if (begins_with_quote(token) && token.back() == token.front())
    return failure(errc::invalid_option, "expected a bearer token without quotes around it");
  if ((token.starts_with("${") && token.ends_with('}')) ||
      (token.starts_with("$(") && token.ends_with(')')))
    return failure(errc::invalid_option, "expected a bearer token, but got an unexpanded variable");
  return std::string(token);
}

}  // namespace lifering::base
