// The class cache, as the guide uses it, on the in-memory network. It needs no Asio.
#include "cache/caching_member.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/members/own_host.hpp"

namespace lifering {
namespace {

TEST_CASE("a cache node starts its member, which takes no keys yet") {
  testing::network network;
  cluster member(network.options("a"));
  const cache_node node(member);
  CHECK(member.members().size() == 1);
  CHECK_FALSE(member.owns("key"));
}

TEST_CASE("on a stopped member, a cache's gets work but its removals fail") {
  testing::network network;
  cluster member(network.options("a"));
  member.serve();
  member.stop();
  cache_node node(member);
  const auto load = [](const std::string& key) { return loaded(key, key == "key" ? 1h : 0h); };
  cache values(node, "values", load, {.near_time = 1min, .load_timeout = 1min});
  CHECK(values.get("key").or_throw() == "key");
  CHECK(values.get("key", 0ms));  // For the near time.
  CHECK(node.wait_balanced(1min).error() == errc::stopped);
  const auto failed = node.stats().failed;
  CHECK(values.remove("key").error() == errc::stopped);
  CHECK(node.stats().failed == failed + 1);
  CHECK(values.clear().error() == errc::stopped);
  CHECK(values.get("unkept"));
  CHECK(!values.get("unkept", 0ms));
}

template <class Options, class Value>
void check_range(const char* name, Value Options::*option, std::type_identity_t<Value> least,
                 std::type_identity_t<Value> most) {
  for (const Value value : {least - Value{1}, least, most, most + Value{1}}) {
    Options given;
    given.*option = value;
    const std::string text = given.validate().value_or(problem{}).text;
    CAPTURE(name, text);
    CHECK(text.starts_with(name) == (value < least || value > most));
  }
}

TEST_CASE(
    "validate() accepts each option at both ends of its range, and reports one that is out of "
    "range") {
  const std::chrono::years decade{10};
  check_range("memory", &cache_node_options::memory, 64 << 10, SIZE_MAX);
  check_range("replicas", &cache_node_options::replicas, 1, 8);
  check_range("request_timeout", &cache_node_options::request_timeout, 1ms, 1h);
  check_range("peer_timeout", &cache_node_options::peer_timeout, 10ms, 1h);
  check_range("lease", &cache_node_options::lease, 100ms, 1min);
  check_range("partition_timeout", &cache_node_options::partition_timeout, 2s, decade);
  check_range("move_bytes", &cache_node_options::move_bytes_per_second, 0, 1'000'000'000'000);
  check_range("max_requests", &cache_node_options::max_requests, 1, 10'000'000);
  check_range("expiry", &cache_options::expiry, 0ms, decade);
  check_range("refresh_ahead", &cache_options::refresh_ahead, 0ms, decade);
  check_range("stale_if_error", &cache_options::stale_if_error, 0ms, decade);
  check_range("near_time", &cache_options::near_time, 0ms, 1min);
  check_range("load_timeout", &cache_options::load_timeout, 10ms, 1h);
  check_range("loaders", &cache_options::loaders, 1, 1024);
}

TEST_CASE(
    "the cache and node constructors throw the matching error for an invalid option or a name or "
    "address in use") {
  std::atomic<int> loads = 0;
  const std::string bind = lifering_test::own_host() + ":65000";
  caching_member a({.name = "a", .cluster = "test", .bind = bind, .level = log_level::off}, loads);
  const std::string taken = a.member.self().services.at("lifering.port.cache");
  CHECK(endpoint::parse(taken).value().port > 1000);  // The system has chosen it.
  const auto node_error = [&](const cache_node_options& given) {
    return lifering_test::thrown_by([&] { return cache_node(a.member, given); });
  };
  CHECK(node_error({}) == errc::name_in_use);
  CHECK(node_error({.name = ""}) == errc::invalid_option);
  CHECK(node_error({.name = std::string(65, 'n')}) == errc::invalid_option);
  CHECK(node_error({.name = std::string(64, 'n'), .bind = taken}) == errc::address_in_use);
  CHECK(node_error({.bind = "host:1"}) == errc::invalid_address);
  for (const char* nowhere : {"host:1", "0.0.0.0:1", "10.0.0.1:0"})
    CHECK(node_error({.advertise = nowhere}) == errc::invalid_address);

  const auto cache_error = [&](const auto&... given) {
    return lifering_test::thrown_by([&] { return cache(*a.node, given...); });
  };
  const auto echo = [](const std::string& key) { return key; };
  CHECK(cache_error("values", echo) == errc::name_in_use);
  CHECK(cache_error("", echo) == errc::invalid_option);
  CHECK(cache_error(std::string(65, 'n'), echo) == errc::invalid_option);
  CHECK(!cache_error(std::string(64, 'n'), echo));
  CHECK(cache_error("other", echo, cache_options{.loaders = 0}) == errc::invalid_option);
  CHECK(cache_error("other", cache::loader{}) == errc::invalid_option);
}

TEST_CASE(
    "two members share loaded and written values, and a leaving member hands off its entries") {
  testing::network network;
  std::atomic<int> loads = 0;
  const auto options_of = [&](const char* name) {
    options settings = network.options(name);
    // With AddressSanitizer, moving the default number of shards takes 20 s of processor time.
    if (lifering_test::is_sanitized) settings.placement.segment_bits = 10;
    return settings;
  };
  caching_member a(options_of("a"), loads);
  caching_member b(options_of("b"), loads);
  REQUIRE(testing::eventually([&] { return a.node->stats().nodes + b.node->stats().nodes == 4; },
                              1min));
  REQUIRE(a.node->wait_balanced(1min));

  CHECK(a.values->get("key").or_throw() == "1");
  CHECK(b.values->get("key").or_throw() == "1");
  b.values->remove("key").or_throw();
  CHECK(a.values->get("key").or_throw() == "2");
  a.values->set("key", "given").or_throw();
  const auto many = b.values->get_many({"key", "absent", "broken"});
  CHECK(many.at(0).or_throw() == "given");
  CHECK(many.at(1).error() == errc::not_found);
  CHECK(many.at(2).message() == "the database is down");

  CHECK(b.values->get("later", 0ms).error() == errc::timed_out);
  REQUIRE(testing::eventually([&] { return loads == 3; }, 1min));  // The load has begun anyway.
  CHECK(b.values->get("later").or_throw() == "3");

  b.values->clear().or_throw();
  CHECK(a.values->get("later").or_throw() == "4");
  a.values->set("key", "given").or_throw();

  a.member.leave(1min).or_throw();
  CHECK(b.values->get("key").or_throw() == "given");
  CHECK(a.values->get("other").or_throw() == "5");
  CHECK(a.values->get("key").or_throw() == "given");
  CHECK(a.values->get_many({"key", "absent"}).at(0).or_throw() == "given");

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
  CHECK(testing::eventually([&] { return a.values->remove("key").error() == errc::unreachable; }));
  CHECK(a.values->get("key"));
}

TEST_CASE("an invalid key or value causes an error, and a get with a timeout of 0 counts no miss") {
  testing::network network;
  std::atomic<int> loads = 0;
  caching_member a(network.options("a"), loads);
  cache& values = *a.values;
  const std::string longest(65535 - 1 - std::string("values").size(), 'k');
  for (const std::string& key : {std::string(), longest + 'k'}) {
    const errc error = key.empty() ? errc::empty_key : errc::message_too_large;
    CHECK(values.get(key).error() == error);
    CHECK(values.set(key, "value").error() == error);
    CHECK(values.remove(key).error() == error);
    CHECK(!values.owner(key));
    const auto both = values.get_many({key, longest});
    CHECK(both.at(0).error() == error);
    CHECK(both.at(1).or_throw() == "1");
  }
  CHECK(values.get(longest + 'k').message() ==
        "key is too long: 65529 bytes, but the limit is 65528");
  const std::string largest((16 << 20) - (8 << 10), 'v');
  CHECK(values.set("large", largest));
  CHECK(values.set(longest, largest + 'v').error() == errc::message_too_large);
  CHECK(values.get(longest, 0ms).or_throw() == "1");
  CHECK(values.get("missing", 0ms).error() == errc::timed_out);
  CHECK(values.stats().misses == 1);
  values.set("brief", {"given", 0ms}).or_throw();
  CHECK(values.get("brief", cache::milliseconds::max()).or_throw() != "given");
  a.values.emplace(*a.node, "values", [](const std::string&) { return "by its successor"; });
  CHECK(a.values->get(longest).or_throw() == "1");
}

}  // namespace
}  // namespace lifering
