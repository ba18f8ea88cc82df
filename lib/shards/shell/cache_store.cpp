#include "shards/shell/cache_store.hpp"

#include <algorithm>
#include <array>

#include "shards/codec.hpp"

namespace lifering::shards::detail {
namespace {

/// For this long, an overdue lease can still be filled unless another member has replaced it.
constexpr std::chrono::hours lease_grace{1};
constexpr std::size_t failure_text_max = 4096;

/// The categories of error codes that mean the same in every process.
std::array<const std::error_category*, 3> known_categories() {
  return {&std::generic_category(), &std::system_category(), &error_category()};
}

}  // namespace

// A failure is the lease's id, which makes it unique, the error's category and number, and its
// text.
std::string cache_entry::of(const result<std::string>& outcome, std::uint64_t lease_id) {
  if (outcome) return value + outcome.value;
  if (outcome.error == errc::not_found) return {not_found};
  const auto categories = known_categories();
  const auto category = std::ranges::find(categories, &outcome.error.category());
  const bool known = category != categories.end();
  std::string entry{failed};
  append_number(entry, lease_id);
  append_number(entry, known ? static_cast<std::uint64_t>(category - categories.begin()) : 0);
  append_number(entry, static_cast<std::uint64_t>(known ? outcome.error.value() : EIO));
  return entry.append(outcome.message, 0, failure_text_max);
}

result<std::string> cache_entry::outcome_of(std::string_view entry) {
  const char kind = entry.front();
  entry.remove_prefix(1);
  if (kind == value) return {{}, std::string(entry)};
  if (kind == not_found) return {{errc::not_found, to_string(errc::not_found)}, {}};
  take_number(entry);
  const auto categories = known_categories();
  const std::error_category& category = *categories[take_number(entry) % categories.size()];
  const int number = static_cast<int>(take_number(entry));
  return {{{number != 0 ? number : EIO, category}, std::string(entry)}, {}};
}

std::string cache_entry::failure_in(std::string_view entry) {
  if (entry.starts_with(failed)) return std::string(entry);
  std::string failure{failed};
  return load_lease::take(entry).id != 0 ? failure.append(entry) : failure;
}

std::string load_lease::to_entry() const {
  std::string entry{cache_entry::leased};
  append_number(entry, id);
  append_number(entry, epoch);
  append_number(entry, member.size());
  return entry.append(member);
}

load_lease load_lease::take(std::string_view& entry) {
  if (!entry.starts_with(cache_entry::leased)) return {};
  entry.remove_prefix(1);
  load_lease lease{take_number(entry), take_number(entry)};
  const auto size = static_cast<std::size_t>(take_number(entry));
  lease.member = entry.substr(0, size);
  entry.remove_prefix(lease.member.size());
  return lease;
}

std::string cache_store::request(verb what, std::chrono::milliseconds lifetime,
                                 std::uint64_t lease_id, std::string_view entry) {
  std::string bytes{static_cast<char>(what)};
  append_number(bytes, static_cast<std::uint64_t>(lifetime.count()));
  append_number(bytes, lease_id);
  bytes.append(entry);
  return bytes;
}

cache_store::cache_store(std::size_t bytes_max, const options& settings)
    : memory_store(bytes_max), gate_(std::size_t{1} << settings.shard_bits) {
  admit_readers(gate_);
}

std::string cache_store::read(shard_id shard, std::string_view key, std::string_view) {
  const entry found = find(shard, key).value_or(entry{});
  const bool overdue =
      found.value.starts_with(cache_entry::leased) && found.expires - lease_grace < clock::now();
  return overdue ? cache_entry::failure_in(found.value) : std::string(found.value);
}

std::string cache_store::write(shard_id shard, std::string_view key, std::string_view request) {
  const auto what = static_cast<verb>(request.at(0));
  request.remove_prefix(1);
  constexpr std::chrono::milliseconds longest = std::chrono::years{10};
  const std::chrono::milliseconds lifetime(
      std::min<std::uint64_t>(take_number(request), longest.count()));
  const std::uint64_t lease_id = take_number(request);
  if (what == verb::acquire) {
    std::string present = read(shard, key, {});
    const std::uint64_t held = load_lease::in(present).id;
    if (cache_entry::is_hit(present) || (held != 0 && held != lease_id)) return present;
    // The failure stays, since members that waited for the failed load may not have seen it yet.
    present = std::string(request).append(cache_entry::failure_in(present), 1);
    put(shard, key, present, clock::now() + lifetime + lease_grace);
    return present;
  }
  if (what == verb::fill && load_lease::in(find(shard, key).value_or(entry{}).value).id != lease_id)
    return {};
  erase(shard, key);
  if (!request.empty())
    put(shard, key, request, lifetime.count() != 0 ? clock::now() + lifetime : never);
  return "done";
}

bool cache_store::try_hit(shard_id shard, const hashed_key& key, instant (*read_clock)(),
                          result<std::string>& outcome) {
  const read_gate::pass inside = gate_.enter(shard);
  if (!inside) return false;
  const instant now = read_clock();
  if (!gate_.is_valid_at(now)) return false;
  const std::string_view found = find_as_reader(shard, key, gate_.steady_time(now));
  if (found.starts_with(cache_entry::value)) {
    outcome.value = std::string(found.substr(1));
    return true;
  }
  if (!cache_entry::is_hit(found)) return false;
  outcome = cache_entry::outcome_of(found);
  return true;
}

}  // namespace lifering::shards::detail
