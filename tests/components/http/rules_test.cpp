// The router's decisions about retries, admission, workers and hangs, without any I/O.
#include <list>
#include <memory>
#include <vector>

#include "base/rng.hpp"
#include "http/rules/admission.hpp"
#include "http/rules/hang_detector.hpp"
#include "http/rules/retry_rule.hpp"
#include "http/rules/worker_queue.hpp"
#include "support/catch.hpp"

namespace lifering::http_detail {
namespace {

using namespace std::chrono_literals;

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

TEST_CASE("a key gets half of the workers, and waiting keys take turns") {
  struct row {
    std::size_t workers;
    std::string arrivals;  ///< One letter for each request's key. "-" is the empty key.
    std::string first;     ///< The requests that start immediately.
    std::string later;     ///< The others, if the requests end in the order in which they start.
  };
  const row rows[] = {
      {4, "aaaab", "aab", "aa"}, {4, "aaabbbc", "aabb", "cab"}, {3, "aab", "ab", "a"},
      {1, "aaab", "a", "baa"},   {4, "-----a", "----", "a-"},   {SIZE_MAX, "aaaaaa", "aaaaaa", ""},
  };
  for (const row& each : rows) {
    INFO(each.arrivals);
    worker_queue queue(each.workers, [] { return base::time_point{}; });
    std::vector<std::unique_ptr<worker_queue::ticket>> tickets;
    std::vector<std::size_t> order;
    std::string started;
    for (const char key : each.arrivals) {
      tickets.push_back(std::make_unique<worker_queue::ticket>(
          queue, std::string(key == '-' ? 0 : 1, key), [&, key, index = tickets.size()] {
            order.push_back(index);
            started += key;
          }));
    }
    CHECK(std::exchange(started, {}) == each.first);
    for (std::size_t i = 0; i < order.size(); ++i)
      tickets[order[i]].reset();
    CHECK(started == each.later);
  }
}

TEST_CASE("a turn serves the requests that were waiting when it began, for up to 100 ms") {
  struct row {
    int waiting;              ///< The key's requests when its turn begins.
    base::duration duration;  ///< Each request takes this long, while another one arrives.
    int served;               ///< How many of them precede the request of the next key.
  };
  const row rows[] = {{1, 1ms, 1}, {50, 1ms, 50}, {500, 1ms, 100}, {50, 40ms, 3}, {50, 2s, 1}};
  for (const row& each : rows) {
    for (const char* key : {"a", ""}) {
      INFO("row " << &each - rows << ", key '" << key << "'");
      base::time_point now{};
      worker_queue queue(2, [&] { return now; });
      const worker_queue::ticket stream(queue, "stream", [] {});
      std::optional<worker_queue::ticket> slow(std::in_place, queue, "slow", [] {});
      std::list<worker_queue::ticket> requests;
      for (int i = 0; i < each.waiting; ++i)
        requests.emplace_back(queue, key, [] {});
      const worker_queue::ticket next(queue, "next", [] {});
      now += 10s;
      slow.reset();

      int served = 0;
      for (; requests.front().has_worker() && served < 1000; ++served) {
        now += each.duration;
        requests.emplace_back(queue, key, [] {});
        requests.pop_front();
      }
      CHECK(served == each.served);
      CHECK(next.has_worker());
    }
  }
}

TEST_CASE("with random arrivals and departures, a request waits only if a limit requires it") {
  base::rng random(1);
  base::time_point now{};
  worker_queue queue(6, [&] { return now += 5ms; });
  std::vector<std::pair<std::size_t, std::unique_ptr<worker_queue::ticket>>> requests;
  for (int step = 0; step < 3000; ++step) {
    if (const auto index = random.below(20); index < requests.size()) {
      requests.erase(requests.begin() + static_cast<std::ptrdiff_t>(index));
    } else {
      const std::size_t key = random.below(4);
      requests.emplace_back(
          key, std::make_unique<worker_queue::ticket>(queue, std::to_string(key), [] {}));
    }
    std::size_t running[4] = {}, waiting[4] = {};
    for (const auto& [key, ticket] : requests) {
      if (ticket->has_worker() && waiting[key] > 0) FAIL("a request has overtaken another");
      ++(ticket->has_worker() ? running : waiting)[key];
    }
    const std::size_t total = running[0] + running[1] + running[2] + running[3];
    REQUIRE(total <= 6);
    for (std::size_t key = 0; key < 4; ++key)
      REQUIRE((running[key] == 3 || (running[key] < 3 && (waiting[key] == 0 || total == 6))));
  }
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

}  // namespace
}  // namespace lifering::http_detail
