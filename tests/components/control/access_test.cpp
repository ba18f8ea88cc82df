// The rules of access control, without sockets and with the time as an argument.
#include "control/server/access.hpp"

#include <unistd.h>

#include <chrono>
#include <lifering/cluster/options.hpp>
#include <string>

#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"

namespace {

using namespace std::chrono_literals;
using lifering::control::access_control;
using lifering::control::caller;

constexpr lifering::base::time_point some_time{1h};
const lifering::control::request read_members{"GET", "/members"};
const lifering::control::request make_leave{"POST", "/leave"};

caller client_at(const char* ip, std::string bearer_token = "") {
  return {.address = lifering::endpoint::parse(ip, 50000).value(),
          .bearer_token = std::move(bearer_token),
          .user = ::geteuid()};
}

int status_under(const lifering::options& settings, const lifering::control::request& req,
                 const caller& from) {
  const auto rejection = access_control(settings, {}).decide(req, from, some_time).rejection;
  return rejection ? rejection->status : 200;
}

}  // namespace

TEST_CASE("without a bearer token, remote clients can access only /ready and /metrics") {
  CHECK(status_under({}, {"GET", "/ready"}, client_at("192.0.2.1")) == 200);
  CHECK(status_under({}, {"GET", "/metrics"}, client_at("192.0.2.1")) == 200);
  CHECK(status_under({}, read_members, client_at("192.0.2.1")) == 403);
  CHECK(status_under({}, {"POST", "/uncordon"}, client_at("192.0.2.1")) == 403);
  CHECK(status_under({}, make_leave, {.forwarded = "192.0.2.1"}) == 403);
  CHECK(status_under({}, make_leave, client_at("127.0.0.1")) == 200);
}

TEST_CASE("without a bearer token, only root and the member's user can make changes over TCP") {
  caller other = client_at("127.0.0.1");
  other.user = GENERATE(std::optional(::geteuid() + 1), std::optional<uid_t>());
  CHECK(status_under({}, make_leave, other) == 403);
  CHECK(status_under({}, read_members, other) == 200);
  other.user = 0;
  CHECK(status_under({}, make_leave, other) == 200);
}

TEST_CASE("a scrape is never rejected for its token, but a wrong one is slowed down") {
  lifering::options settings;
  const auto scrape = [&](const std::string& token) {
    const auto decided = access_control(settings, {})
                             .decide({"GET", "/metrics"}, client_at("192.0.2.1", token), some_time);
    CHECK_FALSE(decided.rejection);
    return std::pair(decided.has_token, decided.not_before > some_time);
  };
  CHECK(scrape("any") == std::pair(false, false));
  settings.control_token = "for-operators";
  settings.control_read_token = "for-readers";
  CHECK(scrape("") == std::pair(false, false));
  CHECK(scrape("for-operators") == std::pair(true, false));
  CHECK(scrape("for-readers") == std::pair(true, false));
  CHECK(scrape("a guess") == std::pair(false, true));
}

TEST_CASE(
    "a request on the Unix socket is rejected if its Host or Origin header indicates a web page") {
  CHECK(status_under({}, make_leave, {.host = "x"}) == 200);
  CHECK(status_under({}, make_leave, {.host = "example.com"}) == 403);
  CHECK(status_under({}, make_leave, {.origin = "null"}) == 403);
}

TEST_CASE(
    "without a bearer token, only Host headers that are safe from DNS rebinding are accepted") {
  const auto rejection_for = [](caller from, std::string_view host) {
    from.host = host;
    const lifering::options settings;
    return access_control(settings, {})
        .decide(read_members, from, some_time)
        .rejection.value_or(lifering::control::response{})
        .body;
  };
  for (const char* host : {"", "localhost", "localhost:80", "[::1]", "10.0.0.1:80"})
    CHECK(rejection_for(client_at("127.0.0.1"), host) == "");
  for (const char* host : {"/run/a.sock", "%2Frun%2Fa.sock"})
    CHECK(rejection_for({}, host) == "");
  CHECK_THAT(rejection_for(client_at("127.0.0.1"), "x"),
             Catch::Matchers::ContainsSubstring("use localhost or an IP"));
  CHECK_THAT(rejection_for(client_at("192.0.2.1"), ""),
             Catch::Matchers::ContainsSubstring("remote clients can access only"));
}

TEST_CASE("if a bearer token is configured, clients on loopback and the Unix socket must send it") {
  lifering::options settings;
  (GENERATE(true, false) ? settings.control_token : settings.control_read_token) = "secret";
  for (caller from :
       {client_at("127.0.0.1"), client_at("127.0.0.6"), client_at("[::1]"), caller{}}) {
    CHECK(status_under(settings, {"GET", "/metrics"}, from) == 200);
    CHECK(status_under(settings, read_members, from) == 401);
    CHECK(status_under(settings, make_leave, from) == 401);
    from.bearer_token = "secret";
    CHECK(status_under(settings, read_members, from) == 200);
    CHECK(status_under(settings, make_leave, from) == (settings.control_token.empty() ? 403 : 200));
  }
}

TEST_CASE(
    "a client outside the allow list can access only GET /ready, even with a valid bearer token") {
  const lifering::options settings{.allow = {"10.0.0.0/8"}, .control_token = "secret"};
  for (const char* ip : {"192.0.2.1", "127.0.0.6"}) {
    CHECK(status_under(settings, {"GET", "/ready"}, client_at(ip)) == 200);
    CHECK(status_under(settings, {"GET", "/metrics"}, client_at(ip)) == 403);
    CHECK(status_under(settings, {"POST", "/uncordon"}, client_at(ip, "secret")) == 403);
    CHECK(status_under(settings, read_members, client_at(ip, "guess")) == 403);
  }
  CHECK(status_under(settings, make_leave, client_at("10.1.2.3", "secret")) == 200);
  CHECK(status_under(settings, make_leave, {.bearer_token = "secret"}) == 200);
}

TEST_CASE("wrong bearer tokens are counted, logged once, and rejected at a limited rate") {
  const lifering::options settings{.control_token = "secret"};
  lifering_test::log_recorder log;
  access_control rules(settings, {log.sink(), lifering::log_level::info});
  const auto guess = [&] {
    const lifering::control::request req{.method = "GET", .path = "/", .caller = "somebody"};
    return rules.decide(req, client_at("192.0.2.1", "guess"), some_time).not_before - some_time;
  };
  CHECK(guess() == 500ms);
  CHECK(guess() == 600ms);
  CHECK(guess() == 700ms);
  for (int i = 0; i < 996; ++i)
    guess();
  CHECK(guess() == 10s);
  CHECK(rules.wrong_bearer_tokens() == 1000);
  CHECK(log.lines() == std::vector<std::string>{
                           "Rejected a request with an invalid control token from somebody."});
}

TEST_CASE("after a wrong bearer token, valid tokens are delayed too, but only for that address") {
  const lifering::options settings{.control_token = "secret", .control_read_token = "reader"};
  access_control rules(settings, {});
  const auto delay = [&](const auto& req, const caller& from, std::chrono::milliseconds later) {
    const auto now = some_time + later;
    return std::max(now, rules.decide(req, from, now).not_before) - now;
  };
  CHECK(delay(make_leave, client_at("192.0.2.1", "secret"), 0ms) == 0ms);
  for (int i = 0; i < 1000; ++i)
    delay(make_leave, client_at("192.0.2.1", "guess"), 0ms);
  CHECK(delay(make_leave, client_at("192.0.2.1", "secret"), 0ms) == 500ms);
  CHECK(delay(make_leave, client_at("192.0.2.1", "reader"), 0ms) == 500ms);
  CHECK(delay(make_leave, client_at("192.0.2.2", "secret"), 0ms) == 0ms);
  CHECK(delay(lifering::control::request{"GET", "/ready"}, client_at("192.0.2.1"), 0ms) == 0ms);
  CHECK(delay(make_leave, client_at("192.0.2.1", "secret"), 4999ms) == 500ms);
  CHECK(delay(make_leave, client_at("192.0.2.1", "secret"), 5000ms) == 0ms);
}
