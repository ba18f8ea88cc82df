#include "command.hpp"

#include <algorithm>
#include <ctime>
#include <initializer_list>

namespace memcache {

namespace {

/// Packs up to eight truth values into a byte, the first into the lowest bit.
char pack(std::initializer_list<bool> values) {
  unsigned bits = 0;
  for (unsigned position = 0; const bool each : values)
    bits |= unsigned{each} << position++;
  return static_cast<char>(bits);
}

/// Removes a byte that pack() has made.
void unpack(std::string_view& bytes, std::initializer_list<bool*> values) {
  const unsigned bits = take_big_endian<std::uint8_t>(bytes);
  for (unsigned position = 0; bool* each : values)
    *each = (bits >> position++ & 1) != 0;
}

/// A Unix time becomes a duration here, since the clock of the key's owner may differ from ours.
void append_expiry(std::string& request, std::int64_t expiry) {
  const std::int64_t left = seconds_until(expiry);
  append_big_endian(request, left == 0 && expiry != 0 ? std::int64_t{-1} : left);
}

}  // namespace

std::string encode(const command& asked) {
  std::string request{static_cast<char>(asked.name), pack({asked.creates, asked.meta.has_value()})};
  append_big_endian(request, asked.room);
  if (const auto& meta = asked.meta) {
    request += pack({meta->sets_expiry, meta->invalidates, meta->drops_value, meta->peeks,
                     meta->wants_value, meta->compares, meta->shows_old_expiry});
    append_expiry(request, meta->created_expiry);
    append_expiry(request, meta->recache_expiry);
  }
  if (asked.name == verb::get) return request;  // The most frequent request needs no allocation.
  append_big_endian(request, asked.flags);
  append_expiry(request, asked.expiry);
  append_big_endian(request, asked.unique);
  append_big_endian(request, asked.delta);
  append_big_endian(request, asked.initial);
  return request;
}

command take_command(std::string_view& request) {
  command asked;
  bool is_meta = false;
  asked.name = take_big_endian<verb>(request);
  unpack(request, {&asked.creates, &is_meta});
  asked.room = take_big_endian<std::uint32_t>(request);
  if (is_meta) {
    meta_options& meta = asked.meta.emplace();
    unpack(request, {&meta.sets_expiry, &meta.invalidates, &meta.drops_value, &meta.peeks,
                     &meta.wants_value, &meta.compares, &meta.shows_old_expiry});
    meta.created_expiry = take_big_endian<std::int64_t>(request);
    meta.recache_expiry = take_big_endian<std::int64_t>(request);
  }
  if (asked.name == verb::get) return asked;
  asked.flags = take_big_endian<std::uint32_t>(request);
  asked.expiry = take_big_endian<std::int64_t>(request);
  asked.unique = take_big_endian<std::uint64_t>(request);
  asked.delta = take_big_endian<std::uint64_t>(request);
  asked.initial = take_big_endian<std::uint64_t>(request);
  return asked;
}

std::string encode(const answer& given) {
  std::string bytes;
  bytes.reserve(2 + sizeof given.flags + sizeof given.unique +
                (given.details ? sizeof *given.details : 0) + given.data.size());
  bytes += static_cast<char>(given.result);
  bytes += pack({given.marks.is_stale, given.marks.has_winner, given.details.has_value()});
  append_big_endian(bytes, given.flags);
  append_big_endian(bytes, given.unique);
  if (const auto& details = given.details) {
    append_big_endian(bytes, details->seconds_left);
    append_big_endian(bytes, details->seconds_idle);
    append_big_endian(bytes, details->size);
    bytes += pack({details->was_read, details->wins});
  }
  bytes += given.data;
  return bytes;
}

answer decode_answer(std::string_view bytes) {
  answer given;
  bool has_details = false;
  given.result = take_big_endian<outcome>(bytes);
  if (given.result > outcome::last) return {.result = outcome::failed, .data = "unknown answer"};
  unpack(bytes, {&given.marks.is_stale, &given.marks.has_winner, &has_details});
  given.flags = take_big_endian<std::uint32_t>(bytes);
  given.unique = take_big_endian<std::uint64_t>(bytes);
  if (has_details) {
    entry_details& details = given.details.emplace();
    details.seconds_left = take_big_endian<std::int64_t>(bytes);
    details.seconds_idle = take_big_endian<std::uint32_t>(bytes);
    details.size = take_big_endian<std::uint32_t>(bytes);
    unpack(bytes, {&details.was_read, &details.wins});
  }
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
