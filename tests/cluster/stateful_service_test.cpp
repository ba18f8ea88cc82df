// What a service needs to route requests and to keep state, with the real driver.
#include "facade_support.hpp"
#include "support/catch.hpp"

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

TEST_CASE("owned_since() changes only for a key that has moved, even while a listener blocks") {
  const std::string service = GENERATE("", "api");
  lifering::cluster a(with_service("a")), b(with_service("b"));
  std::promise<void> end_of_test;
  a.on_event([ended = end_of_test.get_future().share()](const lifering::event&) { ended.wait(); });
  CHECK_FALSE(a.owned_since("key"));
  b.start().join(seeds_of(a.start())).or_throw();
  REQUIRE(eventually([&] { return a.ring().size() == 2 && a.ring(service).size() == 2; }));
  const std::string staying = key_of(a, "a"), moving = key_of(a, "b");
  const auto stable = a.owned_since(service, staying);
  REQUIRE(stable);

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
  freezable_member b(with_service("b"), a.start());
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
