// Hash tags, with which users of Redis Cluster and twemproxy keep related keys on one server.
#pragma once

#include <cstddef>
#include <string_view>

namespace lifering::compat {

/// The part of a key that is hashed: the text between the first `open` and the next `close`, or the
/// whole key if there is no such text. With braces, "{user1}.name" gives "user1".
inline std::string_view hash_tag_of(std::string_view key, char open, char close) noexcept {
  const std::size_t first = key.find(open);
  const std::size_t last = first == key.npos ? key.npos : key.find(close, first + 1);
  return last != key.npos && last > first + 1 ? key.substr(first + 1, last - first - 1) : key;
}

}  // namespace lifering::compat
