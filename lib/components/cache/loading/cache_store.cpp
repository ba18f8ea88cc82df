#include "cache/loading/cache_store.hpp"

#include <algorithm>
#include <utility>

namespace lifering::cache_detail {
namespace {

/// The owner keeps the outcome of a load for at least this long, even if it has expired, so that
/// the members that poll for it can still read it.
constexpr duration linger_time = std::chrono::seconds{2};
/// While the loader keeps failing and an expired result is served instead, the load is retried at
/// this interval.
constexpr duration retry_pause = std::chrono::seconds{1};

/// The first byte of a write request.
enum class verb : char { acquire = 'a', fill = 'f', set = 's' };

std::string write_request(verb kind, load_id known_version, load_id lock_id, const record& given) {
  std::string header{static_cast<char>(kind)};
  append_number(header, known_version);
  append_number(header, lock_id);
  return given.encode({}, std::move(header));
}

/// Encodes a record as a response. A large value is left out if the requester already has it, as
/// `known_version` shows.
std::string response_of(record found, load_id known_version, instant now) {
  found.omits_value = found.version == known_version && found.value.size() >= min_revalidated_size;
  if (found.omits_value) found.value = {};
  return found.encode(now);
}

/// Lets an expired result be served until `time`, but no longer than `stale_if_error` allows.
void serve_stale_until(record& stale, instant time) {
  stale.served_until = std::max(stale.served_until, std::min(stale.stale_until, time));
}

}  // namespace

std::string cache_store::lookup(load_id known_version) {
  std::string bytes;
  if (known_version != 0) append_number(bytes, known_version);
  return bytes;
}

std::string cache_store::acquire(load_id known_version, load_id replaced, const load_lock& lock) {
  return write_request(verb::acquire, known_version, replaced, {.lock = lock});
}

std::string cache_store::fill(load_id lock_id, const record& outcome) {
  return write_request(verb::fill, 0, lock_id, outcome);
}

std::string cache_store::set(const record& next) {
  return write_request(verb::set, 0, 0, next);
}

instant cache_store::instant_of(clock::time_point time) {
  return time == never ? forever : std::chrono::floor<duration>(time.time_since_epoch());
}

record cache_store::find_record(shard_id shard, std::string_view key) {
  return record_of(find(shard, key));
}

record cache_store::record_of(const std::optional<entry>& found) {
  return found ? record::decode(found->value, instant_of(found->expires)) : record{};
}

bool cache_store::put_record(shard_id shard, std::string_view key, const record& next,
                             instant expires, const retention& kept) {
  return put(shard, key, next.encode(expires),
             expires == forever ? never : clock::time_point(expires), kept);
}

std::string cache_store::read(shard_id shard, std::string_view key, std::string_view request) {
  return response_of(find_record(shard, key), take_number(request), time());
}

std::string cache_store::write(shard_id shard, std::string_view key, std::string_view request) {
  const auto kind = static_cast<verb>(request.at(0));
  request.remove_prefix(1);
  const load_id known_version = take_number(request);
  const load_id lock_id = take_number(request);
  const instant now = time();
  const record given = record::decode(request, now);
  if (kind == verb::set) {
    if (given.is_servable(now)) {
      put_record(shard, key, given, given.stale_until, {.is_loaded = false});
    } else {
      erase(shard, key);
    }
    return {};
  }

  const record old = peek_record(shard, key);
  const bool has_that_lock = old.lock && old.lock->id == lock_id;
  if (kind == verb::acquire) {
    const bool needs_load = !old.is_servable(now) || now >= old.refresh_at;
    if (needs_load && (!old.is_loading(now) || has_that_lock))
      store_lock(shard, key, old, given.lock.value(), now);
    return response_of(peek_record(shard, key), known_version, now);
  }
  if (!has_that_lock) return {};
  store_outcome(shard, key, old, given, now);
  return given.failure ? response_of(peek_record(shard, key), 0, now) : record{}.encode(now);
}

// Stores the record with a new load lock. The previous load's outcome stays in the record, since
// members that waited for it may not have read it yet. The record is pinned for twice the
// lock's duration, so that a load that ends after its deadline can still store its value.
void cache_store::store_lock(shard_id shard, std::string_view key, record next,
                             const load_lock& lock, instant now) {
  if (now >= next.stale_until + linger_time) {
    next.content = record::kind::nothing;
    next.value = {};
  }
  if (next.failure && next.is_servable(now)) serve_stale_until(next, lock.deadline);
  next.lock = lock;
  const instant lock_expires = lock.deadline + (lock.deadline - now);
  put_record(shard, key, next,
             next.has_result() ? std::max(next.stale_until, lock_expires) : lock_expires,
             {.is_loaded = true, .pinned_until = clock::time_point(lock_expires)});
}

void cache_store::store_outcome(shard_id shard, std::string_view key, record next,
                                const record& outcome, instant now) {
  next.lock.reset();
  if (outcome.has_result()) {
    next = outcome;
  } else if (outcome.failure) {
    next.failure = outcome.failure;
    next.refresh_at = now + retry_pause;
    serve_stale_until(next, now + 2 * retry_pause);
  }
  const instant expires = std::max(next.has_result() ? next.stale_until : now, now + linger_time);
  // If the record cannot be stored, we store only its new version number. The members that poll the
  // record then see that the load has ended without a value, and load the key themselves.
  if (!put_record(shard, key, next, expires))
    put_record(shard, key, {.version = outcome.version}, now + linger_time);
}

local_hit cache_store::try_hit(shard_id shard, const hashed_key& key, instant (*read_clock)()) {
  // Among thousands of shards, this one's index is rarely in the CPU's cache.
  prefetch(shard);
  read_gate::pass inside = gate().enter(shard);
  if (!inside) return {};
  const instant now = read_clock();
  if (!gate().is_valid_at(now)) return {};
  const entry found = find_as_reader(shard, key, clock::time_point(now));
  if (record::is_plain_value(found.value))
    return {std::move(inside), found.value.substr(record::plain_header_size)};
  const record full = record::decode(found.value, instant_of(found.expires));
  if (!full.is_servable(now) || full.wants_refresh(now)) return {};
  if (full.content == record::kind::not_found) return {std::move(inside), std::nullopt};
  return {std::move(inside), full.value};
}

}  // namespace lifering::cache_detail
