#include "items.hpp"

#include <malloc.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <random>

namespace memcache {
namespace {

item_store::clock::time_point deadline_of(const command& asked) {
  if (asked.expiry == 0) return item_store::never;
  return item_store::clock::now() + std::chrono::seconds{seconds_until(asked.expiry)};
}

std::string failure(outcome result, std::string_view detail = {}) {
  return encode(answer{.result = result, .data = detail});
}

std::size_t resident_bytes() {
  std::size_t total_pages = 0;
  std::size_t resident_pages = 0;
  std::ifstream("/proc/self/statm") >> total_pages >> resident_pages;
  return resident_pages * static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
}

}  // namespace

item_store::item_store(std::size_t bytes_max)
    : memory_store(bytes_max),
      bytes_max_(bytes_max),
      last_unique_(std::uint64_t{std::random_device()()} << 30) {}

std::string item_store::read(shard_id shard, std::string_view key, std::string_view request) {
  const auto found = find(shard, key);
  if (!found) return failure(outcome::not_found);
  const std::size_t size = decode_answer(found->value).data.size();
  if (size > take_command(request).room) return failure(outcome::needs_room, std::to_string(size));
  return std::string(found->value);
}

std::string item_store::write(shard_id shard, std::string_view key, std::string_view request) {
  std::string_view data = request;
  command asked = take_command(data);
  asked.key = key;
  if (asked.name == verb::gat) {
    std::string response = read(shard, key, request);
    if (decode_answer(response).result == outcome::done) {
      put(shard, key, response, deadline_of(asked));
    }
    return response;
  }
  const auto found = find(shard, key);
  return found ? change(shard, asked, data, *found) : create(shard, asked, data);
}

void item_store::restore(shard_id shard, std::string_view key,
                         std::optional<std::string_view> saved) {
  if (saved) limit_fragmentation(key.size() + saved->size());
  memory_store::restore(shard, key, saved);
}

std::string item_store::create(shard_id shard, const command& asked, std::string_view data) {
  if (asked.name == verb::append || asked.name == verb::prepend) {
    return failure(outcome::not_stored);
  }
  if (asked.name != verb::set && asked.name != verb::add && !asked.creates) {
    return failure(outcome::not_found);
  }
  const std::string digits = std::to_string(asked.initial);
  return put_item(shard, asked, {.flags = asked.flags, .data = asked.creates ? digits : data},
                  deadline_of(asked));
}

std::string item_store::change(shard_id shard, const command& asked, std::string_view data,
                               entry old) {
  answer item = decode_answer(old.value);
  const bool compares = asked.name == verb::cas || asked.unique != 0;
  if (asked.name == verb::add || (compares && asked.unique != item.unique)) {
    return failure(outcome::exists);
  }
  std::string value;
  switch (asked.name) {
    case verb::erase:
      erase(shard, asked.key);
      return encode(answer{});
    case verb::touch:
      put(shard, asked.key, std::string(old.value), deadline_of(asked));
      return encode(answer{.flags = item.flags, .unique = item.unique});
    case verb::append:
    case verb::prepend:
      if (item.data.size() + data.size() > item_max) return failure(outcome::not_stored);
      value = item.data;
      item.data = value.insert(asked.name == verb::append ? value.size() : 0, data);
      return put_item(shard, asked, item, old.expires);
    case verb::incr:
    case verb::decr: {
      std::uint64_t count = 0;
      if (!parse_number(take_word(item.data), count)) return failure(outcome::not_a_number);
      count = asked.name == verb::incr ? count + asked.delta : count - std::min(count, asked.delta);
      item.data = value = std::to_string(count);
      return put_item(shard, asked, item, old.expires);
    }
    default:
      return put_item(shard, asked, {.flags = asked.flags, .data = data}, deadline_of(asked));
  }
}

std::string item_store::put_item(shard_id shard, const command& asked, answer item,
                                 clock::time_point expires) {
  limit_fragmentation(asked.key.size() + item.data.size());
  item.unique = ++last_unique_;
  if (!put(shard, asked.key, encode(item), expires)) return failure(outcome::no_memory);
  if (!asked.counts()) item.data = {};
  return encode(item);
}

// When values become larger, they don't fit into the gaps that evicted ones leave between those
// that stay. glibc keeps such gaps resident unless it is told to return them to the system. Even
// then a page stays if one small entry is left in it. The entries get that much less room.
void item_store::limit_fragmentation(std::size_t bytes_written) {
  bytes_written += 128;  // About an entry's overhead.
  const std::size_t headroom = std::max<std::size_t>(bytes_max_, 64 << 20);
  const usage now = used();
  written_since_check_ += bytes_written;
  if (written_since_check_ >= headroom / 16) {
    written_since_check_ = 0;
#if defined(__GLIBC__)
    if (resident_bytes() > bytes_max_ + headroom / 2) ::malloc_trim(0);
#endif
    // The process can grow without a write, when clients connect or when a move lists the keys of a
    // shard. A client can put all keys into one shard.
    const std::size_t key_list = now.key_bytes + now.entries * sizeof(std::string);
    const std::size_t needed = resident_bytes() + std::max(key_list, headroom / 4);
    const std::size_t allowed = bytes_max_ + headroom / 8 * 7;
    if (needed > allowed) {
      limit_ = std::max(now.bytes - std::min(now.bytes, (needed - allowed) / 2), bytes_max_ / 16);
    } else {
      limit_ = std::min(limit_ + (allowed - needed) / 2, bytes_max_);
    }
  }
  // We approach a lower limit in steps, so that no single write has to evict very much.
  set_limit(std::max(limit_, now.bytes - std::min(now.bytes, bytes_written)));
}

}  // namespace memcache
