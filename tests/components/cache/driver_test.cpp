// The cache's I/O drivers give their state machines each input and option, carry out each of their
// effects, and release each call's resources. The simulator has its own driver, so it can't show
// that.
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <unistd.h>

#include <lifering/cluster/keyring.hpp>
#include <list>
#include <map>
#include <thread>

#include "cache/caching_member.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"

namespace lifering::cache_driver_test {
namespace {

using testing::eventually;

struct group {
  options options_of(const std::string& name) {
    options given = network.options(name);
    given.placement.segment_bits = 4;
    given.protocol.tolerated_outage = 1min;
    given.level = log_level::warning;
    given.log = log.sink();
    return given;
  }

  /// Takes the arguments of a caching_member, and waits until all nodes are balanced.
  caching_member& add(const options& given, const auto&... more) {
    members.emplace_back(given, loads, more...);
    REQUIRE(members.front().node->wait_balanced(1min));
    REQUIRE(eventually(
        [this] {
          return std::ranges::all_of(members, [this](caching_member& each) {
            return each.node->stats().nodes == members.size() && each.node->wait_balanced(0ms);
          });
        },
        1min));
    return members.back();
  }

  lifering_test::log_recorder log;
  testing::network network;
  std::atomic<int> loads = 0;
  std::list<caching_member> members;
};

std::string key_of(caching_member& owner) {
  std::string key;
  REQUIRE(eventually([&] { return owner.values->owner(key += 'k') == owner.member.name(); }));
  return key;
}

/// Enough keys for every shard to have some.
void get_200_keys(caching_member& through) {
  for (int key = 0; key < 200; ++key)
    through.values->get(std::to_string(key)).or_throw();
}

TEST_CASE("a key is cached on its owner, whatever the cache's name, and needs no message there") {
  group all;
  caching_member& a = all.add(all.options_of("a"));
  caching_member& b = all.add(all.options_of("b"));
  REQUIRE(eventually([&] {
    return a.member.ring().size() == 2 && b.node->stats().shards_owned > 0 &&
           a.node->wait_balanced(0ms);
  }));
  cache others(*a.node, "others", [](const std::string&) { return "other"; });
  for (std::string key = "k"; key.size() < 100; key += 'k') {
    const std::string owner = a.member.owner(key)->name;
    CHECK((a.values->owner(key) == owner && others.owner(key) == owner));
    if (owner == "a") CHECK(a.values->get(key).or_throw() != others.get(key).or_throw());
  }
  CHECK(a.node->stats().forwarded == 0);
}

TEST_CASE("a placement that the cache can't follow is rejected") {
  group all;
  options given = all.options_of("a");
  given.placement = placement_options::classic();
  CHECK_THROWS_WITH(all.add(given),
                    Catch::Matchers::ContainsSubstring(
                        "the cache requires the slots placement, but the cluster uses classic"));
}

TEST_CASE("a connection closes when its encryption key is removed, and reopens with the new key") {
  group all;
  const auto with_keyring = [&](const std::string& name) {
    options given = all.options_of(name);
    given.keyring = std::make_shared<keyring>();
    given.keyring->add(std::string(64, 'a'));
    return given;
  };
  const auto replace_key = [](keyring& keys) {
    keys.add(std::string(64, 'b'));
    keys.use(keys.ids()[1]);
    keys.remove(keys.ids()[1]);
  };
  const options of_a = with_keyring("a");
  caching_member& a = all.add(of_a);
  const options of_b = with_keyring("b");
  caching_member& b = all.add(of_b);
  replace_key(*of_a.keyring);
  CHECK(eventually([&] { return all.log.contains("closed the connection to peer"); }));
  replace_key(*of_b.keyring);
  CHECK(eventually([&] { return !!b.values->set(key_of(a), "value"); }, 1min));
}

TEST_CASE("a node's connections have TCP_NODELAY set") {
  group all;
  options given{.name = "a", .cluster = "test", .bind = "127.0.0.1:0", .level = log_level::off};
  given.placement.segment_bits = 4;
  caching_member& a = all.add(given);
  given.name = "b";
  given.seeds = {a.member.self().address.to_string()};
  all.add(given);
  const auto port =
      endpoint::parse(a.member.self().services.at("lifering.port.cache")).value().port;
  int ends = 0;
  for (int socket = 0; socket < 256; ++socket) {
    sockaddr_in here{}, there{};
    socklen_t size = sizeof here;
    if (::getpeername(socket, reinterpret_cast<sockaddr*>(&there), &size) != 0) continue;
    ::getsockname(socket, reinterpret_cast<sockaddr*>(&here), &size);
    if (ntohs(here.sin_port) != port && ntohs(there.sin_port) != port) continue;
    int has_no_delay = 0;
    size = sizeof has_no_delay;
    ::getsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &has_no_delay, &size);
    CHECK(has_no_delay != 0);
    ++ends;
  }
  CHECK(ends >= 2);  // The one that has dialed, and the one that has accepted.
}

TEST_CASE("at the limit for unauthenticated connections, a new one closes the oldest") {
  group all;
  caching_member& a =
      all.add({.name = "a", .cluster = "test", .bind = "127.0.0.1:0", .level = log_level::off});
  const auto port =
      endpoint::parse(a.member.self().services.at("lifering.port.cache")).value().port;
  const sockaddr_in to{AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
  const auto is_closed = [](int socket) {
    char ignored[256];
    return ::recv(socket, ignored, sizeof ignored, MSG_DONTWAIT) == 0;
  };
  std::vector<int> idle(129);
  for (int& each : idle) {
    each = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    REQUIRE(::connect(each, reinterpret_cast<const sockaddr*>(&to), sizeof to) == 0);
  }
  CHECK(eventually([&] { return is_closed(idle[0]); }, 15s));  // The handshake may take 20 s.
  CHECK(!is_closed(idle[1]));
  std::ranges::for_each(idle, ::close);
}

TEST_CASE("a loader's error reaches the caller with its code, however it is reported") {
  group all;
  caching_member& a = all.add(all.options_of("a"));
  const auto denied = std::make_error_code(std::errc::permission_denied);
  const auto start = [&](const pending_load& load) {
    if (load.key() == "thrown") throw std::system_error(denied);
    if (load.key() == "number") throw 7;
    if (load.key() == "plain") throw std::runtime_error("no such user");
    if (load.key() == "failed") load.fail("", denied);
    if (load.key() == "large") load.finish(std::string(17 << 20, 'v'));
    if (load.key() != "dropped") load.finish("only the first call counts");
  };
  cache values(*a.node, "failing", async_loader{start}, {.load_timeout = 1min});
  CHECK(values.get("thrown").error() == denied);
  CHECK(values.get("number").error() == std::errc::io_error);
  CHECK(values.get("failed").message() == denied.message());
  CHECK(values.get("large").error() == std::errc::value_too_large);
  CHECK(values.get("dropped").error() == errc::canceled);
  CHECK(values.get("plain").error() == std::errc::io_error);
  CHECK(values.get("plain").message() == "no such user");
  CHECK(values.stats().load_failures == 7);  // No error is cached.
}

TEST_CASE("a loader that throws errc::not_found has failed, so nothing is cached") {
  group all;
  caching_member& a = all.add(all.options_of("a"));
  const auto load = [&](const std::string& key) { return a.values->get(key).or_throw(); };
  cache derived(*a.node, "derived", load, {.load_timeout = 1min});
  CHECK(derived.get("absent").error() == std::errc::io_error);
  a.values->set("absent", "present").or_throw();
  CHECK(derived.get("absent").value_or("") == "present");
}

TEST_CASE("shard placement follows zones, weights and drains, and clear() reaches all nodes") {
  group all;
  cache_node_options twice = long_node_timeouts();
  twice.replicas = 2;
  const auto add = [&](const std::string& name, const std::string& zone) -> caching_member& {
    options given = all.options_of(name);
    given.zone = zone;
    return all.add(given, twice);
  };
  caching_member &a = add("a", "east"), &b = add("b", "east"), &c = add("c", "west");
  get_200_keys(a);
  CHECK(eventually([&] { return c.node->stats().entries == 200; }));
  a.member.update({.weight = 0});
  CHECK(eventually([&] { return a.node->stats().entries == 0; }));
  b.member.drain();
  CHECK(b.member.await_agreement(1min));
  CHECK(b.node->stats().shards_owned == 0);
  get_200_keys(b);
  CHECK(all.loads == 200);

  a.values->clear().or_throw();
  get_200_keys(c);
  CHECK(all.loads == 400);
}

TEST_CASE("a get stops counting towards max_requests after a timeout, an error or a cancellation") {
  group all;
  cache_node_options few = long_node_timeouts();
  few.max_requests = 4;
  cache& values = *all.add(all.options_of("a"), few).values;
  CHECK(values.clear());  // It has more shards to clear than `max_requests`.
  const auto ignore = [](const auto&) {};
  for (int round = 0; round < 10; ++round) {
    const std::string number = std::to_string(round);
    static_cast<void>(values.get("no wait " + number, 0ms));
    static_cast<void>(values.get("short wait " + number, 1ms));
    static_cast<void>(values.get("broken"));
    static_cast<void>(
        values.get_many({"1" + number, "2" + number, "3" + number, "4" + number, "5" + number}));
    values.get("canceled " + number, ignore).cancel();
  }
  int round = 0;
  CHECK(eventually([&] {
    const std::string number = std::to_string(++round);
    const auto four = values.get_many({"a" + number, "b" + number, "c" + number, "d" + number});
    return std::ranges::all_of(four, [](const auto& each) { return bool(each); });
  }));
  const auto misses = values.stats().misses;
  CHECK(values.get_many({"e", "e", "e", "e", "e"}).back().error() == errc::busy);
  CHECK(values.stats().misses == misses + 5);
}

TEST_CASE("set(), remove() and clear() wait until the near cache entries have expired") {
  group all;
  cache& values =
      *all.add(all.options_of("a"), long_node_timeouts(), cache_options{.near_time = 80ms}).values;
  const auto time_of = [](auto change) {
    const auto began = std::chrono::steady_clock::now();
    change().or_throw();
    return std::chrono::steady_clock::now() - began;
  };
  CHECK(time_of([&] { return values.set("key", "value"); }) >= 85ms);
  CHECK(time_of([&] { return values.remove("key"); }) >= 85ms);
  CHECK(time_of([&] { return values.clear(); }) >= 85ms);
}

TEST_CASE(
    "another member's value enters the near cache only if it fits in an eighth of the memory") {
  group all;
  cache_node_options small = long_node_timeouts();
  small.memory = 80'000;
  const cache_options lasting{.near_time = 1min, .load_timeout = 1min};
  caching_member& a = all.add(all.options_of("a"), small, lasting);
  caching_member& b = all.add(all.options_of("b"));
  const std::string key = key_of(b);
  const std::size_t size = GENERATE(9'000U, 11'000U);
  b.values->set(key, std::string(size, 'v')).or_throw();
  CHECK(a.values->get(key).or_throw().size() == size);
  CHECK(bool(a.values->get(key, 0ms)) == (size < 10'000));
}

TEST_CASE("a large near cache entry that has expired is reused only if its value is unchanged") {
  group all;
  caching_member& a = all.add(all.options_of("a"));
  caching_member& b = all.add(all.options_of("b"));
  const std::string key = key_of(b);
  for (const char letter : {'x', 'y'}) {
    const std::string large(100'000, letter);
    b.values->set(key, large).or_throw();
    for (int round = 0; round < 3; ++round) {
      CHECK((a.values->get(key).or_throw() == large));
      std::this_thread::sleep_for(2ms);  // Twice the near time.
    }
  }
  CHECK(all.loads == 0);
}

TEST_CASE("a hit shortly before the expiry reloads the value in the background, without a miss") {
  group all;
  const cache_options ahead{.expiry = 400ms, .refresh_ahead = 200ms, .load_timeout = 1min};
  cache& values = *all.add(all.options_of("a"), long_node_timeouts(), ahead).values;
  values.set("key", "expires like a loaded value").or_throw();
  // On a busy machine the value may expire all the same, and the next one is tried.
  CHECK(eventually([&] {
    const std::string before = values.get("key").or_throw();
    const auto misses = values.stats().misses;
    return eventually([&] { return values.get("key").or_throw() != before; }) &&
           values.stats().misses == misses;
  }));
}

TEST_CASE(
    "destroying a cache fails its pending calls, and destroying a cache or a node waits for its "
    "callbacks") {
  group all;
  std::atomic<int> returned = 0;
  const auto slow = [&](const auto&) {
    std::this_thread::sleep_for(100ms);
    ++returned;
  };
  caching_member& a =
      all.add(all.options_of("a"), long_node_timeouts(), cache_options{.near_time = 300ms});
  const std::vector<std::error_code> all_stopped(3, errc::stopped);
  std::vector<std::error_code> errors = all_stopped;
  cache& ending = *a.values;
  const auto began = std::chrono::steady_clock::now();
  ending.remove("key", [&](const result<>& ended) {
    if (std::chrono::steady_clock::now() < began + 300ms)  // Unless the machine stalls.
      errors = {ended.error(), ending.get("other").error(), ending.remove("other").error()};
    slow(ended);
  });
  a.values.reset();
  CHECK(returned == 1);
  CHECK(errors == all_stopped);
  CHECK(!std::ranges::count(member_diagnostics(a.member).component_metrics(), "cache_hits",
                            &metric::name));
  a.node->wait_balanced(1min, slow);
  a.node.reset();
  CHECK(returned == 2);
  CHECK(a.member.self().services.empty());
  CHECK(member_diagnostics(a.member).component_reports().empty());
}

TEST_CASE("the metrics match the counters of the node and of its cache") {
  group all;
  caching_member& a = all.add(all.options_of("a"));
  get_200_keys(a);
  all.add(all.options_of("b"));
  get_200_keys(a);
  CHECK(!a.values->get_many({"broken", "broken"}).at(1));
  CHECK(to_string(a.values->stats()) == "200 hits, 202 misses, 201 loads");
  CHECK(eventually([&] {
    std::map<std::string, std::uint64_t> shown;
    for (const metric& each : member_diagnostics(a.member).component_metrics())
      shown[each.name] = static_cast<std::uint64_t>(each.value);
    const cache_node_stats node = a.node->stats();
    const std::map<std::string, std::uint64_t> expected{
        {"cache_hits", 200},
        {"cache_misses", 202},
        {"cache_loads", 201},
        {"cache_load_failures", 1},
        {"cache_serving", 1},
        {"cache_shards_moving", 0},
        {"cache_shards_owned", node.shards_owned},
        {"cache_moved_entries", node.entries_sent},
        {"cache_forwarded_requests", node.forwarded},
        {"cache_entries", node.entries},
        {"cache_bytes", node.bytes},
        {"cache_shards_lost", 0}};
    return node.entries_sent > 0 && std::ranges::includes(shown, expected);
  }));
}

TEST_CASE("with a quorum, members leave in turn, and the last keeps the entries", "[long]") {
  group all;
  const auto with_quorum = [&](const std::string& name) {
    options given = all.options_of(name);
    given.quorum = 2;
    return given;
  };
  all.members.emplace_back(with_quorum("a"), all.loads);
  all.add(with_quorum("b"));
  all.add(with_quorum("c"));
  caching_member& last = all.members.front();
  const auto load_count = [&] {
    for (int key = 0; key < 50; ++key)
      last.values->get(std::to_string(key)).or_throw();
    return all.loads.load();
  };
  const int loaded = load_count();
  for (; all.members.size() > 1; all.members.pop_back())
    CHECK(all.members.back().member.leave(1min));
  REQUIRE(eventually([&] { return !last.member.readiness(); }));
  all.add(with_quorum("b"));
  all.add(with_quorum("c"));
  CHECK(load_count() == loaded);
  for (caching_member& each : all.members)
    CHECK(each.member.leave(1min));
}

}  // namespace
}  // namespace lifering::cache_driver_test
