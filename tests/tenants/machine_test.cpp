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
    report_trace(world.trace.value(), scenario.seed);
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

TEST_CASE("An answer and a state may have exactly the size of their limits") {
  for (const std::size_t excess : {0U, 1U}) {
    const reply_type expected = excess == 0 ? reply_type::answered : reply_type::too_large;
    CHECK(holder_fixture({.request_max = 100'000 - excess}).ask("talk").type == expected);
    CHECK(holder_fixture({.state_max = 1024}).ask(std::string(1024 + excess, 'x')).type ==
          expected);
  }
  CHECK(holder_fixture().ask("talk").text ==
        "the answer would have 100000 bytes, and request_max is 65536");
}

TEST_CASE("New changes are refused from the moment that the receipts reach answers_max") {
  // A receipt counts 32 bytes, its name, and its answer "1". The name of a slot has two bytes.
  for (const std::size_t limit : {35U, 36U}) {
    const reply_type expected = limit == 35 ? reply_type::full : reply_type::answered;
    holder_fixture by_slot({.answers_max = limit}), by_key({.answers_max = limit});
    CHECK(by_slot.run({by_slot.change("a", "", 0), by_slot.change("b", "", 1)})[1].type ==
          expected);
    CHECK(by_slot.run({by_slot.change("", "", 2)})[0].type == reply_type::answered);  // An erasure.
    CHECK(by_key.run({by_key.change("a", "k1"), by_key.change("b", "k2")})[1].type == expected);
    // Only receipts that are at their limit expire early by the wall clock.
    holder_fixture moved({.answers_max = limit});
    moved.ask("a", "k1");
    moved.now.wall += 300'000;
    moved.run({moved.change("b", "", 1)});
    const record left = decode<record>(moved.stored.bytes).value();
    CHECK(left.by_key.size() == limit - 35);
    CHECK(left.horizon == 36 - limit);
  }
}

TEST_CASE("A change needs a ticket that is of this load, unexpired, and not behind the horizon") {
  holder_fixture at;
  const auto reply_with = [&](void (*spoil)(ticket&)) {
    request change = at.change("a");
    spoil(change.change_ticket);
    return at.run({change})[0].type;
  };
  CHECK(reply_with([](ticket& given) { given.load_id += 2; }) == reply_type::needs_ticket);
  CHECK(reply_with([](ticket& given) { given.time -= 15'000; }) == reply_type::needs_ticket);
  CHECK(reply_with([](ticket& given) { given.time -= 14'999; }) == reply_type::answered);
  at.now.steady += 60'000;  // That drops the receipt with the sequence 1.
  CHECK(reply_with([](ticket& given) { given.sequence = 0; }) == reply_type::forgotten);
  CHECK(reply_with([](ticket& given) { given.sequence = 1; }) == reply_type::answered);
}

TEST_CASE("A holder reports a record that is older than its last save, and a null tenant") {
  holder_fixture at;
  at.ask("a");
  const state_record backup = at.stored;
  at.ask("b");
  at.stored = backup;
  at.machine->notices().clear();
  at.now.rollbacks = 1;  // So the tenant is loaded again, once.
  CHECK(at.read().text == "a");
  CHECK(at.machine->notices().at(0).type == holder::notice::kind::rollback);
  CHECK(at.machine->read_at_once("", at.now));

  at.make = [](const std::string&, std::string_view) { return nullptr; };
  at.now.rollbacks = 2;
  CHECK(at.read().text.ends_with("\"acme\": the tenant_factory has returned null"));
  at.make = make_tenant<notebook>;
  at.stored = {};
  at.machine->notices().clear();
  CHECK(at.read().text == "");
  CHECK(at.machine->notices().empty());  // The operator has erased the record that was unreadable.
}

/// Runs one request, to which this member and the member "b" always give the same replies. Returns
/// the milliseconds and the address of each attempt, followed by the result.
std::string attempts_for(const reply& local, const std::optional<reply>& remote,
                         milliseconds timeout) {
  caller calls(1, 1 << 20);
  const std::uint64_t number = calls.begin({operation::change, "acme"}, timeout, {});
  std::string text;
  for (time_point now{}; calls.out().results.empty(); calls.advance(now)) {
    for (const caller::attempt& each : std::exchange(calls.out().attempts, {})) {
      text += std::to_string(now.time_since_epoch() / 1ms) + each.address + ' ';
      if (!each.address.empty() && !remote) continue;
      reply got = each.address.empty() ? local : *remote;
      if (got.caller == 0) got.caller = 1;
      got.number = number;
      calls.handle_reply(number, each.address, got, now);
    }
    if (calls.out().results.empty()) now = calls.next_deadline();
  }
  const result<std::string>& outcome = calls.out().results[0].second;
  return text + (outcome ? outcome.value : outcome.message.substr(outcome.message.find(": ") + 2));
}

TEST_CASE("A caller repeats after silence, pauses after errors, and says why it has timed out") {
  const reply to_b{reply_type::redirect, "b"}, no_lease{reply_type::retry, "no lease"};
  const std::pair<std::string, std::string> cases[] = {
      {attempts_for(to_b, reply{reply_type::answered, "yes"}, 1s), "0 0b yes"},
      {attempts_for(to_b, std::nullopt, 2s), "0 0b 1000 1000b b has not answered"},
      {attempts_for(to_b, reply{reply_type::in_progress}, 2s),
       "0 0b 1000 1000b it is busy or on the move"},
      {attempts_for(no_lease, std::nullopt, 201ms), "0 20 60 120 200 no lease"},
      {attempts_for(to_b, no_lease, 60ms), "0 0b 20 20b no lease"},
      {attempts_for(to_b, to_b, 21ms),
       "0 0b 0b 0b 0b 0b 0b 20 20b 20b 20b 20b 20b 20b the members disagree about its holder"},
      {attempts_for(to_b, reply{reply_type::answered, "yes", {}, 2}, 20ms),
       "0 0b b has sent the reply to another request"}};
  for (const auto& [actual, expected] : cases)
    CHECK(actual == expected);
}

TEST_CASE("Each reply that ends a request has the error code that the header names") {
  const std::pair<reply_type, std::error_code> cases[] = {
      {reply_type::rejected, make_error_code(std::errc::invalid_argument)},
      {reply_type::too_large, errc::message_too_large},
      {reply_type::full, errc::busy},
      {reply_type::undecodable, make_error_code(std::errc::bad_message)},
      {reply_type::forgotten, errc::not_found}};
  for (const auto& [type, code] : cases)
    CHECK(result_of({type, "why"}).error == code);
}

TEST_CASE("A caller limits the requests for one tenant and for all, until they end") {
  caller calls(1, 2048);
  const auto refusal_for = [&](const std::string& key) {
    calls.out() = {};
    calls.begin({operation::read, key}, 1s, {});
    return calls.out().results.empty() ? "" : calls.out().results[0].second.message;
  };
  CHECK(refusal_for("acme") + refusal_for("acme") == "");
  CHECK(refusal_for("acme") == "too many requests wait for \"acme\"; queue_max is 2048");
  for (int key = 2; key < 128; ++key)
    REQUIRE(refusal_for(std::to_string(key)) == "");
  CHECK(refusal_for("new") == "too many requests wait for all tenants together; queue_max is 2048");
  calls.end(1, {});
  CHECK(refusal_for("acme") == "");
}

TEST_CASE("A caller keeps a ticket for ten seconds, and translates its deadlines with it") {
  caller calls(1, 1 << 20);
  const auto ticket_at = [&](milliseconds now) {
    calls.begin({operation::change, "acme"}, 6400ms, time_point(now));
    return calls.out().attempts.back().asked.change_ticket;
  };
  CHECK(ticket_at(20s).load_id == 0);
  calls.handle_reply(1, "", {reply_type::answered, "", {7, 8, 500}}, time_point(20s));
  const ticket used = ticket_at(26'400ms);
  CHECK(std::tuple(used.load_id, used.sequence, used.time) == std::tuple(7U, 8U, 500U + 12'600));
  CHECK(ticket_at(29'999ms).load_id == 7);
  CHECK(ticket_at(30s).load_id == 0);
}

}  // namespace
}  // namespace lifering_test::tenancy
