// The limits, errors and reports of the I/O drivers node_driver and cache_driver.
#include <asio/ip/tcp.hpp>
#include <asio/post.hpp>
#include <lifering/testing.hpp>
#include <list>

#include "cache/driver/cache_driver.hpp"
#include "cache/shards/loopback.hpp"
#include "cache/shards/register_store.hpp"
#include "internal/member_diagnostics.hpp"
#include "internal/segments.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/log_recorder.hpp"
#include "support/members/own_host.hpp"

namespace lifering::cache_detail::node_driver_test {
namespace {

using namespace std::chrono_literals;
using lifering_test::eventually;
using lifering_test::long_timeouts;
using lifering_test::long_wait;
using lifering_test::read_key;
using lifering_test::wait_for;
using lifering_test::write_key;

struct started_member : cluster {
  explicit started_member(const options& given) : cluster(given) { serve(); }
};

struct member_with_node {
  member_with_node(const options& given, const cache_node_options& settings, entry_source source)
      : member(given), node(member, entries, settings, source) {}

  std::optional<component_report> report() {
    const auto reports = member_diagnostics(member).component_reports();
    return reports.contains("cache") ? std::optional(reports.at("cache")) : std::nullopt;
  }

  started_member member;
  lifering_test::register_store entries;
  node_driver node;
};

struct nodes_in_memory {
  options options_of(const std::string& name) {
    options given = network.options(name);
    given.placement = lifering_test::few_segments;
    given.protocol.tolerated_outage = 1min;
    given.level = log_level::warning;
    given.log = log.sink();
    return given;
  }

  /// Adds a node, and waits until all are balanced.
  member_with_node& add(const std::string& name, const cache_node_options& given = long_timeouts(),
                        entry_source source = entry_source::clients) {
    all.emplace_back(options_of(name), given, source);
    REQUIRE(eventually([&] {
      return std::ranges::all_of(all, [&](member_with_node& each) {
        return each.node.wait_balanced(0ms) && each.node.stats().nodes == all.size();
      });
    }));
    return all.back();
  }

  lifering_test::log_recorder log;
  testing::network network;
  std::list<member_with_node> all;
};

std::string key_owned_by(member_with_node& owner) {
  std::string key;
  REQUIRE(eventually([&] { return owner.node.owner(key += 'k') == owner.member.name(); }));
  return key;
}

/// Keeps a node's thread from running until the result is destroyed.
std::promise<void> freeze(node_driver& node) {
  std::promise<void> thaw;
  wait_for<bool>([&](auto frozen) {
    asio::post(node.io(), [frozen, thawed = thaw.get_future()] {
      frozen(true);
      thawed.wait();
    });
  });
  return thaw;
}

/// Begins a call, and returns the future of its result.
template <class Result = result<std::string>>
std::future<Result> begin_call(auto call) {
  const auto ended = std::make_shared<std::promise<Result>>();
  call([ended](Result outcome) { ended->set_value(std::move(outcome)); });
  return ended->get_future();
}

auto begin_write(node_driver& node, const std::string& key) {
  return begin_call([&](reply done) {
    node.submit({.kind = operation::write, .key = key, .body = "v", .waits_for_deadline = true},
                std::move(done));
  });
}

auto begin_reads(node_driver& node, const read_list& reads) {
  return begin_call<read_results>([&](multi_reply done) { node.submit_many(reads, done); });
}

TEST_CASE("a node rejects requests beyond max_requests, and counts each key that fails") {
  nodes_in_memory nodes;
  cache_node_options two = long_timeouts();
  two.max_requests = 2;
  member_with_node& a = nodes.add("a", two);
  auto frozen = freeze(a.node);
  auto write = begin_write(a.node, "key");
  auto reads = begin_reads(a.node, {{"x", ""}, {"y", "throw"}, {"z", ""}});
  const auto rejected = begin_write(a.node, "key").get();
  CHECK(rejected.error() == errc::busy);
  CHECK(rejected.message() == "too many pending requests; retry later");
  CHECK(begin_reads(a.node, {{"x", ""}, {"y", ""}}).get().at(1).error() == errc::busy);
  CHECK(begin_reads(a.node, {}).get().empty());
  CHECK(a.node.stats().failed == 3);
  frozen.set_value();
  CHECK(write.get());
  CHECK(reads.get().at(1).error() == std::errc::io_error);
  CHECK(a.node.stats().failed == 4);
  CHECK(!write_key(a.node, "key", "throw"));
  CHECK(std::ranges::count_if(member_diagnostics(a.member).component_metrics(),
                              [](const metric& each) {
                                return each.name == "cache_request_failures" && each.value == 5;
                              }) == 1);

  // clear() has more shards to clear than that, so it clears two at a time.
  frozen = freeze(a.node);
  auto cleared = begin_call<result<>>([&](auto done) { a.node.clear({}, done); });
  frozen.set_value();
  CHECK(cleared.get());
  CHECK(a.node.stats().entries == 0);
}

TEST_CASE("clear() reports a node that doesn't respond, and still clears the other nodes") {
  nodes_in_memory nodes;
  cache_node_options impatient = long_timeouts();
  impatient.request_timeout = 50ms;
  impatient.max_requests = 4;
  member_with_node& a = nodes.add("a", impatient);
  member_with_node& b = nodes.add("b", impatient);
  for (std::string key = "k"; key.size() < 100; key += 'k') {
    if (a.node.owner(key) == "a")
      REQUIRE(eventually([&] { return !!write_key(a.node, key, "v"); }));
  }
  REQUIRE(a.node.stats().entries > 20);
  const auto frozen = freeze(b.node);
  CHECK(!begin_call<result<>>([&](auto done) { a.node.clear({}, done); }).get());
  CHECK(a.node.stats().entries == 0);
}

TEST_CASE("try_write() executes a write only on the key's owner, and only if it has no backup") {
  nodes_in_memory nodes;
  cache_node_options given = long_timeouts();
  given.replicas = GENERATE(1U, 2U);
  member_with_node& a = nodes.add("a", given);
  member_with_node& b = nodes.add("b", given);
  const std::string key = key_owned_by(a);
  write_key(a.node, key, "old").or_throw();
  CHECK(!b.node.try_write(key, "stray"));
  if (given.replicas == 1) {
    CHECK(eventually([&] { return a.node.try_write(key, "new").has_value(); }));
  } else {
    CHECK(!a.node.try_write(key, "new"));
  }
  CHECK(read_key(b.node, key, "").or_throw() == (given.replicas == 1 ? "new" : "old"));
}

TEST_CASE("try_read() succeeds only on the key's owner, and only within the size limits") {
  nodes_in_memory nodes;
  member_with_node& a = nodes.add("a");
  const std::string key(max_key_size, 'k'), request(max_value_size, 'r');
  write_key(a.node, key, "value").or_throw();
  CHECK(eventually([&] { return a.node.try_read(key, request) == "value"; }));
  CHECK(!(a.node.try_read(key + 'k', "") || a.node.try_read(key, request + 'r') ||
          a.node.try_read("", "") || a.node.try_read(key, "throw") || a.node.owner("")));

  const node_id id_of_a = a.node.own_id();
  member_with_node& b = nodes.add("b");
  const node_id id_of_b = b.node.own_id();
  const std::string key_of_b = key_owned_by(b);
  CHECK(eventually([&] { return a.node.owner_of(key_of_b) == id_of_b; }));
  CHECK(!a.node.try_read(key_of_b, ""));
  CHECK(b.node.leave(long_wait));
  CHECK(eventually([&] { return a.node.was_removed(id_of_b); }));
  CHECK(!(a.node.was_removed(id_of_a) || b.node.was_removed(id_of_a) || b.node.own_id() != 0 ||
          b.node.owner_of(key) != 0 || b.node.owner(key) || b.node.try_read(key, "")));
  CHECK(!b.report());
  CHECK(b.member.self().services.empty());
}

TEST_CASE("a node reports a warning until there are enough members for its replicas") {
  nodes_in_memory nodes;
  cache_node_options settings = long_timeouts();
  settings.replicas = 2;
  member_with_node& a = nodes.add("a", settings);
  CHECK(eventually([&] { return a.report() && a.report()->warning; }));
  nodes.add("b", settings);
  CHECK(eventually([&] { return !a.report()->warning; }));
}

TEST_CASE(
    "while a peer is frozen, writes and waits for rebalancing fail at their timeouts or when the "
    "node stops") {
  nodes_in_memory nodes;
  member_with_node &a = nodes.add("a"), &b = nodes.add("b");
  const std::string key = key_owned_by(b);
  CHECK(eventually([&] { return b.report() && b.report()->settled_in == member_phase::serving; }));
  CHECK(b.report()->summary == "0 shards moving");
  write_key(a.node, key, "value").or_throw();
  const auto frozen = freeze(b.node);
  CHECK(write_key(a.node, key, "late", 10ms).message() ==
        "timed out waiting for a response; the request may still be executed");

  a.member.drain();
  const result<> waited = a.node.wait_balanced(10ms);
  CHECK(waited.error() == errc::timed_out);
  CHECK(waited.message().starts_with("timed out waiting for the cache to rebalance"));
  CHECK(eventually([&] { return a.report() && !a.report()->settled_in; }));

  auto balanced = begin_call([&](reply done) { a.node.when_balanced(long_wait, done); });
  auto write = begin_write(a.node, key);
  CHECK(a.node.leave(10ms).error() == errc::timed_out);
  CHECK(balanced.get().error() == errc::stopped);
  CHECK(!write.get());
}

TEST_CASE(
    "after its member has left, a node forwards writes in an embedded cache, but not in the "
    "standalone server") {
  const entry_source source = GENERATE(entry_source::clients, entry_source::loader);
  nodes_in_memory nodes;
  member_with_node& a = nodes.add("a", long_timeouts(), source);
  member_with_node& b = nodes.add("b", long_timeouts(), source);
  a.member.leave(long_wait).or_throw();
  CHECK(a.node.own_id() == 0);
  CHECK(begin_reads(a.node, {{"key", ""}}).get().at(0).error() == errc::stopped);
  const auto load_lock = [&](reply done) {
    a.node.submit({.kind = operation::fill, .key = "key"}, std::move(done));
  };
  CHECK(begin_call(load_lock).get().error() == errc::stopped);
  CHECK(bool(write_key(a.node, "key", "value")) == (source == entry_source::loader));
  if (source == entry_source::clients) return;

  const auto frozen = freeze(b.node);
  const auto began = clock_now();
  CHECK(write_key(a.node, "key", "late", 200ms).error() == errc::timed_out);
  CHECK(clock_now() - began >= 200ms);
  auto write = begin_write(a.node, "key");
  a.node.stop();
  CHECK(write.get().error() == errc::timed_out);
  CHECK(write_key(a.node, "key", "").error() == errc::stopped);
}

TEST_CASE("a node owns the shards that its member claims") {
  nodes_in_memory nodes;
  member_with_node& a = nodes.add("a");
  nodes.add("b");
  const auto owned_after_claim = [&](std::vector<std::uint32_t> segments) {
    claim_segments(a.member, std::move(segments), /*claims_only=*/true).or_throw();
    a.node.wait_balanced(long_wait).or_throw();
    return a.node.stats().shards_owned;
  };
  CHECK(eventually([&] { return owned_after_claim({0, 1, 31}) == 3; }));
}

TEST_CASE("an address that the allow list rejects appears in the node's status and in the log") {
  lifering_test::log_recorder log;
  const std::string host = lifering_test::own_host();
  options given{.name = "a", .cluster = "test", .bind = host + ":64535", .allow = {host}};
  given.level = log_level::warning;
  given.log = log.sink();
  member_with_node a(given, long_timeouts(), entry_source::clients);
  REQUIRE(a.member.self().services.at("lifering.port.cache") == host + ":65535");
  REQUIRE(a.node.wait_balanced(long_wait));

  const auto began = clock_now();
  const std::string warning =
      "connections from 127.0.0.2 are rejected by the allow list (--allow). If this is the address "
      "of a sidecar proxy, exclude lifering's ports from the service mesh";
  int attempts = 0;
  CHECK(eventually([&] {
    asio::io_context io;
    asio::ip::tcp::socket(io, {asio::ip::make_address("127.0.0.2"), 0})
        .connect({asio::ip::make_address(host), 65535});
    return ++attempts > 5 && a.report() && a.report()->summary == "0 shards moving, " + warning &&
           log.contains("cache: " + warning);
  }));
  const auto is_warning = [&](const std::string& line) { return line.ends_with(warning); };
  const auto logged = std::ranges::count_if(log.lines(), is_warning);
  CHECK(logged <= 1 + (clock_now() - began) / 10s);
}

TEST_CASE("a node publishes the address from its advertise option") {
  nodes_in_memory nodes;
  cache_node_options given = long_timeouts();
  given.advertise = "[2001:db8:0::1]:80";
  CHECK(nodes.add("a", given).member.self().services.at("lifering.port.cache") ==
        "[2001:db8::1]:80");
}

TEST_CASE("a node that listens at gossip's IP address advertises the same IP address as gossip") {
  const std::string bind = GENERATE("", "127.0.0.1:0", "0.0.0.0:0", "127.0.0.2:0");
  member_with_node a({.name = "a",
                      .cluster = "test",
                      .bind = "127.0.0.1:0",
                      .advertise = "127.0.0.9",
                      .allow = {"127.0.0.0/8"},
                      .level = log_level::off},
                     {.bind = bind}, entry_source::loader);
  CHECK_THAT(a.member.self().services.at("lifering.port.cache"),
             Catch::Matchers::StartsWith(bind == "127.0.0.2:0" ? "127.0.0.2:" : "127.0.0.9:"));
}

TEST_CASE("a shared or unreachable address is reported and logged, and forms no separate cache") {
  nodes_in_memory nodes;
  const bool is_shared = GENERATE(true, false);
  const std::string expected = is_shared ? "\"b\" also advertises the address 192.0.2.1:80"
                                         : "cannot connect to \"b\" at 192.0.2.2:80";
  member_with_node a(nodes.options_of("a"), {.advertise = "192.0.2.1:80", .lease = 100ms},
                     entry_source::loader);
  member_with_node b(nodes.options_of("b"),
                     {.advertise = is_shared ? "192.0.2.1:80" : "192.0.2.2:80"},
                     entry_source::loader);
  REQUIRE(eventually([&] {
    const component_report report = a.report().value_or(component_report{});
    return report.degraded && report.available && report.summary.ends_with(expected) &&
           nodes.log.contains(expected);
  }));
  CHECK(!a.node.wait_balanced(300ms));
  b.node.stop();
  b.member.leave(long_wait).or_throw();
  CHECK(eventually([&] { return a.report() && !a.report()->degraded; }));
}

TEST_CASE("repeated hits on owned and near cache entries take no lock, until the node stops") {
  nodes_in_memory nodes;
  const auto echo = [](const std::string& key) { return key; };
  const cache_options lasting{.near_time = 1min, .load_timeout = long_wait};
  started_member a(nodes.options_of("a")), b(nodes.options_of("b"));
  cache_node node_a(a, long_timeouts()), node_b(b, long_timeouts());
  cache of_a(node_a, "values", echo, lasting), of_b(node_b, "values", echo, lasting);
  REQUIRE(eventually([&] {
    return node_a.wait_balanced(0ms) && node_b.wait_balanced(0ms) && node_a.stats().nodes == 2 &&
           node_b.stats().nodes == 2;
  }));
  std::string key;
  REQUIRE(eventually([&] { return of_a.owner(key += 'k') == "a"; }));
  const auto hits_without_lock = [&](cache& values) {
    return cache_driver::of(values).try_hit(key).value == key;
  };
  for (cache* values : {&of_a, &of_b})
    CHECK(eventually([&] { return values->get(key) && hits_without_lock(*values); }));
  a.stop();
  REQUIRE(eventually([&] { return node_a.stats().nodes == 0; }));
  CHECK(!hits_without_lock(of_a));
}

TEST_CASE("a destroyed cache releases its loader, even if a load is still pending") {
  nodes_in_memory nodes;
  started_member member(nodes.options_of("a"));
  cache_node node(member, long_timeouts());
  std::promise<pending_load> begun;
  const auto database = std::make_shared<int>();
  std::optional<cache> values;
  values.emplace(node, "values", async_loader{[&begun, database](const pending_load& load) {
                   begun.set_value(load);
                 }},
                 cache_options{.load_timeout = 1h});
  values->get("key", [](const auto&) {});
  const pending_load outstanding = begun.get_future().get();
  values.reset();
  CHECK(database.use_count() == 1);
  CHECK(to_string(cache_options{.expiry = 5ms, .loaders = 7}) == "expiry 5 ms, 7 loaders");
}

}  // namespace
}  // namespace lifering::cache_detail::node_driver_test
