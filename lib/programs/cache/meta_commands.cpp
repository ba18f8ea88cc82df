#include "meta_commands.hpp"

#include <algorithm>
#include <array>
#include <cstdint>

namespace memcache {
namespace {

constexpr std::size_t opaque_max = 32;
constexpr std::string_view base64_digits =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

struct meta_syntax {
  std::string_view word;
  verb name;
  std::string_view flags;  ///< Beside `common_flags`.
};

/// P and L are hints for proxies, which a server ignores.
constexpr std::string_view common_flags = "bkqOPL";
/// The flags that ask for something in the reply.
constexpr std::string_view reply_flags = "cfhklstO";
constexpr auto meta_syntaxes = std::to_array<meta_syntax>({{"mg", verb::get, "cfhlstuvNRT"},
                                                           {"ms", verb::set, "cCFIMT"},
                                                           {"md", verb::erase, "xCIT"},
                                                           {"ma", verb::incr, "ctvCDJMNT"}});

bool has(std::string_view letters, char letter) {
  return letters.find(letter) != letters.npos;
}

/// Empty if the text is not base64.
std::string from_base64(std::string_view text) {
  if (text.size() % 4 != 0) return {};
  for (int padding = 0; padding < 2 && text.ends_with('='); ++padding)
    text.remove_suffix(1);
  std::string bytes;
  std::size_t bits = 0;
  for (int count = 0; const char digit : text) {
    if (!has(base64_digits, digit)) return {};
    bits = (bits << 6 | base64_digits.find(digit)) & 0xffff;
    count += 6;
    if (count >= 8) bytes += static_cast<char>(bits >> (count -= 8));
  }
  return bytes;
}

std::string to_base64(std::string_view bytes) {
  std::string text;
  unsigned bits = 0;
  int count = 0;
  for (const char byte : bytes) {
    bits = (bits << 8 | static_cast<std::uint8_t>(byte)) & 0xffff;
    for (count += 8; count >= 6;)
      text += base64_digits[bits >> (count -= 6) & 63];
  }
  if (count != 0) text += base64_digits[bits << (6 - count) & 63];
  return text.append((4 - text.size() % 4) % 4, '=');
}

outcome read_mode(std::string_view token, command& into) {
  constexpr std::string_view letters = "SERAPI+D-";
  constexpr std::array verbs{verb::set,  verb::add,  verb::replace, verb::append, verb::prepend,
                             verb::incr, verb::incr, verb::decr,    verb::decr};
  if (token.size() != 1 || !has(letters, token[0])) return outcome::bad_mode;
  const command chosen{.name = verbs[letters.find(token[0])]};
  if (chosen.stores() != into.stores()) return outcome::bad_mode;
  into.name = chosen.name;
  return outcome::done;
}

template <class Number>
outcome read_number(std::string_view token, auto& into) {
  Number value = 0;
  if (!parse_number(token, value)) return outcome::bad_token;
  into = value;
  return outcome::done;
}

outcome read_flag(char letter, std::string_view token, command& into) {
  meta_options& meta = *into.meta;
  into.quiet = into.quiet || letter == 'q';
  into.creates = into.creates || letter == 'N';
  meta.has_encoded_key = meta.has_encoded_key || letter == 'b';
  meta.peeks = meta.peeks || letter == 'u';
  meta.wants_value = meta.wants_value || letter == 'v';
  meta.drops_value = meta.drops_value || letter == 'x';
  meta.invalidates = meta.invalidates || letter == 'I';
  meta.sets_expiry = meta.sets_expiry || letter == 'T';
  switch (letter) {
    case 'C':
      return read_number<std::uint64_t>(token, into.unique);
    case 'D':
      return read_number<std::uint64_t>(token, into.delta);
    case 'F':
      return read_number<std::uint32_t>(token, into.flags);
    case 'J':
      return read_number<std::uint64_t>(token, into.initial);
    case 'M':
      return read_mode(token, into);
    case 'N':
      return read_number<std::int32_t>(token, meta.created_expiry);
    case 'O':
      return token.size() < opaque_max ? outcome::done : outcome::opaque_too_long;
    case 'R':
      return read_number<std::int32_t>(token, meta.recache_expiry);
    case 'T':
      return read_number<std::int32_t>(token, into.expiry);
    default:
      return outcome::done;
  }
}

outcome read_flags(std::string_view rest, std::string_view allowed, command& into) {
  std::string seen;
  for (std::string_view flag; !(flag = take_word(rest)).empty(); seen += flag[0]) {
    if (!has(common_flags, flag[0]) && !has(allowed, flag[0])) return outcome::bad_flag;
    if (has(seen, flag[0])) return outcome::repeated_flag;
    if (const outcome read = read_flag(flag[0], flag.substr(1), into); read != outcome::done)
      return read;
    if (has(reply_flags, flag[0]))
      into.meta->reply_flags.append(" ").append(flag[0] == 'O' ? flag : flag.substr(0, 1));
  }
  if (into.meta->has_encoded_key && (into.key = from_base64(into.key)).empty())
    return outcome::bad_key;
  if (into.name == verb::get && into.meta->sets_expiry) into.name = verb::gat;
  into.meta->compares = has(seen, 'C') && into.name == verb::erase;
  into.meta->shows_old_expiry = seen.find('t') < seen.find('T');
  if (has(seen, 'C') && (into.name == verb::set || into.name == verb::replace))
    into.name = verb::cas;
  return outcome::done;
}

/// Empty for an error.
std::string_view status_code(const command& asked, outcome result) {
  switch (result) {
    case outcome::done:
      return asked.name == verb::noop ? "MN" : asked.meta->wants_value ? "VA" : "HD";
    case outcome::not_found:
      return asked.retrieves() ? "EN" : asked.name == verb::replace ? "NS" : "NF";
    case outcome::exists:
      return asked.name == verb::add ? "NS" : "EX";
    case outcome::not_stored:
      return "NS";
    default:
      return {};
  }
}

/// What follows the flag's letter in the reply. Nothing if the flag is left out.
std::optional<std::string> flag_value(std::string_view flag, const command& asked,
                                      const answer& given) {
  if (flag[0] == 'O') return std::string(flag.substr(1));
  if (flag[0] == 'k') return asked.meta->has_encoded_key ? to_base64(asked.key) + " b" : asked.key;
  if (flag[0] == 'c' && asked.stores()) return std::to_string(given.unique);
  if (!given.details) return std::nullopt;
  switch (flag[0]) {
    case 'c':
      return std::to_string(given.unique);
    case 'f':
      return std::to_string(given.flags);
    case 'h':
      return given.details->was_read ? "1" : "0";
    case 'l':
      return std::to_string(given.details->seconds_idle);
    case 's':
      return std::to_string(given.details->size);
    default:
      return std::to_string(given.details->seconds_left);
  }
}

}  // namespace

std::optional<command> parse_meta_command(std::string_view name, std::string_view rest) {
  if (name == "mn") return command{.name = verb::noop, .meta = meta_options{}};
  const auto syntax = std::ranges::find(meta_syntaxes, name, &meta_syntax::word);
  if (syntax == meta_syntaxes.end()) return std::nullopt;

  command asked{.name = syntax->name, .key = std::string(take_word(rest)), .delta = 1};
  asked.meta.emplace();
  if (asked.stores()) {
    std::uint32_t size = 0;
    if (!parse_number(take_word(rest), size))
      return command{.name = verb::quit, .refusal = outcome::bad_format};
    asked.data_size = std::uint64_t{size} + 2;
  }
  const bool has_key = !asked.key.empty() && asked.key.size() <= key_max;
  const outcome read = has_key ? read_flags(rest, syntax->flags, asked) : outcome::bad_format;
  if (read != outcome::done) return command{.data_size = asked.data_size, .refusal = read};
  return asked;
}

bool append_meta_reply(const command& asked, const answer& given, std::string& output) {
  const std::string_view code = status_code(asked, given.result);
  if (code.empty()) return false;
  // A quiet command omits the reply that needs no attention: a miss, or a change of an entry.
  const bool has_created = given.details && given.details->wins;
  if (asked.quiet && !has_created &&
      given.result == (asked.retrieves() ? outcome::not_found : outcome::done))
    return true;

  output.append(code);
  if (code == "VA") output.append(" ").append(std::to_string(given.data.size()));
  std::string_view flags = asked.meta->reply_flags;
  for (std::string_view flag; !(flag = take_word(flags)).empty();) {
    if (const auto value = flag_value(flag, asked, given))
      output.append(" ").append(1, flag[0]).append(*value);
  }
  if (asked.retrieves() && given.details) {
    if (given.marks.has_winner) output.append(" Z");
    if (given.marks.is_stale) output.append(" X");
    if (given.details->wins) output.append(" W");
  }
  if (code == "VA") {
    output.reserve(output.size() + given.data.size() + 16);  // Or the end would double it.
    output.append("\r\n").append(given.data);
  }
  output.append("\r\n");
  return true;
}

}  // namespace memcache
