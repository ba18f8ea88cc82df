#include "sim/language/member_set.hpp"

#include <algorithm>
#include <charconv>

namespace lifering::sim {
namespace {

std::optional<member_id> parse_member(std::string_view text) {
  member_id value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc{} || end != text.data() + text.size()) return std::nullopt;
  if (value == 0 || value > max_member_id) return std::nullopt;
  return value;
}

}  // namespace

std::optional<member_set> member_set::parse(std::string_view text) {
  if (text == "*") return all();
  member_set result;
  while (true) {
    const auto comma = text.find(',');
    const auto part = text.substr(0, comma);
    const auto dash = part.find('-');
    const auto first = parse_member(part.substr(0, dash));
    const auto last = dash == std::string_view::npos ? first : parse_member(part.substr(dash + 1));
    if (!first || !last || *first > *last) return std::nullopt;
    result.ranges_.push_back({*first, *last});
    if (comma == std::string_view::npos) return result;
    text.remove_prefix(comma + 1);
  }
}

std::vector<member_id> member_set::members(member_id count) const {
  std::vector<member_id> result;
  for (const auto& [first, last] : ranges_)
    for (member_id member = first; member <= std::min(last, count); ++member)
      result.push_back(member);
  std::sort(result.begin(), result.end());
  result.erase(std::unique(result.begin(), result.end()), result.end());
  return result;
}

member_id member_set::greatest() const noexcept {
  member_id result = 0;
  if (!is_all())
    for (const auto& item : ranges_)
      result = std::max(result, item.last);
  return result;
}

bool member_set::is_all() const noexcept {
  return ranges_.size() == 1 && ranges_[0].first == 1 && ranges_[0].last == max_member_id;
}

std::string member_set::to_string() const {
  if (is_all()) return "*";
  std::string text;
  for (const auto& [first, last] : ranges_) {
    if (!text.empty()) text += ',';
    text += std::to_string(first);
    if (last != first) text += '-' + std::to_string(last);
  }
  return text;
}

}  // namespace lifering::sim
