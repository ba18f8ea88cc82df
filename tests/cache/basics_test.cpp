// The class cache, as the guide uses it, on the in-memory network. It needs no Asio.
#include "cache/caching_member.hpp"
#include "support/catch.hpp"

namespace lifering {
namespace {

TEST_CASE("a cache can be made for a member that has stopped, but not before its start") {
  testing::network network;
  cluster member(network.options("a"));
  CHECK_THROWS_AS(cache_node(member), std::system_error);
  member.start();
  member.stop();  // As it does when another process has its name.
  cache_node node(member);
  cache values(node, "values", [](const std::string& key) { return key; });
  CHECK(values.get("key").or_throw() == "key");
}

TEST_CASE("each option that is out of its range is named") {
  const std::pair<const char*, std::optional<problem>> rows[] = {
      {"memory", cache_node_options{.memory = 65535}.validate()},
      {"name", cache_node_options{.name = ""}.validate()},
      {"bind", cache_node_options{.bind = "host:1"}.validate()},
      {"advertise", cache_node_options{.advertise = "0.0.0.0:1"}.validate()},
      {"advertise", cache_node_options{.advertise = "10.0.0.1:0"}.validate()},
      {"replicas", cache_node_options{.replicas = 9}.validate()},
      {"shard_bits", cache_node_options{.shard_bits = 17}.validate()},
      {"request_timeout", cache_node_options{.request_timeout = 0ms}.validate()},
      {"peer_timeout", cache_node_options{.peer_timeout = 9ms}.validate()},
      {"lease", cache_node_options{.lease = 99ms}.validate()},
      {"partition_timeout", cache_node_options{.lease = 2s, .partition_timeout = 3s}.validate()},
      {"requests_max", cache_node_options{.requests_max = 0}.validate()},
      {"expiry", cache_options{.expiry = -1ms}.validate()},
      {"near_time", cache_options{.near_time = 61s}.validate()},
      {"load_timeout", cache_options{.load_timeout = 9ms}.validate()},
      {"loaders", cache_options{.loaders = 0}.validate()}};
  for (const auto& [name, found] : rows)
    CHECK_THAT(found.value_or(problem{}).text, Catch::Matchers::ContainsSubstring(name));
}

TEST_CASE("two members share their loads, their changes and, when one leaves, its entries") {
  testing::network network;
  std::atomic<int> loads = 0;
  caching_member a(network.options("a"), loads);
  caching_member b(network.options("b"), loads);
  REQUIRE(testing::eventually([&] { return a.node->stats().nodes + b.node->stats().nodes == 4; },
                              1min));
  REQUIRE(a.node->wait_balanced(1min));

  CHECK(a.values->get("key").or_throw() == "1");
  CHECK(b.values->get("key").or_throw() == "1");
  b.values->remove("key").or_throw();
  CHECK(a.values->get("key").or_throw() == "2");
  a.values->set("key", "given").or_throw();
  const auto many = b.values->get_many({"key", "absent", "broken"});
  CHECK(many.at(0).value == "given");
  CHECK(many.at(1).error == errc::not_found);
  CHECK(many.at(2).message == "the database is down");

  CHECK(b.values->get("later", 0ms).error == errc::timed_out);
  REQUIRE(testing::eventually([&] { return loads == 3; }, 1min));  // The load has begun anyway.
  CHECK(b.values->get("later").or_throw() == "3");

  b.values->clear().or_throw();
  CHECK(a.values->get("later").or_throw() == "4");
  a.values->set("key", "given").or_throw();

  a.member.leave(1min).or_throw();
  CHECK(b.values->get("key").or_throw() == "given");
  CHECK(a.values->get("other").or_throw() == "5");

  // It still finishes requests, which may change rows.
  a.values->remove("key").or_throw();
  CHECK(b.values->get("key").or_throw() == "6");
  a.values->set("key", "after the leave").or_throw();
  CHECK(b.values->get("key").or_throw() == "after the leave");
  a.values->clear().or_throw();
  CHECK(b.node->stats().entries == 0);
  b.values.reset();
  b.node.reset();
  // It learns that its peer has gone, and doesn't wait for `request_timeout`.
  CHECK(testing::eventually([&] { return a.values->remove("key").error == errc::unreachable; }));
}

TEST_CASE("a bad key or value is returned as an error, and a look into memory counts no miss") {
  testing::network network;
  std::atomic<int> loads = 0;
  caching_member a(network.options("a"), loads);
  cache& values = *a.values;
  const std::string longest(65535 - 1 - std::string("values").size(), 'k');
  for (const std::string& key : {std::string(), longest + 'k'}) {
    const errc error = key.empty() ? errc::empty_key : errc::message_too_large;
    CHECK(values.get(key).error == error);
    CHECK(values.set(key, "value").error == error);
    CHECK(values.remove(key).error == error);
    CHECK(!values.owner(key));
    const auto both = values.get_many({key, longest});
    CHECK(both.at(0).error == error);
    CHECK(both.at(1).or_throw() == "1");
  }
  CHECK(values.get(longest + 'k').message == "the key has 65529 bytes; give at most 65528");
  CHECK(values.set(longest, std::string(16 << 20, 'v')).error == errc::message_too_large);
  CHECK(values.get(longest, 0ms).or_throw() == "1");
  CHECK(values.get("missing", 0ms).error == errc::timed_out);
  CHECK(values.stats().misses == 1);
}

}  // namespace
}  // namespace lifering
