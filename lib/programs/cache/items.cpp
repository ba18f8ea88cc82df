#include "items.hpp"

#include <malloc.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <random>

namespace memcache {
namespace {

using time_point = item_store::clock::time_point;

time_point deadline_of(std::int64_t expiry) {
  if (expiry == 0) return item_store::never;
  return item_store::clock::now() + std::chrono::seconds{expiry};
}

/// The end of an entry that the command changes, but doesn't replace.
time_point deadline_after(const command& asked, time_point before) {
  return asked.meta && asked.meta->sets_expiry ? deadline_of(asked.expiry) : before;
}

entry_details details_of(const answer& item, time_point expires) {
  entry_details details{.size = static_cast<std::uint32_t>(item.data.size())};
  if (expires != item_store::never) {
    const auto left = std::chrono::ceil<std::chrono::seconds>(expires - item_store::clock::now());
    details.seconds_left = std::max<std::int64_t>(left.count(), 0);
  }
  return details;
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
  const command asked = take_command(request);
  if (asked.meta) return meta_get(shard, key, asked, false);
  const auto found = find(shard, key);
  if (!found) return failure(outcome::not_found);
  const std::size_t size = decode_answer(found->value).data.size();
  if (size > asked.room) return failure(outcome::needs_room, std::to_string(size));
  return std::string(found->value);
}

std::string item_store::write(shard_id shard, std::string_view key, std::string_view request) {
  std::string_view data = request;
  command asked = take_command(data);
  asked.key = key;
  if (asked.name == verb::gat) {
    if (asked.meta) return meta_get(shard, key, asked, true);
    std::string response = read(shard, key, request);
    if (decode_answer(response).result == outcome::done) {
      put(shard, key, response, deadline_of(asked.expiry));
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

// Of all clients that find an entry missing, stale or about to expire, the first one wins the right
// to fetch its value anew. The entry remembers that, so only such a get has to be a write.
std::string item_store::meta_get(shard_id shard, std::string_view key, const command& asked,
                                 bool may_write) {
  const meta_options& meta = *asked.meta;
  const auto found = peek(shard, key);  // It counts as a use only if we answer.
  if (!found && !asked.creates) return failure(outcome::not_found);
  answer item = found ? decode_answer(found->value) : answer{};
  if (meta.wants_value && item.data.size() > asked.room)
    return failure(outcome::needs_room, std::to_string(item.data.size()));

  const time_point before = found ? found->expires : deadline_of(meta.created_expiry);
  const time_point expires = deadline_after(asked, before);
  const bool ends_soon = meta.recache_expiry != 0 && expires < deadline_of(meta.recache_expiry);
  entry_details details = details_of(item, meta.shows_old_expiry ? before : expires);
  details.wins = !item.marks.has_winner && (!found || item.marks.is_stale || ends_soon);
  if (details.wins && !may_write) return failure(outcome::needs_write);
  if (found) {
    const auto idle = std::chrono::floor<std::chrono::seconds>(clock::now() - found->last_used);
    details.seconds_idle = static_cast<std::uint32_t>(std::max<std::int64_t>(idle.count(), 0));
    details.was_read = found->was_found;
  } else {
    item.unique = ++last_unique_;
    limit_fragmentation(key.size());
  }
  std::string response = encode(answer{.flags = item.flags,
                                       .unique = item.unique,
                                       .marks = item.marks,
                                       .details = details,
                                       .data = meta.wants_value ? item.data : ""});
  if (details.wins || meta.sets_expiry) {
    item.marks.has_winner = item.marks.has_winner || details.wins;
    put(shard, key, encode(item), expires);
    if (details.was_read) find(shard, key);  // The new entry counts as read too.
  }
  if (!meta.peeks) find(shard, key);
  return response;
}

std::string item_store::invalidate(shard_id shard, const command& asked, entry old) {
  answer item = asked.meta->drops_value ? answer{} : decode_answer(old.value);
  item.marks = {.is_stale = asked.meta->invalidates};
  const std::string value(item.data);  // put_item() may evict the old entry first.
  item.data = value;
  return put_item(shard, asked, item, deadline_after(asked, old.expires));
}

std::string item_store::create(shard_id shard, const command& asked, std::string_view data) {
  if (asked.name == verb::append || asked.name == verb::prepend) {
    return failure(outcome::not_stored);
  }
  if (asked.name != verb::set && asked.name != verb::add && !asked.creates) {
    return failure(outcome::not_found);
  }
  if (!asked.creates)
    return put_item(shard, asked, {.flags = asked.flags, .data = data}, deadline_of(asked.expiry));
  const bool has_own_expiry = asked.meta && !asked.meta->sets_expiry;
  const std::string response =
      put_item(shard, asked, {.data = std::to_string(asked.initial)},
               deadline_of(has_own_expiry ? asked.meta->created_expiry : asked.expiry));
  answer made = decode_answer(response);
  if (made.details) made.details->wins = true;
  return encode(made);
}

std::string item_store::change(shard_id shard, const command& asked, std::string_view data,
                               entry old) {
  answer item = decode_answer(old.value);
  const bool compares =
      asked.name == verb::cas || asked.unique != 0 || (asked.meta && asked.meta->compares);
  if (asked.name == verb::cas && asked.meta && asked.meta->invalidates &&
      asked.unique < item.unique) {
    // The value is older than an invalidation, but still better than the one before.
    const recache_marks marks{.is_stale = true, .has_winner = item.marks.has_winner};
    return put_item(shard, asked, {.flags = asked.flags, .marks = marks, .data = data},
                    old.expires);
  }
  if (asked.name == verb::add || (compares && asked.unique != item.unique)) {
    return failure(outcome::exists);
  }
  std::string value;
  if (asked.name != verb::touch && !asked.counts()) item.marks = {};
  switch (asked.name) {
    case verb::erase:
      if (asked.meta && (asked.meta->invalidates || asked.meta->drops_value))
        return invalidate(shard, asked, old);
      erase(shard, asked.key);
      return encode(answer{});
    case verb::touch:
      put(shard, asked.key, std::string(old.value), deadline_of(asked.expiry));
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
      return put_item(shard, asked, item, deadline_after(asked, old.expires));
    }
    default:
      return put_item(shard, asked, {.flags = asked.flags, .data = data},
                      deadline_of(asked.expiry));
  }
}

std::string item_store::put_item(shard_id shard, const command& asked, answer item,
                                 clock::time_point expires) {
  limit_fragmentation(asked.key.size() + item.data.size());
  item.unique = ++last_unique_;
  if (!put(shard, asked.key, encode(item), expires)) return failure(outcome::no_memory);
  if (asked.meta) item.details = details_of(item, expires);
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
