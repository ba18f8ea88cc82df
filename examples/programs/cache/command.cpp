#include "command.hpp"

#include <algorithm>
#include <ctime>

namespace memcache {

std::string encode(const command& asked) {
  std::string request(1, static_cast<char>(asked.name));
  append_big_endian(request, asked.room);
  if (asked.name == verb::get) return request;  // The most frequent request needs no allocation.
  append_big_endian(request, asked.flags);
  append_big_endian(request, asked.expiry);
  append_big_endian(request, asked.unique);
  append_big_endian(request, asked.delta);
  append_big_endian(request, asked.initial);
  request += static_cast<char>(asked.creates);
  return request;
}

command take_command(std::string_view& request) {
  command asked;
  asked.name = take_big_endian<verb>(request);
  asked.room = take_big_endian<std::uint32_t>(request);
  if (asked.name == verb::get) return asked;
  asked.flags = take_big_endian<std::uint32_t>(request);
  asked.expiry = take_big_endian<std::int64_t>(request);
  asked.unique = take_big_endian<std::uint64_t>(request);
  asked.delta = take_big_endian<std::uint64_t>(request);
  asked.initial = take_big_endian<std::uint64_t>(request);
  asked.creates = take_big_endian<std::uint8_t>(request) != 0;
  return asked;
}

std::string encode(const answer& given) {
  std::string bytes;
  bytes.reserve(sizeof given.result + sizeof given.flags + sizeof given.unique + given.data.size());
  bytes += static_cast<char>(given.result);
  append_big_endian(bytes, given.flags);
  append_big_endian(bytes, given.unique);
  bytes += given.data;
  return bytes;
}

answer decode_answer(std::string_view bytes) {
  answer given;
  given.result = take_big_endian<outcome>(bytes);
  if (given.result > outcome::last) return {.result = outcome::failed, .data = "unknown answer"};
  given.flags = take_big_endian<std::uint32_t>(bytes);
  given.unique = take_big_endian<std::uint64_t>(bytes);
  given.data = bytes;
  return given;
}

std::int64_t seconds_until(std::int64_t expiry) {
  constexpr std::int64_t relative_max = 30 * 24 * 60 * 60;
  return expiry <= relative_max ? expiry : expiry - std::time(nullptr);
}

std::string_view take_word(std::string_view& text) {
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  const std::string_view word = text.substr(0, text.find(' '));
  text.remove_prefix(word.size());
  return word;
}

}  // namespace memcache
