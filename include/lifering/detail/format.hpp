// Makes std::format print every type of lifering as its to_string() does. It accepts the format
// specification of a string, such as "{:>20}".
#pragma once

#include <string_view>
#include <type_traits>

// libstdc++ has the declarations in a header that compiles in a fraction of the time.
#if __has_include(<bits/formatfwd.h>)
#include <bits/formatfwd.h>
#else
#include <format>
#endif

namespace lifering {

/// Only argument-dependent lookup may find this, and so only for the types of this namespace.
void is_lifering_type(const auto&);

class member_list;

namespace format_detail {

void is_lifering_type() = delete;
void to_string() = delete;

/// Containers, such as std::vector<member>, keep the standard's format.
template <class Value>
concept printable =
    std::is_same_v<Value, std::remove_cvref_t<Value>> && requires(const Value& value) {
      is_lifering_type(value);
      std::string_view(to_string(value));
    } && !requires { typename Value::allocator_type; };

auto text_of(const printable auto& value) {
  return to_string(value);
}

}  // namespace format_detail
}  // namespace lifering

/// @cond
template <lifering::format_detail::printable Value, class Char>
  requires std::is_same_v<Char, char>
struct std::formatter<Value, Char> : std::formatter<std::basic_string_view<Char>, Char> {
  auto format(const Value& value, auto& context) const {
    return std::formatter<std::basic_string_view<Char>, Char>::format(
        lifering::format_detail::text_of(value), context);
  }
};

#if __cplusplus > 202002L
template <>
inline constexpr std::range_format std::format_kind<lifering::member_list> =
    std::range_format::disabled;
#endif
/// @endcond
