#include "keys.hpp"

#include <unistd.h>

#include <array>
#include <span>

namespace {

using lifering::keyring;

/// The argument is a key or the path of a key file. A mistyped key looks like the path of a missing
/// file, so errors never repeat the argument.
json add_answer(keyring& keys, std::string_view what) {
  if (what.empty()) {
    return error_answer("key add takes a key or the path of a key file");
  }
  std::string path(what);
  const bool is_file = ::access(path.c_str(), F_OK) == 0;
  if (is_file) return change_answer([&] { keys.add_file(path).or_throw(); });
  lifering::wipe(path);  // It may be the key.
  const json answer = change_answer([&] { keys.add(what); });
  if (!answer.value("error", "").starts_with("this is no key")) return answer;
  return error_answer(
      "this is neither a key, which is 64 hexadecimal digits or 44 characters of "
      "base64, nor a file that is there");
}

json keys_answer(const keyring& keys) {
  return {{"keys", keys.ids()}, {"encryption", to_string(keys.mode())}};
}

/// The end of an error message that quotes a wrong word. It is empty if the word is so long that it
/// might be a key.
std::string not_word(std::string_view word) {
  return word.empty() || word.size() > 16 ? "" : ", not \"" + std::string(word) + '"';
}

json key_answer(keyring& keys, std::string_view rest) {
  const auto space = rest.find(' ');
  const auto what = rest.substr(0, space);
  const auto value = space == std::string_view::npos ? "" : rest.substr(space + 1);
  if (what == "add") return add_answer(keys, value);
  // A longer text may be the key itself instead of its id, so the answer must not repeat it.
  const bool is_id = value.size() <= 16;
  if (what == "use" || what == "remove") {
    if (!is_id) return error_answer("a key's id has 16 digits; see keys");
    return change_answer([&] { what == "use" ? keys.use(value) : keys.remove(value); });
  }
  return error_answer("key takes add, use or remove, and what" + not_word(what));
}

json encryption_answer(keyring& keys, std::string_view text) {
  const auto mode = lifering::parse_encryption_mode(text);
  if (!mode) return error_answer("encryption takes off, accept or require" + not_word(text));
  return change_answer([&] { keys.set_mode(*mode); });
}

}  // namespace

bool generate_key_to(output& out) {
  std::array<char, lifering::key_text_size + 1> line{};
  lifering::generate_key(std::span(line).first<lifering::key_text_size>());
  line.back() = '\n';
  const bool written = out.write({line.data(), line.size()});
  lifering::wipe(line);
  return written;
}

std::optional<json> answer_about_keys(keyring& keys, std::string_view command,
                                      std::string_view rest) {
  if (command == "key") return key_answer(keys, rest);
  if (command == "keys") return keys_answer(keys);
  if (command == "encryption") return encryption_answer(keys, rest);
  return std::nullopt;
}
