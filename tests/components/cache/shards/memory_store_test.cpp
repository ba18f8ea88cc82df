#include <algorithm>
#include <list>
#include <random>
#include <set>
#include "cache/store/item_table.hpp"
#include "cache/store/read_gate.hpp"
#include "register_store.hpp"
#include "support/assertions/catch.hpp"

/// It is null unless the program runs under AddressSanitizer.
extern "C" [[gnu::weak]] int __asan_address_is_poisoned(const volatile void* address);

namespace lifering_test {
namespace {

TEST_CASE("a full memory store evicts the least recently used of its written entries") {
  register_store entries(2500);
  const std::string value(1000, 'v');
  entries.put(0, "a", value);
  entries.put(1, "b", value);
  entries.put(2, "c", entries.find(0, "a")->value);
  CHECK(entries.find(0, "a"));
  CHECK(!entries.find(1, "b"));
  CHECK(entries.used().evictions == 1);

  CHECK(!entries.put(0, "a", std::string(3000, 'v')));
  CHECK(keys_in(entries, 0).empty());
  CHECK(entries.used().bytes == entries.charge_for("c", value));
  entries.clear(2);
  CHECK(entries.used().bytes == 0);
}

TEST_CASE("lowering the memory limit evicts immediately, and raising it makes room") {
  register_store entries(10'000);
  for (const char* key : {"a", "b", "c"})
    entries.put(0, key, std::string(1000, 'v'));
  entries.set_limit(2500);
  CHECK((!entries.find(0, "a") && entries.used().entries == 2));
  entries.set_limit(10'000);
  entries.put(0, "d", std::string(1000, 'v'));
  CHECK(entries.used().entries == 3);
}

TEST_CASE(
    "keys that are chosen to collide are spread over the hash buckets, and can still be found") {
  using lifering::cache_detail::hashed_key;
  using lifering::cache_detail::item_table;
  constexpr auto format = lifering::cache_detail::key_format::named;
  item_table attacked(format);
  std::vector<std::string> keys;
  for (int i = 0; keys.size() < 64; ++i) {
    const std::string key = "\5users" + std::to_string(i);
    if (hashed_key::of(key, format).hash % 256 != 0) continue;
    attacked.insert(0, keys.emplace_back(key), "", item_table::time_point::max());
    for (const std::string_view each : keys) {
      const auto* found = attacked.find(0, each);
      REQUIRE((found != nullptr && found->key() == each));
      REQUIRE(attacked.find(0, {"\5users", lifering::crc32("\5users"), each.substr(6)}) == found);
    }
  }
  std::set<std::uint32_t> buckets;
  for (const auto* each : attacked.items_of(0))
    buckets.insert(each->hash % 256);
  CHECK(buckets.size() > 24);  // 57 are expected. A hash without a secret gives 1.
}

TEST_CASE("save() and restore() preserve an entry's remaining lifetime") {
  using std::chrono::hours;
  register_store from;
  register_store to;
  const auto now = register_store::clock::now();
  from.put(0, "expired", "1", now);
  from.put(0, "expiring", "2", now + hours{10});
  from.put(0, "lasting", "3");
  for (const std::string& key : keys_in(from, 0))
    to.restore(0, key, from.save(0, key));
  CHECK(to.used().entries == 2);
  CHECK(std::chrono::round<hours>(to.find(0, "expiring").value().expires - now) == hours{10});
  CHECK(to.find(0, "lasting").value().expires == register_store::never);
}

TEST_CASE("a full store drops expired entries before it evicts live ones") {
  register_store entries(3500);
  const std::string value(1000, 'v');
  const auto now = register_store::clock::now();
  entries.put(0, "oldest", value);
  entries.put(0, "expiring", value, now + std::chrono::hours{1});
  entries.put(0, "expired", value, now);
  entries.put(0, "new", value);
  CHECK(entries.used().evictions == 0);
  CHECK(entries.used().entries == 3);
  CHECK(entries.find(0, "oldest"));
  CHECK(entries.find(0, "expiring"));
}

TEST_CASE("an entry that is moved keeps its value and its expiry, and readers are shut out") {
  using std::chrono::hours;
  register_store entries(10'000, 2);
  auto now = register_store::clock::now();
  entries.replace_clock([&] { return now; });
  const std::string value(3000, 'v');
  entries.put(0, "erased", value);
  entries.put(1, "moved!", value, now + hours{1});
  const auto address = [&]() -> const void* { return entries.peek(1, "moved!")->value.data(); };
  const void* const old_address = address();
  entries.erase(0, "erased");
  entries.gate().open(1, lifering::cache_detail::instant::max());
  entries.put(0, "larger", value + value);
  CHECK(!entries.gate().enter(1));
  CHECK(address() != old_address);
  CHECK(entries.peek(1, "moved!").value().value == value);
  now += hours{2};
  entries.put(0, "next", value);
  CHECK(entries.used().entries == 2);
  CHECK(entries.used().evictions == 0);
}

TEST_CASE("readers are shut out of a shard whose buckets are moved") {
  register_store entries(1000, 3);
  entries.put(0, "erased", "");
  entries.put(1, "kept", std::string(100, 'v'));
  entries.put(2, "other", std::string(200, 'v'));
  entries.erase(0, "erased");
  entries.gate().open(2, lifering::cache_detail::instant::max());
  entries.put(1, "next", "");
  CHECK(!entries.gate().enter(2));
  CHECK(entries.find(2, "other"));
}

TEST_CASE("AddressSanitizer reports the use of an entry that was erased, replaced or moved") {
  if (__asan_address_is_poisoned == nullptr) return;
  register_store entries(10'000);
  const auto put = [&](const char* key, std::size_t size) {
    entries.put(0, key, std::string(size, 'v'));
    const char* const value = entries.peek(0, key)->value.data();
    REQUIRE(!__asan_address_is_poisoned(value));
    return value;
  };
  const char* const replaced = put("small", 10);
  put("small", 10);
  CHECK(__asan_address_is_poisoned(replaced));
  const char* const erased = put("first", 1000);
  const char* const moved = put("second", 1000);
  entries.erase(0, "first");
  CHECK(__asan_address_is_poisoned(erased));
  put("large", 2000);
  CHECK(__asan_address_is_poisoned(moved));
}

TEST_CASE("a scan returns each lasting key, while the table grows, shrinks or changes its hash") {
  using lifering::cache_detail::hashed_key;
  enum class change { grow, shrink, collide };
  const change kind = GENERATE(change::grow, change::shrink, change::collide);
  register_store entries;
  const std::string padding(1000, 'k');  // It makes each step of the scan short.
  std::set<std::string> missing;
  for (int i = 0; i < 200; ++i)
    entries.put(0, *missing.insert(padding + std::to_string(i)).first, "");
  for (int i = 0; kind == change::shrink && i < 3000; ++i)
    entries.put(0, "other" + std::to_string(i), "");

  int steps = 0;
  int next = 0;
  for (lifering::cache_detail::scan_cursor cursor; !cursor.is_done; ++steps) {
    for (const std::string& key : entries.next_keys(0, cursor))
      missing.erase(key);
    for (const int end = next + (kind == change::collide ? 2000 : 700); next < end; ++next) {
      const std::string key = "other" + std::to_string(next);
      if (kind == change::shrink) {
        entries.erase(0, key);
      } else if (kind == change::grow ? steps < 4
                                      : hashed_key::of(key, entries.format()).hash % 256 == 0) {
        entries.put(0, key, "");
      }
    }
  }
  CHECK(steps > 4);
  CHECK(missing.empty());
}

TEST_CASE("a restored entry enters its queue by the time of its last use") {
  const std::string value(1000, 'v');
  const auto unused_for = [&](std::chrono::microseconds age) {
    std::string saved;
    lifering::cache_detail::append_number(saved, 0);
    lifering::cache_detail::append_number(saved, static_cast<std::uint64_t>(age.count()));
    return saved + value;
  };
  register_store from;
  from.restore(0, "cold", unused_for(std::chrono::hours{3}));
  from.restore(0, "hot", unused_for(std::chrono::hours{3}));
  from.find(0, "hot");
  register_store to;
  to.restore(0, "warm", unused_for(std::chrono::hours{1}));
  for (const char* key : {"hot", "cold"})
    to.restore(0, key, from.save(0, key));
  to.set_limit(2500);
  CHECK(to.find(0, "hot"));
  CHECK(to.find(0, "warm"));
  CHECK(!to.find(0, "cold"));
}

TEST_CASE(
    "a memory store returns the latest values and keeps to its limit under random operations") {
  using entry = std::pair<std::string, std::string>;  // A key's last digit is its shard.
  constexpr std::size_t max_bytes = 20'000;
  register_store entries(max_bytes);
  std::list<entry> model;
  const auto model_bytes = [&] {
    std::size_t sum = 0;
    for (const auto& [key, value] : model)
      sum += entries.charge_for(key, value);
    return sum;
  };
  std::minstd_rand random;
  for (int step = 0; step < 3000; ++step) {
    const std::string key = std::to_string(random() % 300);
    const auto shard = static_cast<std::uint32_t>(key.back() - '0');
    const auto known = std::ranges::find(model, key, &entry::first);
    if (const auto dice = random() % 200; dice == 0) {
      const auto count =
          model.remove_if([&](auto& each) { return each.first.back() == key.back(); });
      REQUIRE(keys_in(entries, shard).size() == count);
      entries.clear(shard);
    } else if (dice < 80) {
      const auto found = entries.find(shard, key);
      REQUIRE(found.has_value() == (known != model.end()));
      if (!found) continue;
      REQUIRE(found->value == known->second);
    } else if (dice < 100) {
      if (known != model.end()) model.erase(known);
      entries.erase(shard, key);
    } else {
      if (known != model.end()) model.erase(known);
      model.emplace_front(key, std::string(random() % 100, static_cast<char>(step)));
      lifering::cache_detail::retention kept{.is_loaded = dice % 4 != 0};
      if (dice % 7 == 0) kept.pinned_until = entries.now() + std::chrono::hours(dice % 2);
      const auto evictions = entries.used().evictions;
      const bool fits = model_bytes() <= max_bytes;
      entries.put(shard, key, model.front().second, entries.never, kept);
      const auto lost = model.remove_if([&](const entry& each) {
        return !entries.peek(static_cast<std::uint32_t>(each.first.back() - '0'), each.first);
      });
      REQUIRE(lost == entries.used().evictions - evictions);
      REQUIRE(((lost == 0) == fits && model.front().first == key && model_bytes() <= max_bytes));
    }
    REQUIRE(entries.used().bytes == model_bytes());
  }
  CHECK(entries.used().evictions > 0);
}

}  // namespace
}  // namespace lifering_test
