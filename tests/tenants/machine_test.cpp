// The rules of lifering::tenants: random stories in the simulator, and single cases on values.
#include <cstdlib>

#include "notebook.hpp"
#include "simulator.hpp"
#include "support/catch.hpp"
#include "support/sanitized.hpp"
#include "tenants/rollback_watch.hpp"

namespace lifering_test::tenancy {
namespace {

using namespace std::chrono_literals;

/// LIFERING_SEED replays one run, and LIFERING_RUNS asks for more.
void run_stories(story scenario, std::uint64_t runs) {
  if (is_sanitized) runs = 1;
  if (const char* given = std::getenv("LIFERING_RUNS")) runs = std::stoull(given);
  if (const char* given = std::getenv("LIFERING_SEED"))
    scenario.seed = std::stoull(given), runs = 1;
  for (; runs > 0; --runs, ++scenario.seed) {
    INFO("LIFERING_SEED=" << scenario.seed);
    simulator world(scenario);
    REQUIRE(world.run() == "");
    REQUIRE(world.successes() > 100);
  }
}

TEST_CASE("Requests are linearizable and applied once, whatever transport, store and clocks do") {
  run_stories({}, 6);
}

TEST_CASE("Changes are applied once with two holders") {
  run_stories({.has_two_holders = true}, 4);
}

TEST_CASE("Nothing brings an erased tenant back") {
  run_stories({.has_two_holders = true, .has_erasures = true}, 4);
}

TEST_CASE("Each rule is needed", "[long]") {
  const std::pair<rule, std::string> controls[] = {
      {rule::conditional_save, "an acknowledged change is lost"},
      {rule::load_after_failure, "an acknowledged change is lost"},
      {rule::receipts, "a change was applied twice"},
      {rule::slot_order, "a change was applied twice"},
      {rule::horizon, "a change was applied twice"},
      {rule::deadline, "a change that timed out has overtaken a later one"},
      {rule::lease_after_save, "the history is not linearizable"},
      {rule::lease_for_reads, "the history is not linearizable"},
      {rule::reply_names_request, "a change has a wrong answer"}};
  for (const auto& [broken, verdict] : controls) {
    std::uint64_t seed = 1;
    while (seed < 100 && simulator({seed, broken}).run() != verdict)
      ++seed;
    INFO("rule " << static_cast<int>(broken));
    CHECK(seed < 100);
  }
}

/// A holder with a store that answers at once, and a caller that always has a ticket.
struct holder_fixture {
  explicit holder_fixture(tenants_options given = {}) : options(std::move(given)) { move(); }

  void move() { machine.emplace("acme", options, make, base::rng(++last_number)); }

  std::vector<reply> run(std::vector<request> batch) {
    holder::need next = machine->begin(std::move(batch), now);
    if (next == holder::need::load) next = machine->loaded({{}, stored}, now);
    if (next == holder::need::save) {
      const state_write write = machine->write();
      const bool holds = write.old_version == stored.version;
      if (holds) stored = {write.new_version, std::string(write.bytes)};
      machine->saved({{}, holds}, now);
    }
    return machine->replies();
  }
  reply read() { return run({{}})[0]; }
  request change(const std::string& body, const std::string& key = "", std::uint64_t slot = 0) {
    ticket change_ticket = read().new_ticket;
    change_ticket.time += 15'000;
    return {body.empty() ? operation::erase : operation::change,
            "acme",
            body,
            key,
            1,
            ++last_number,
            slot,
            change_ticket};
  }
  reply ask(const std::string& body, const std::string& key = "") {
    return run({change(body, key)})[0];
  }

  tenants_options options;
  tenant_factory make = make_tenant<notebook>;
  member_snapshot now{1000, 1'000'000'000, true};
  std::uint64_t last_number = 0;
  state_record stored;
  std::optional<holder> machine;
};

TEST_CASE("A change that fails is undone, and harms no other of its batch") {
  const std::pair<std::string, reply_type> failures[] = {
      {"throw", reply_type::rejected},
      {"talk", reply_type::too_large},
      {std::string(2000, 'x'), reply_type::too_large},
      {"spoil", reply_type::rejected}};
  for (const auto& [body, expected] : failures) {
    holder_fixture at({.state_max = 1024});
    CHECK(at.ask(body).type == expected);
    const auto got = at.run({at.change("a", "", 1),
                             at.change("b", "", 2),
                             at.change(body, "", 3),
                             {.body = "throw"},
                             {}});
    CHECK(got[1].text == "2");
    CHECK(got[2].type == expected);
    CHECK(got[3].type == reply_type::rejected);
    CHECK(got[4].text == "ab");
    at.move();
    CHECK(at.read().text == "ab");
  }
}

TEST_CASE("A state beyond a lowered limit may be read, but not grow") {
  holder_fixture at;
  at.ask(std::string(2000, 'x'));
  at.options.state_max = 1024;
  CHECK(at.ask("x").type == reply_type::too_large);
  CHECK(at.read().text.size() == 2000);
}

TEST_CASE("An idempotency key gets its first answer for its time, whatever the wall clock says") {
  holder_fixture at;
  CHECK(at.ask("a", "k").text == "1");
  at.move();
  at.now = {77, at.now.wall + 100 * 3600'000, true};
  CHECK(at.ask("b", "k").type == reply_type::rejected);
  at.now.steady += 299'999;
  const request repeat = at.change("a", "k");
  CHECK(at.run({repeat})[0].text == "1");
  at.now.steady += 1;
  CHECK(at.run({repeat})[0].text == "1");  // The transport has doubled that repeat.
  CHECK(at.ask("a", "k").text == "2");
}

TEST_CASE("Full idempotency keys refuse only new keys, and only for their time") {
  holder_fixture at({.answers_max = 1024});
  int count = 0;
  while (count < 100 && at.ask("a", std::to_string(count)).type == reply_type::answered)
    ++count;
  CHECK(count == 29);
  CHECK(at.ask("a", "new").type == reply_type::full);
  CHECK(at.ask("a", "0").text == "1");
  CHECK(at.ask("a").text == "30");
  at.move();
  at.now.wall += 300'000;
  CHECK(at.ask("a", "new").text == "31");
}

TEST_CASE("Receipts in slots have a limit, and go after a minute") {
  for (const bool stays_in_memory : {true, false}) {
    holder_fixture at({.answers_max = 1024});
    std::vector<request> batch;
    while (batch.size() < 100)
      batch.push_back(at.change("a", "", batch.size()));
    CHECK(at.run(batch).back().type == reply_type::full);
    CHECK(at.stored.bytes.size() < 1024);
    if (!stays_in_memory) at.move();
    (stays_in_memory ? at.now.steady : at.now.wall) += 60'000;
    CHECK(at.run({at.change("a", "", 100)})[0].type == reply_type::answered);
    CHECK(at.stored.bytes.size() < 100);
  }
}

TEST_CASE("Changes that follow each other share one slot, however many reads are open") {
  caller calls(1, 1 << 20);
  for (int round = 0; round < 3; ++round) {
    calls.begin({operation::read, "acme"}, 1s, {});
    calls.end(calls.begin({operation::change, "acme"}, 1s, {}), {});
    CHECK(calls.out().attempts.back().asked.slot == 0);
  }
}

TEST_CASE("An erasure removes state and answers, and a repeat doesn't bring them back") {
  holder_fixture at;
  const request old = at.change("secret", "", 1);
  at.run({old});
  at.ask("throw", "k");
  at.ask("mute", "m");
  CHECK(at.ask("", "erase").type == reply_type::answered);
  const record left = decode<record>(at.stored.bytes).value();
  for (const auto& [key, each] : left.by_key)
    CHECK(each.request == 0);
  CHECK(at.stored.bytes.find("secret") == std::string::npos);
  CHECK(at.stored.bytes.find("wish") == std::string::npos);
  CHECK(at.run({old})[0].type == reply_type::forgotten);
  CHECK(at.ask("throw", "k").type == reply_type::forgotten);
  CHECK(at.ask("new").text == "3");
  CHECK(at.ask("", "erase").type == reply_type::answered);
  CHECK(at.read().text == "new");
}

TEST_CASE("A record that can't be decoded is never overwritten") {
  holder_fixture at;
  at.ask("v2", "k");
  const std::string whole = at.stored.bytes;
  for (std::size_t size = 0; size <= whole.size() + 1; ++size) {
    const std::string bytes = at.stored.bytes = (whole + '.').substr(0, size);
    at.move();
    CHECK(at.ask("a").type == reply_type::undecodable);
    CHECK(at.ask("").type == reply_type::undecodable);
    CHECK(at.stored.bytes == bytes);
  }
}

TEST_CASE("The watch notices a loss without an error, although other tenants are saved since") {
  rollback_watch watch;
  std::map<std::string, state_record> store;
  int losses = 0;
  for (int second = 1; second < 20; ++second) {
    const time_point now{second * 1s};
    if (second == 10) store.clear();
    const std::string key = std::to_string(second);
    store[key] = {second, encode(record{.sequence = 1})};
    watch.saved({key, 1, second});
    if (const auto probed_save = watch.next_probe(now))
      losses += watch.probed(*probed_save, {{}, store[probed_save->key]}, now);
  }
  CHECK(losses == 1);
}

TEST_CASE("The watch keeps the last save from before an error, until the store answers again") {
  rollback_watch watch;
  const time_point now{1s};
  watch.saved({"long before", 1, 11});
  watch.saved({"before", 2, 22});
  watch.failed();
  watch.saved({"after", 1, 11});
  const record_version probed_save = watch.next_probe(now).value();
  CHECK(probed_save.key == "before");
  CHECK_FALSE(watch.probed(probed_save, {{}, {33, encode(record{.sequence = 3})}}, now));
  CHECK_FALSE(watch.next_probe(now + 1999ms));
  CHECK(watch.next_probe(now + 2s));
  CHECK(watch.probed(probed_save, {{}, {23, encode(record{.sequence = 2})}}, now));
}

}  // namespace
}  // namespace lifering_test::tenancy
