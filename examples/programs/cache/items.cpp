#include "items.hpp"

#include <algorithm>
#include <random>

namespace memcache {
namespace {

item_store::clock::time_point deadline_of(const command& asked) {
  if (asked.expiry == 0) return item_store::never;
  return item_store::clock::now() + std::chrono::seconds{seconds_until(asked.expiry)};
}

}  // namespace

item_store::item_store(std::size_t bytes_max)
    : memory_store(bytes_max), last_unique_(std::uint64_t{std::random_device()()} << 30) {}

std::string item_store::read(shard_id shard, std::string_view key, std::string_view request) {
  const auto found = find(shard, key);
  if (!found) return {};
  const std::string_view text = found->value;
  const std::size_t header_end = text.find('\r');
  const std::size_t shown = request == "gets" ? header_end : text.rfind(' ', header_end);
  std::string reply;
  reply.reserve(key.size() + text.size() + 8);
  reply.append("VALUE ").append(key).append(" ");
  reply.append(text.substr(0, shown)).append(text.substr(header_end));
  return reply;
}

std::string item_store::write(shard_id shard, std::string_view key, std::string_view request) {
  const std::size_t line_end = request.find('\n');
  command asked = parse(request.substr(0, line_end));
  asked.keys = key;
  if (asked.stores()) return store_data(shard, asked, request.substr(line_end + 1, asked.size));
  if (asked.name == verb::incr || asked.name == verb::decr) return count(shard, asked);

  const auto found = find(shard, key);
  if (!found) return asked.retrieves() ? "" : "NOT_FOUND\r\n";
  if (asked.name == verb::erase) {
    erase(shard, key);
    return "DELETED\r\n";
  }
  const std::string text(found->value);
  std::string reply = "TOUCHED\r\n";
  if (asked.retrieves()) reply = read(shard, key, asked.name == verb::gats ? "gets" : "get");
  put(shard, key, text, deadline_of(asked));
  return reply;
}

std::string item_store::store_data(shard_id shard, const command& asked, std::string_view data) {
  const auto old = find_item(shard, asked.keys);
  if (asked.name == verb::cas && !old) return "NOT_FOUND\r\n";
  if (asked.name == verb::cas && old->unique != asked.number) return "EXISTS\r\n";
  if (old ? asked.name == verb::add : asked.name != verb::add && asked.name != verb::set) {
    return "NOT_STORED\r\n";
  }
  item next{asked.flags, 0, data, deadline_of(asked)};
  std::string joined;
  if (asked.name == verb::append || asked.name == verb::prepend) {
    if (old->data.size() + data.size() > item_max) return "NOT_STORED\r\n";
    joined = old->data;
    next = *old;
    next.data = joined.insert(asked.name == verb::append ? joined.size() : 0, data);
  }
  const bool stored = put_item(shard, asked.keys, next);
  return stored ? "STORED\r\n" : "SERVER_ERROR out of memory storing object\r\n";
}

std::string item_store::count(shard_id shard, const command& asked) {
  auto counter = find_item(shard, asked.keys);
  if (!counter) return "NOT_FOUND\r\n";
  std::uint64_t value = 0;
  if (!parse_number(take_word(counter->data), value)) {
    return "CLIENT_ERROR cannot increment or decrement non-numeric value\r\n";
  }
  value = asked.name == verb::incr ? value + asked.number : value - std::min(value, asked.number);
  const std::string digits = std::to_string(value);
  counter->data = digits;
  put_item(shard, asked.keys, *counter);
  return digits + "\r\n";
}

std::optional<item_store::item> item_store::find_item(shard_id shard, std::string_view key) {
  const auto found = find(shard, key);
  if (!found) return std::nullopt;
  std::string_view header = found->value.substr(0, found->value.find('\r'));
  item result{.data = found->value.substr(header.size() + 2), .expires = found->expires};
  std::size_t size = 0;
  parse_number(take_word(header), result.flags);
  parse_number(take_word(header), size);
  parse_number(take_word(header), result.unique);
  result.data = result.data.substr(0, size);
  return result;
}

bool item_store::put_item(shard_id shard, std::string_view key, const item& next) {
  std::string text = std::to_string(next.flags) + ' ' + std::to_string(next.data.size()) + ' ' +
                     std::to_string(++last_unique_) + "\r\n";
  return put(shard, key, text.append(next.data).append("\r\n"), next.expires);
}

}  // namespace memcache
