// What a service needs to route requests and to keep state, with the real driver.
#include <lifering/cluster/routing.hpp>

#include "facade_support.hpp"
#include "support/assertions/catch.hpp"

namespace stateful_service_test {
namespace {

using namespace lifering_test;

lifering::options with_service(std::string name) {
  auto options = member_options(std::move(name));
  options.services = {{"api", "[::]:81"}};
  return options;
}

std::string key_of(const lifering::cluster& in, std::string_view owner) {
  for (int key = 0;; ++key)
    if (in.ring().owns(owner, std::to_string(key))) return std::to_string(key);
}

/// Applications can't tell this, because they must treat tokens as opaque.
bool is_settled(std::optional<std::uint64_t> token) {
  return token.value_or(0) % 2 == 1;
}

/// Records the token that a ring listener sees for each of some keys.
class token_recorder {
 public:
  token_recorder(lifering::cluster& member, const std::string& service)
      : listener_(
            lifering::routing(member, service).on_change([=, this, &member](const auto& change) {
              const std::lock_guard lock(mutex_);
              if (change.before.version() == change.version && change.moved == 0) ++token_events_;
              for (int key = 0; key < 100; ++key)
                tokens_[std::to_string(key)] = member.owned_since(service, std::to_string(key));
            })) {}
  ~token_recorder() { listener_.remove(); }

  std::optional<std::uint64_t> token(const std::string& key) {
    const std::lock_guard lock(mutex_);
    return tokens_[key];
  }
  /// Waits until the listener has seen a settled token that differs from `earlier`.
  std::optional<std::uint64_t> await_settled(const std::string& key,
                                             std::optional<std::uint64_t> earlier = {}) {
    std::optional<std::uint64_t> seen;
    REQUIRE(eventually([&] { return (seen = token(key)) != earlier && is_settled(seen); }));
    return seen;
  }
  int token_events() const { return token_events_; }

 private:
  std::mutex mutex_;
  std::map<std::string, std::optional<std::uint64_t>> tokens_;
  std::atomic<int> token_events_ = 0;
  const lifering::listener listener_;
};

TEST_CASE("owned_since() changes only for a key that has moved, even while a listener blocks") {
  const std::string service = GENERATE("", "api");
  lifering::cluster a(with_service("a")), b(with_service("b"));
  std::promise<void> end_of_test;
  a.on_event([ended = end_of_test.get_future().share()](const lifering::event&) { ended.wait(); });
  CHECK_FALSE(a.owned_since("key"));
  monitor(start_serving(b)).join(seeds_of(start_serving(a))).or_throw();
  REQUIRE(eventually([&] { return a.ring().size() == 2 && a.ring(service).size() == 2; }));
  const std::string staying = key_of(a, "a"), moving = key_of(a, "b");
  REQUIRE(eventually([&] { return is_settled(a.owned_since(service, staying)); }));
  const auto stable = a.owned_since(service, staying);

  std::optional<std::uint64_t> earlier;
  for (int round = 0; round < 2; ++round) {
    service.empty() ? b.drain() : b.update({.services = {{service, ""}}});
    REQUIRE(eventually([&] { return a.ring(service).size() == 1; }));
    const auto token = a.owned_since(service, moving);
    CHECK((token && token != std::exchange(earlier, token)));
    CHECK(a.owned_since(moving).has_value() == service.empty());
    service.empty() ? b.serve() : b.update({.services = {{service, "host:1"}}});
    REQUIRE(eventually([&] { return !a.owned_since(service, moving); }));
  }
  CHECK(a.owned_since(service, staying) == stable);
}

TEST_CASE("owned_since() has changed when a paused member hears that it was declared failed") {
  lifering::cluster a(member_options("a"));
  freezable_member b(with_service("b"), start_serving(a));
  REQUIRE(monitor(a).wait_for(2, patience));
  b.member.await_agreement(patience).or_throw();
  const std::string key = key_of(a, "b");
  const auto token = b.member.owned_since(key), service_token = b.member.owned_since("api", key);
  REQUIRE((token && service_token));
  b.freeze();
  REQUIRE(eventually([&] { return a.owns(key); }));
  b.thaw();
  REQUIRE(b.events.has(lifering::event_kind::declared_failed, "b"));
  CHECK(b.member.owned_since(key) != token);
  CHECK(b.member.owned_since("api", key) != service_token);
}

TEST_CASE("a ring listener runs when a move has settled, and after a pause that changes no ring") {
  const std::string service = GENERATE("", "api");
  lifering::cluster a(with_service("a"));
  freezable_member b(with_service("b"), start_serving(a));
  REQUIRE(eventually([&] { return a.ring().size() == 2; }));
  const std::string key = key_of(a, "b");
  b.member.drain();
  token_recorder seen(b.member, service);
  b.member.serve();
  const auto token = seen.await_settled(key);
  REQUIRE(eventually([&] { return seen.token_events() > 0 && !a.owns(key); }));

  b.freeze();
  REQUIRE(eventually([&] { return a.owns(key); }));
  b.thaw();
  seen.await_settled(key, token);
}

TEST_CASE("a process that loses its name has empty rings until it gets the name back") {
  lifering::cluster a(with_service("a"));
  freezable_member old(with_service("b"), start_serving(a));
  REQUIRE(eventually([&] { return a.ring().size() == 2 && old.member.ring().size() == 2; }));
  const bool is_kept = GENERATE(true, false);
  if (is_kept) old.member.ring("api");
  old.freeze();
  REQUIRE(eventually([&] { return a.ring().size() == 1; }));
  lifering::cluster replacement(with_service("b"));
  monitor(start_serving(replacement)).join(seeds_of(a), patience).or_throw();
  old.thaw();
  REQUIRE(eventually([&] { return !old.member.owner("key") && !old.member.owner("api", "key"); }));
  CHECK(old.member.ring("api").empty());
  replacement.leave().or_throw();
  replacement.stop();
  CHECK(eventually(
      [&] { return old.member.ring().size() == 2 && old.member.ring("api").size() == 2; }));
}

TEST_CASE("a wildcard in a service address stands for the member's IP address") {
  auto options = with_service("b");
  options.bind = own_host() + ":0";
  options.service = "0.0.0.0:80";
  options.services.insert({{"host", "localhost:82"}, {"ip", "10.0.0.0:83"}, {"text", "::"}});
  auto expected = options.services;
  expected["api"] = own_host() + ":81";
  const pair_of_members both(options);
  for (const lifering::member& seen : {both.second.self(), *find_member(both.first, "b"),
                                       *both.first.owner(key_of(both.first, "b"))}) {
    CHECK(seen.service == own_host() + ":80");
    CHECK(seen.services == expected);
  }
}

}  // namespace
}  // namespace stateful_service_test
