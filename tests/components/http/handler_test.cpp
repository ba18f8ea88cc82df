// A router with http_options::handler, and http_dispatch().
#include <httplib.h>

#include <algorithm>
#include <atomic>
#include <future>
#include <lifering/cluster/monitor.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/http.hpp>
#include <list>
#include <thread>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/members/members.hpp"
#include "support/members/own_host.hpp"

namespace handler_test {
namespace {

using namespace lifering;
using namespace lifering_test;
using namespace std::chrono_literals;

options numbered(int number) {
  const auto at_port = [](int port) { return own_host() + ':' + std::to_string(port); };
  options settings{.name = 'm' + std::to_string(number),
                   .cluster = "handlers",
                   .bind = at_port(17100 + number),
                   .seeds = {at_port(17101)},
                   .service = at_port(18100 + number)};
  settings.health = {.bad_for = 100ms, .good_for = 100ms};
  settings.level = log_level::off;
  settings.placement.segment_bits = 8;
  return settings;
}

std::string key_of(const http_request& request) {
  return request.header("Key");
}

/// The status is 0 if there is no response.
httplib::Response post(int number, const std::string& key, const std::string& body = {}) {
  httplib::Client client(own_host(), 18100 + number);
  client.set_read_timeout(60);
  const auto response = client.Post("/path?query", {{"Key", key}}, body, "text/plain");
  httplib::Response none;
  none.status = 0;
  return response ? *response : none;
}

struct service {
  explicit service(http_options routing, const options& settings = numbered(1))
      : member(settings), router(member, (routing.key = key_of, routing)) {
    member.start().or_throw();
  }

  cluster member;
  http_router router;
};

TEST_CASE("a router has either a server or a handler") {
  cluster member(numbered(1));
  const http_options both{
      .server = "127.0.0.1:8081", .workers = 1, .handler = [](const http_call&) {}};
  CHECK_THROWS_AS(http_router(member, both), std::system_error);
}

TEST_CASE("a handler gets the whole request, and responds then or later, but only once") {
  std::list<std::jthread> threads;
  const service served({.handler = [&](const http_call& call) {
    const auto respond = [call] {
      call.respond({201,
                    {{"Echo", call.key()}, {"Content-Length", "1"}},
                    std::string(call.request().path()) + call.request().body});
      call.respond({.status = 500});
    };
    call.key() == "now" ? respond() : void(threads.emplace_back(respond));
  }});
  const std::string body(http_options{}.max_buffered_body, 'b');
  for (const std::string key : {"now", "later"}) {
    const httplib::Response response = post(1, key, body);
    CHECK(response.status == 201);
    CHECK(response.get_header_value("Echo") == key);
    CHECK(response.body == "/path" + body);
  }
  CHECK(post(1, "now", body + 'b').status == 413);
}

TEST_CASE("a handler's mistake becomes status 500 or 504, and its text can't leave a header") {
  std::vector<http_call> kept;
  const service served({.handler =
                            [&](const http_call& call) {
                              const std::string& key = call.key();
                              if (key == "throws") throw std::runtime_error("secret");
                              if (key == "keeps") kept.push_back(call);
                              if (key == "value")
                                call.respond({.headers = {{"Name", "a\r\nSet-Cookie: secret"}}});
                              if (key == "name")
                                call.respond({.headers = {{"Set-Cookie: secret\r\nName", "a"}}});
                              if (key == "status") call.respond({.status = 101});
                              if (key == "works") call.respond({});
                            },
                        .response_timeout = 1s});
  for (const std::string key : {"throws", "drops", "value", "name", "status", "keeps"}) {
    CAPTURE(key);
    const httplib::Response response = post(1, key);
    CHECK(response.status == (key == "keeps" ? 504 : 500));
    CHECK((!response.has_header("Set-Cookie") && !response.body.contains("secret")));
  }
  CHECK(post(1, "works").status == 200);
}

TEST_CASE(
    "a handler that blocks, or responds to nothing, makes the member unhealthy until it recovers") {
  const bool blocks = GENERATE(true, false);
  std::atomic<bool> hangs = true;
  std::vector<http_call> kept;
  service served({.handler =
                      [&](const http_call& call) {
                        if (blocks) hangs.wait(true);
                        hangs ? kept.push_back(call) : call.respond({});
                      },
                  .response_timeout = 2s,
                  .hang_timeout = 500ms});
  const auto is_unhealthy = [&] {
    const std::vector<metric> all = monitor(served.member).stats();
    return std::ranges::find(all, "unhealthy", &metric::name)->value == 1;
  };
  const auto waiting = std::async(std::launch::async, [] { return post(1, "key"); });
  CHECK(eventually(is_unhealthy));
  hangs = false;
  hangs.notify_all();
  CHECK(eventually([&] { return !is_unhealthy(); }));
}

TEST_CASE("a member below its quorum calls no handler") {
  std::atomic<int> calls = 0;
  options settings = numbered(1);
  cluster peer(numbered(2));
  settings.quorum = 2;
  const auto joining = std::async(std::launch::async, [&] { return peer.start(); });
  service served({.handler = [&](const http_call& call) { ++calls, call.respond({}); },
                  .response_timeout = 200ms},
                 settings);
  joining.wait();
  // Until it has served, it would wait for a cluster, and not for its quorum.
  REQUIRE(eventually([&] { return served.member.self().phase == member_phase::serving; }));
  peer.leave().or_throw();
  REQUIRE(eventually([&] { return served.member.self().below_quorum; }));
  CHECK(post(1, "key").status == 503);
  CHECK(calls == 0);
}

struct counting_member {
  counting_member(int number, std::size_t capacity)
      : member(numbered(number)),
        counts(member, {.name = "counts", .capacity = capacity},
               {.save = [](int count) { return std::to_string(count); },
                .restore = [](std::string_view text) { return std::stoi(std::string(text)); }}) {}

  cluster member;
  handoff_map<int> counts;
};

/// Counts the requests of each key.
struct counter : counting_member {
  explicit counter(int number, std::size_t capacity = 1000)
      : counting_member(number, capacity),
        router(member, {.key = key_of,
                        .handler = http_dispatch(
                            counts,
                            [](const http_request& request, auto& held) {
                              if (request.body == "peek")
                                return http_response{.body = std::to_string(*held.peek())};
                              const int count = ++held.get_or_emplace();
                              if (request.body == "throw") throw std::runtime_error("no");
                              return http_response{.body = std::to_string(count)};
                            }),
                        .shutdown_delay = 0s}) {
    member.start().or_throw();
  }

  http_router router;
};

/// The same with a server, as the guide shows it.
struct counter_with_server : counting_member {
  explicit counter_with_server(int number) : counting_member(number, 1000) {
    server.Post(".*", [this](const httplib::Request& request, httplib::Response& response) {
      const std::string key = request.get_header_value("Key");
      auto held = counts.lock(key);
      if (held.error() == lifering::errc::not_owner) {  // The router then sends the request again.
        response.status = 421;
        return response.set_header("Lifering-Key", key);
      }
      if (!held) {
        response.status = key.empty() ? 400 : 503;
        return response.set_content(held.message() + '\n', "text/plain");
      }
      response.set_content(std::to_string(++held->get_or_emplace()), "text/plain");
    });
    const std::string address = "127.0.0.1:" + std::to_string(server.bind_to_any_port("127.0.0.1"));
    listening = std::jthread([this] { server.listen_after_bind(); });
    router.emplace(
        member, http_options{.server = address, .workers = 8, .key = key_of, .shutdown_delay = 0s});
    member.start().or_throw();
  }
  ~counter_with_server() {
    router.reset();
    eventually([this] { return server.is_running(); });
    server.stop();
  }

  httplib::Server server;
  std::jthread listening;
  std::optional<http_router> router;
};

TEST_CASE("http_dispatch() gives each error its status") {
  const counter only(1, 1);
  CHECK(post(1, "a").body == "1");
  CHECK(post(1, "a", "throw").status == 500);
  CHECK(post(1, "a").body == "3");
  CHECK(post(1, "").status == 400);
  const httplib::Response full = post(1, "b");
  CHECK((full.status == 503 && full.has_header("Lifering-Not-Executed")));
}

TEST_CASE("http_dispatch() shows nobody a change that the backup lacks") {
  counter first(1);
  counter second(2);
  const auto backed_up_key = [](counter& at) {
    std::string key;
    REQUIRE(eventually([&, next = 0] mutable {
      key = std::to_string(++next);
      if (!at.member.owns(key)) return false;  // The map may not have seen this ring yet.
      auto held = at.counts.lock(key);
      return held && held->emplace(1) && held->commit();
    }));
    return key;
  };
  REQUIRE(
      eventually([&] { return first.member.ring().size() + second.member.ring().size() == 4; }));
  const std::string key = backed_up_key(first);
  CHECK(post(1, key, "peek").body == "1");

  // The keeper's thread confirms nothing while it runs this callback.
  const auto blocked = std::make_shared<std::promise<void>>();
  std::future<void> is_blocked = blocked->get_future();
  std::promise<void> resumed;
  auto other = second.counts.lock(backed_up_key(second)).or_throw();
  ++*other;
  other.commit([blocked, end = resumed.get_future()](const result<>&) {
    blocked->set_value();
    end.wait();
  });
  is_blocked.wait();

  std::promise<int> changed;
  std::future<int> count = changed.get_future();
  first.counts.lock(
      key, [&](result<handoff_lock<int>> held) { changed.set_value(held ? ++**held : 0); });
  REQUIRE(count.get() == 2);
  auto read = std::async(std::launch::async, [&] { return post(1, key, "peek").body; });
  CHECK(read.wait_for(200ms) == std::future_status::timeout);
  resumed.set_value();
  CHECK(read.get() == "2");
}

TEMPLATE_TEST_CASE("a service counts exactly while keys move, and a crash undoes no response", "",
                   counter, counter_with_server) {
  const TestType first(1);
  std::optional<TestType> second(std::in_place, 2);
  constexpr int keys = 20;
  std::atomic<int> rounds = 0;
  std::atomic<int> wrong = 0;
  std::jthread client([&](const std::stop_token& stop) {
    for (; !stop.stop_requested(); ++rounds) {
      for (int key = 0; key < keys; ++key)
        wrong += post(1, std::to_string(key)).body != std::to_string(rounds + 1) ? 1 : 0;
    }
  });
  const auto await_round = [&] {
    REQUIRE(eventually([&, before = rounds.load()] { return rounds > before + 1; }));
  };
  for (int cycle = 0; cycle < 2; ++cycle) {
    second->member.drain();
    await_round();
    second->member.serve();
    await_round();
  }
  client = {};
  CHECK(wrong == 0);
  REQUIRE(eventually([&] {
    return second->counts.stats().entries > 0 && second->counts.stats().unprotected == 0;
  }));
  second->member.stop();
  second.reset();
  REQUIRE(eventually([&] { return first.member.ring().size() == 1; }));
  for (int key = 0; key < keys; ++key)
    CHECK(post(1, std::to_string(key)).body == std::to_string(rounds + 1));
}

}  // namespace
}  // namespace handler_test
