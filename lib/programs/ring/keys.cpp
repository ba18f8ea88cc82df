// Taking and printing keys.
#include "keys.hpp"

#include "text.hpp"

namespace ring_tool {

std::vector<flag> key_list::flags() {
  const auto read_file = [this](const flag_value& path) {
    for (std::string& line : read_lines(path.text)) {
      given_.push_back(std::move(line));
    }
    has_file_ = true;
  };
  return {{"keys-file", "F", "", read_file}, {"hex", "", "", programs::store(hex_)}};
}

void key_list::complete(const std::vector<std::string>& words) {
  given_.insert(given_.end(), words.begin(), words.end());
  if (!has_file_ && words.empty()) {
    throw usage_error("no keys are given; name some, or use --keys-file FILE");
  }
  for (std::size_t i = 0; hex_ && i < given_.size(); ++i) {
    read(i);
  }
}

key_list::key key_list::read(std::size_t index) const {
  const std::string& given = given_[index];
  if (!hex_) {
    return {given, escape(given)};
  }
  // The file may have CRLF line ends. Only here is the CR dropped: a plain key may end in one.
  const auto digits = std::string_view(given).substr(0, given.size() - given.ends_with('\r'));
  const auto bytes = from_hex(digits);
  if (!bytes) {
    throw usage_error("key \"" + escape(given) + "\" isn't pairs of hexadecimal digits");
  }
  return {*bytes, to_hex(*bytes)};
}

}  // namespace ring_tool
