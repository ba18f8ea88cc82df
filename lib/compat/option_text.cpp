// Reads, writes and validates the options of foreign placements, including lists and \xHH escapes.
#include "compat/option_text.hpp"

#include <charconv>

namespace lifering::compat {

namespace {

/// Also escapes the blank, the backslash, and the characters that separate the parts of a
/// placement.
std::string escape(std::string_view bytes) {
  return base::escaped(bytes, " \\,;@");
}

std::optional<std::string> unescape(std::string_view text) {
  std::string bytes;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '\\') {
      bytes += text[i];
      continue;
    }
    unsigned value = 0;
    if (i + 3 >= text.size() || text[i + 1] != 'x') return std::nullopt;
    const char* const digits = &text[i + 2];
    if (std::from_chars(digits, digits + 2, value, 16).ptr != digits + 2) return std::nullopt;
    bytes += static_cast<char>(value);
    i += 3;
  }
  return bytes;
}

std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  for (std::size_t start = 0; start <= text.size();) {
    const std::size_t end = std::min(text.find(separator, start), text.size());
    parts.push_back(text.substr(start, end - start));
    start = end + 1;
  }
  return parts;
}

/// Splits "A@B" at the @, and unescapes both parts.
std::optional<std::pair<std::string, std::string>> split_pair(std::string_view text) {
  const std::size_t at = text.find('@');
  if (at == text.npos) return std::nullopt;
  auto first = unescape(text.substr(0, at));
  auto second = unescape(text.substr(at + 1));
  if (!first || !second) return std::nullopt;
  return std::pair{*std::move(first), *std::move(second)};
}

template <class List, class Write>
std::string join(const List& list, Write write) {
  std::string text;
  for (const auto& item : list) {
    text += (text.empty() ? "" : ";") + write(item);
  }
  return text;
}

}  // namespace

std::string to_string(const server_id& server) {
  return escape(server.name) + '@' + escape(server.id);
}

std::string to_string(const redis_slots::range& slots) {
  return std::to_string(slots.first) + '-' + std::to_string(slots.last) + '@' + escape(slots.node);
}

option_reader::option_reader(std::string_view text) : system_(text.substr(0, text.find(':'))) {
  if (system_.size() == text.size()) return;
  for (const std::string_view option : split(text.substr(system_.size() + 1), ',')) {
    const std::size_t equals = option.find('=');
    if (equals == option.npos || equals == 0) {
      throw_if(invalid_placement(system_ + ": \"" + std::string{option} +
                                 "\" is no option; write option=value, with commas between"));
    }
    unread_.emplace_back(option.substr(0, equals), option.substr(equals + 1));
  }
}

std::optional<std::string_view> option_reader::take(std::string_view name) {
  known_ += (known_.empty() ? "" : ", ") + std::string(name);
  const auto has_name = [name](const auto& option) { return option.first == name; };
  const auto found = std::find_if(unread_.begin(), unread_.end(), has_name);
  if (found == unread_.end()) return std::nullopt;
  const std::string_view value = found->second;
  if (std::erase_if(unread_, has_name) > 1) {
    throw_if(invalid_placement(system_ + ": " + std::string{name} + " is given twice"));
  }
  return value;
}

void option_reader::refuse(std::string_view name, std::string_view value,
                           const std::string& advice) const {
  throw_if(invalid_placement(system_ + ": " + std::string{name} + " is \"" + std::string{value} +
                             "\"; " + advice));
}

std::string option_reader::unescaped(std::string_view name, std::string_view value) const {
  const auto bytes = unescape(value);
  if (!bytes) refuse(name, value, "a backslash begins \\xHH");
  return bytes.value();
}

void option_reader::flag(std::string_view name, bool& to) {
  if (const auto value = take(name)) {
    to = *value == "on";
    if (!to && *value != "off") refuse(name, *value, "use on or off");
  }
}

void option_reader::text(std::string_view name, std::string& to) {
  if (const auto value = take(name)) to = unescaped(name, *value);
}

void option_reader::order(std::vector<std::string>& to) {
  if (const auto value = take("order")) {
    for (const std::string_view part : split(*value, ';')) {
      to.push_back(unescaped("order", part));
    }
  }
}

void option_reader::ids(std::vector<server_id>& to) {
  if (const auto value = take("ids")) {
    for (const std::string_view part : split(*value, ';')) {
      const auto both = split_pair(part);
      if (!both) refuse("ids", part, "write NAME@ID, with semicolons between");
      to.push_back({both.value().first, both.value().second});
    }
  }
}

void option_reader::ranges(std::vector<redis_slots::range>& to) {
  if (const auto value = take("ranges")) {
    for (const std::string_view part : split(*value, ';')) {
      const auto [slots, node] = split_pair(part).value_or(std::pair{"", ""});
      const auto ends = split(slots, '-');  // A single slot is both the first and the last.
      redis_slots::range range{0, 0, node};
      if (ends.size() > 2 || !base::parse_number(ends.front(), range.first) ||
          !base::parse_number(ends.back(), range.last)) {
        refuse("ranges", part, "write FIRST-LAST@NAME, with semicolons between");
      }
      to.push_back(std::move(range));
    }
  }
}

void option_reader::finish() const {
  if (unread_.empty()) return;
  throw_if(invalid_placement(system_ + " has no option \"" + std::string{unread_.front().first} +
                             "\"; it has " + known_));
}

void option_writer::write(std::string_view name, std::string value) {
  entries_.push_back(std::string{name} + '=' + std::move(value));
}

void option_writer::text(std::string_view name, const std::string& from) {
  write(name, escape(from));
}

void option_writer::order(const std::vector<std::string>& from) {
  if (!from.empty()) {
    write("order", join(from, escape));
  }
}

void option_writer::ids(const std::vector<server_id>& from) {
  if (!from.empty()) write("ids", join(from, [](const auto& each) { return to_string(each); }));
}

void option_writer::ranges(const std::vector<redis_slots::range>& from) {
  if (!from.empty()) write("ranges", join(from, [](const auto& each) { return to_string(each); }));
}

std::string option_writer::joined(std::string_view name, const option_writer& defaults) const {
  std::string text{name};
  char separator = ':';
  for (const std::string& entry : entries_) {
    const auto& others = defaults.entries_;
    if (std::find(others.begin(), others.end(), entry) == others.end()) {
      text += std::exchange(separator, ',') + entry;
    }
  }
  return text;
}

void option_checker::complain(std::string_view name, std::string_view value,
                              const std::string& rule) {
  if (!wrong) {
    wrong = invalid_placement(std::string{system_} + ": " + std::string{name} + " is " +
                              std::string{value} + "; " + rule);
  }
}

void option_checker::order(const std::vector<std::string>& value) {
  std::vector<std::string> sorted = value;
  std::ranges::sort(sorted);
  if (const auto twice = std::ranges::adjacent_find(sorted); twice != sorted.end()) {
    complain("order", "a list with " + base::quoted(*twice) + " twice", "name each server once");
  }
}

void option_checker::ids(const std::vector<server_id>& value) {  // They are sorted by name.
  if (const auto bad = std::ranges::find(value, "", &server_id::id); bad != value.end()) {
    complain("ids", "a list with an empty id for " + base::quoted(bad->name), "ids aren't empty");
  }
  if (std::ranges::adjacent_find(value, {}, &server_id::name) != value.end()) {
    complain("ids", "a list with a name twice", "give each server one id");
  }
}

void option_checker::ranges(const std::vector<redis_slots::range>& value) {
  std::uint32_t next = 0;
  for (const redis_slots::range& each : value) {  // They are sorted by their first slot.
    if (each.first < next || each.last < each.first || each.last >= redis_slots::count) {
      complain("ranges",
               "a list with " + std::to_string(each.first) + '-' + std::to_string(each.last),
               "ranges are within 0-16383 and don't overlap");
    }
    next = each.last + 1;
  }
}

}  // namespace lifering::compat
