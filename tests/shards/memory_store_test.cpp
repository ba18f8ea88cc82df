#include "register_store.hpp"
#include "support/catch.hpp"

namespace lifering_test {
namespace {

TEST_CASE("a full memory store evicts the least recently used entry") {
  register_store entries(2500);
  const std::string value(1000, 'v');
  entries.put(0, "a", value);
  entries.put(1, "b", value);
  entries.put(2, "c", entries.find(0, "a")->value);
  CHECK(entries.find(0, "a"));
  CHECK(!entries.find(1, "b"));
  CHECK(entries.used().evictions == 1);

  CHECK(!entries.put(0, "a", std::string(3000, 'v')));
  CHECK(entries.keys(0).empty());
  CHECK(entries.used().bytes == 1161);
  entries.clear(2);
  CHECK(entries.used().bytes == 0);
}

TEST_CASE("an entry moves with its remaining lifetime") {
  using std::chrono::hours;
  register_store from;
  register_store to;
  const auto now = register_store::clock::now();
  from.put(0, "expired", "1", now);
  from.put(0, "expiring", "2", now + hours{10});
  from.put(0, "lasting", "3");
  for (const std::string& key : from.keys(0))
    to.restore(0, key, from.save(0, key));
  CHECK(to.used().entries == 2);
  CHECK(std::chrono::round<hours>(to.find(0, "expiring").value().expires - now) == hours{10});
  CHECK(to.find(0, "lasting").value().expires == register_store::never);
}

}  // namespace
}  // namespace lifering_test
