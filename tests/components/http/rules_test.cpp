// The router's decisions about retries, admission, hangs and ports, without any I/O.
#include <list>
#include <vector>

#include "http/rules/admission.hpp"
#include "http/rules/hang_detector.hpp"
#include "http/rules/hop_rule.hpp"
#include "http/rules/port_budget.hpp"
#include "http/rules/retry_rule.hpp"
#include "support/assertions/catch.hpp"

namespace lifering::http_detail {
namespace {

using namespace std::chrono_literals;

TEST_CASE("a hop is plaintext only if its recipient accepts that and either side can't encrypt") {
  const hop_offer plain{.secret = "secret"}, both{"id", "secret"}, strict{.channel_id = "id"};
  CHECK(choose_hop(both, both) == hop{true, "id"});
  CHECK(choose_hop(strict, strict) == hop{true, "id"});
  CHECK(choose_hop(strict, plain) == hop{false, "secret"});
  CHECK(choose_hop(plain, both) == hop{false, "secret"});
  CHECK(choose_hop(plain, strict).recipient.empty());
}

TEST_CASE("a router accepts plaintext until 5 s after its last reason, and then drops its secret") {
  const auto reason =
      GENERATE(hop_rule::situation{.encrypts = false},
               hop_rule::situation{.encrypts = true, .has_plaintext_only_peer = true});
  hop_rule rule("id");
  base::time_point now{};
  int secrets = 0;
  const auto secret_after = [&](base::duration time, hop_rule::situation current) {
    rule.advance(now += time, current, [&] { return std::to_string(++secrets); });
    CHECK(rule.offer().channel_id == (current.encrypts ? "id" : ""));
    return rule.offer().secret;
  };
  CHECK(secret_after(0s, {.encrypts = true}).empty());
  CHECK(secret_after(1s, reason) == "1");
  CHECK(secret_after(1h, {.encrypts = true}) == "1");
  CHECK(secret_after(4999ms, {.encrypts = true}) == "1");
  CHECK(secret_after(1ms, {.encrypts = true}).empty());
  CHECK(secret_after(1s, reason) == "2");
}

TEST_CASE("a request is retried only while that is safe, and its status says whether it ran") {
  using enum outcome;
  constexpr bool read = true, write = false;
  struct row {
    bool is_read;
    std::vector<outcome> attempts;  ///< All but the last one are followed by another.
    int status;
  };
  const row rows[] = {
      {write, {rejected}, 503},
      {write, {interrupted}, 502},
      {write, {timed_out}, 504},
      {write, {bad_upload}, 400},
      {write, {not_delivered, wrong_recipient, declined, rejected}, 503},
      {write, {declined, not_delivered, interrupted}, 502},
      {write, std::vector(8, declined), 503},
      {read, {rejected}, 503},
      {read, {bad_response}, 502},
      {read, {timed_out}, 504},
      {read, {interrupted, interrupted}, 502},
      {read, {interrupted, not_delivered, declined, interrupted}, 502},
      {read, {interrupted, rejected}, 502},
  };
  for (const row& each : rows) {
    INFO("row " << &each - rows);
    retry_rule rule(each.is_read);
    for (const outcome& result : each.attempts)
      CHECK(rule.on_failure(result).has_value() == (&result != &each.attempts.back()));
    CHECK(rule.status() == each.status);
  }
}

TEST_CASE(
    "the retries outlast a failure detection and a disagreement between rings, and then end") {
  const auto total_time = [](outcome result) {
    retry_rule rule(false);
    base::duration total{};
    while (const auto pause = rule.on_failure(result))
      total += *pause;
    return std::chrono::round<std::chrono::seconds>(total);
  };
  CHECK(total_time(outcome::not_delivered) == 15s);
  CHECK(total_time(outcome::declined) == 3s);
  CHECK(retry_rule(false).on_failure(outcome::declined) == 0s);
}

TEST_CASE("requests that pile up for a key or a member leave room for the others") {
  admission rule(160);  // Clients have 120 places, and peers 140.
  std::list<admission::place> places;
  // Admits requests until one is rejected. The key "*" stands for a new key each time.
  const auto fill = [&](const std::string& member, const std::string& key, bool is_from_peer) {
    for (std::size_t count = 0;; ++count) {
      const std::string name = key == "*" ? std::to_string(places.size()) : key;
      if (!rule.has_room(member, name, is_from_peer)) return count;
      places.emplace_back(rule, member, name);
    }
  };
  for (int round = 0; round < 2; ++round) {
    CHECK(fill("a", "busy", false) == 40);
    CHECK(fill("a", "*", false) == 20);
    CHECK(fill("b", "*", false) == 30);
    for (const char* member : {"c", "d", "e", "f", "g"})
      CHECK(fill(member, "*", false) > 0);
    CHECK(fill("self", "*", false) == 0);
    CHECK(fill("self", "*", true) == 10);
    places.clear();
  }
  CHECK(rule.may_keep_alive(120));
  CHECK_FALSE(rule.may_keep_alive(121));
}

TEST_CASE("a server is hung if it refuses connections, or stays silent although it could respond") {
  using enum hang_detector::state;
  struct row {
    /// r: a response. x: a refusal. '.': a second of silence. t: a second in which all workers
    /// transfer bodies. P: the process is paused for a minute.
    std::string events;
    hang_detector::state expected;
    bool needs_probe;
  };
  const row rows[] = {
      {"", starting, true},           {"x.x.x", starting, true},
      {"x.....", hung, true},         {"r", responsive, false},
      {"r.", responsive, true},       {"r....", responsive, true},
      {"r.....", hung, true},         {"r....r....", responsive, true},
      {"r.....r", responsive, false}, {"rx", hung, true},
      {"rP", responsive, false},      {"r...tttttttt...", responsive, true},
      {"rtt.....", hung, true},
  };
  for (const row& each : rows) {
    INFO(each.events);
    base::time_point now{};
    hang_detector detector(5s, now);
    for (const char event : each.events) {
      if (event == 'r') detector.on_response();
      if (event == 'x') detector.on_refusal();
      if (event == 'P') detector.advance(now += 1min, false);
      for (int tick = 0; tick < 10 && (event == '.' || event == 't'); ++tick)
        detector.advance(now += 100ms, event == 't');
    }
    CHECK(detector.current() == each.expected);
    CHECK(detector.needs_probe() == each.needs_probe);
  }
}

TEST_CASE("normal closes keep at most a quarter of the ports in TIME_WAIT, and resume afterwards") {
  port_budget budget(800);
  std::list<base::time_point> in_time_wait;
  std::size_t most = 0, total = 0;
  REQUIRE(budget.try_spend({}));
  for (base::time_point now{58s}; now < base::time_point{5min}; now += 10ms) {
    if (!budget.try_spend(now)) continue;
    ++total;
    in_time_wait.push_back(now);
    std::erase_if(in_time_wait, [now](auto closed) { return closed + 60s <= now; });
    most = std::max(most, in_time_wait.size());
  }
  CHECK(most <= 200);
  CHECK(total >= 400);
}

}  // namespace
}  // namespace lifering::http_detail
