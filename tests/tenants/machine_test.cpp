// The rules of lifering::tenants: random scenarios in the simulator, and single cases on values.
#include <cstdlib>

#include "notebook.hpp"
#include "simulator.hpp"
#include "support/catch.hpp"
#include "support/sanitized.hpp"
#include "tenants/rollback_watch.hpp"
#include "tenants/routing.hpp"
#include "tenants/store_health.hpp"

namespace lifering_test::tenancy {
namespace {

using namespace std::chrono_literals;

/// LIFERING_SEED replays one run, and LIFERING_RUNS sets the number of runs.
void run_scenarios(run_config scenario, std::uint64_t runs) {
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

TEST_CASE("requests are linearizable and applied once, despite network, store and clock faults") {
  run_scenarios({}, 6);
}

TEST_CASE("changes are applied once, even if a tenant has two holders") {
  run_scenarios({.has_two_holders = true}, 4);
}

TEST_CASE("an erased tenant stays erased, even if it has two holders") {
  run_scenarios({.has_two_holders = true, .has_erasures = true}, 4);
}

TEST_CASE("the simulator detects a violation when any one consistency rule is broken", "[long]") {
  if (is_sanitized) return;  // It would take a minute, and tests the checker rather than the code.
  const std::pair<rule, std::string> controls[] = {
      {rule::conditional_save, "an acknowledged change is lost"},
      {rule::load_after_failure, "a read returned data that was not stored"},
      {rule::stored_responses, "a change was applied twice"},
      {rule::unique_responses, "a change was applied twice"},
      {rule::expiry, "a change was applied twice"},
      {rule::deadline, "a change that timed out has overtaken a later one"},
      {rule::lease_after_save, "the history is not linearizable"},
      {rule::lease_for_reads, "the history is not linearizable"},
      {rule::reply_names_request, "a change has a wrong response"},
      {rule::stored_rejections, "a rejected change was applied"},
      {rule::new_object_after_failure, "a change has a wrong response"},
      {rule::busy_is_never_applied, "a change that failed with busy was applied"}};
  for (const auto& [broken, violation] : controls) {
    std::uint64_t seed = 1;
    while (seed < 100 && simulator({seed, broken}).run() != violation)
      ++seed;
    INFO("rule " << static_cast<int>(broken));
    CHECK(seed < 100);
  }
}

/// A holder with a store that responds immediately, and a caller that always has a clock reading.
struct holder_fixture {
  explicit holder_fixture(tenants_options given = {}) : options(std::move(given)) { move(); }

  void move() { machine.emplace("acme", options, make, base::rng(++last_number)); }

  /// Runs the batch up to its save, and returns whether it needs one.
  bool prepare(std::vector<request> batch) {
    now.clocks.store = store.time;
    holder::need next = machine->begin(std::move(batch), now);
    if (next == holder::need::load) {
      ++loads;
      next = machine->loaded(store.load(machine->query()), now);
    }
    return next == holder::need::save;
  }
  std::vector<reply> run(std::vector<request> batch) {
    if (prepare(std::move(batch))) {
      const state_write write = machine->write();
      written_bytes = write.is_state_unchanged ? 0 : write.state.size();
      for (const stored_response& each : write.responses)
        written_bytes += each.name.size() + each.bytes.size();
      machine->saved(store.save(write), now);
    }
    return machine->replies();
  }
  /// An empty body stands for an erasure.
  request change(const std::string& body, const std::string& key = "") {
    return {body.empty() ? operation::erase : operation::change,
            "acme",
            body,
            key,
            1,
            ++last_number,
            now.clocks.member,
            now.clocks.steady + 15'000,
            store.time + 45s};
  }
  request reading(const std::string& body = "") {
    request made = change(body);
    made.type = operation::read;
    return made;
  }
  reply read() { return run({reading()})[0]; }
  reply apply(const std::string& body, const std::string& key = "") {
    return run({change(body, key)})[0];
  }
  reply retry(request earlier) {
    earlier.is_retry = true;
    return run({earlier})[0];
  }
  void wait(milliseconds time) {
    store.time += time;
    store.remove_expired();
  }
  bool has_notice(holder::notice::kind type) {
    return std::ranges::count(std::exchange(machine->notices(), {}), type, &holder::notice::type) !=
           0;
  }

  tenants_options options;
  tenant_factory make = make_tenant<notebook>;
  member_snapshot now{{7, 1000}, true};
  std::uint64_t last_number = 0;
  model_store store;
  std::size_t loads = 0, written_bytes = 0;
  std::optional<holder> machine;
};

TEST_CASE("a change that fails is undone, and doesn't affect the other changes in its batch") {
  const std::pair<std::string, reply_type> failures[] = {
      {"throw", reply_type::threw},
      {"reject", reply_type::rejected},
      {"decline", reply_type::rejected},
      {"talk", reply_type::too_large},
      {std::string(2000, 'x'), reply_type::too_large},
      {"spoil", reply_type::threw}};
  for (const auto& [body, expected] : failures) {
    holder_fixture at({.max_state_size = 1024});
    CHECK(at.apply(body).type == expected);
    const auto got = at.run(
        {at.change("a"), at.change("b"), at.change(body), at.reading("throw"), at.reading()});
    CHECK(got[1].text == "2");
    CHECK(got[2].type == expected);
    CHECK(got[3].type == reply_type::threw);
    CHECK(got[4].text == "ab");
    at.move();
    CHECK(at.read().text == "ab");
  }
}

TEST_CASE("a change that was not applied leaves its idempotency key unused") {
  holder_fixture at;
  const std::string body = GENERATE("reject", "throw", "talk");
  CHECK(at.apply(body, "k").type != reply_type::succeeded);
  CHECK(at.apply("a", "k").text == "1");
  CHECK(at.apply("a", "k").text == "1");
}

TEST_CASE("a duplicate of a rejected request gets the rejection, even if it would now succeed") {
  struct upgraded final : tenant {
    explicit upgraded(std::string_view) {}
    result<std::string> change(std::string_view) override { return "accepted"; }
    result<std::string> read(std::string_view) const override { return ""; }
    std::string encode() const override { return "changed"; }
  };
  holder_fixture at;
  const std::string key = GENERATE("", "k");
  const request first = at.change("reject", key);
  const reply rejection = at.run({first})[0];
  CHECK(rejection.code == portable_code{EINVAL, "generic"});
  at.make = make_tenant<upgraded>;
  at.move();
  CHECK(at.retry(first) == rejection);
  CHECK(at.store.state == "");
  CHECK(at.apply("reject", key).text == "accepted");
}

TEST_CASE(
    "if a change is rejected or throws, its response is saved but the state is not rewritten") {
  holder_fixture at;
  at.apply(std::string(5000, 'x'));
  for (const char* body : {"decline", "reject", "throw"}) {
    const std::int64_t version = at.store.version;
    at.apply(body);
    CHECK(at.written_bytes < 200);
    CHECK(at.store.version > version);  // So no write of a former holder can succeed any more.
  }
  CHECK(at.read().text.size() == 5000);
}

TEST_CASE("an exception is reported with the tenant's name, and a rejection is not") {
  holder_fixture at;
  at.apply("reject");
  CHECK_FALSE(at.has_notice(holder::notice::kind::tenant_error));
  CHECK(at.apply("throw").text == "a method of tenant \"acme\" threw an exception: as you wish");
  CHECK(at.has_notice(holder::notice::kind::tenant_error));
}

TEST_CASE("a rejection with code 0 or a lifering::errc is an internal error, and is undone") {
  /// Each request but "a" makes a mistake. A change appends its request first.
  struct careless final : tenant {
    explicit careless(std::string_view stored) : text(stored) {}
    result<std::string> change(std::string_view request) override {
      text += request;
      return read(request);
    }
    result<std::string> read(std::string_view request) const override {
      const std::error_code first_enumerator(0, std::iostream_category());
      if (request == "empty code") return reject(std::error_code(), "no");
      if (request == "std::errc") return reject(std::errc(), "no");
      if (request == "own enum") return reject(first_enumerator, "no");
      if (request == "no message") return reject(first_enumerator, "");
      if (request == "lifering::errc") return reject(errc::busy, "no");
      return text;
    }
    std::string encode() const override { return text; }
    std::string text;
  };
  const std::string mistake = GENERATE(as<std::string>(), "empty code", "std::errc", "own enum",
                                       "no message", "lifering::errc");
  INFO(mistake);
  holder_fixture at;
  at.make = make_tenant<careless>;
  for (const request& each : {at.change(mistake, "k"), at.reading(mistake)}) {
    const result<std::string> got = result_of(at.run({each})[0], {});
    CHECK(got.error() == errc::internal_error);
    CHECK(got.message() ==
          "a method of tenant \"acme\" rejected a request with an invalid error code (zero or a "
          "lifering::errc): " +
              (mistake == "no message" ? to_string(errc::internal_error) : "no"));
    CHECK(at.has_notice(holder::notice::kind::tenant_error));
  }
  CHECK(at.apply("a", "k").text == "a");  // The state is unchanged, and the key is unused.
  at.run({at.change("a"), at.change(mistake), at.change("a")});
  CHECK(at.store.state == "aaa");
}

TEST_CASE("the response to a read is limited to max_state_size plus max_request_size") {
  struct talker final : tenant {
    explicit talker(std::string_view) {}
    result<std::string> change(std::string_view) override { return ""; }
    result<std::string> read(std::string_view size) const override {
      return std::string(std::stoul(std::string(size)), 'x');
    }
    std::string encode() const override { return ""; }
  };
  holder_fixture at({.max_request_size = 1024, .max_state_size = 2000});
  at.make = make_tenant<talker>;
  CHECK(at.run({at.reading("3024")})[0].type == reply_type::succeeded);
  CHECK(at.run({at.reading("3025")})[0].text ==
        "the response is too large: 3025 bytes, but max_state_size plus max_request_size is 3024");
}

TEST_CASE("a batch ends once its responses have 8 MiB") {
  holder_fixture at;
  at.apply(std::string(1 << 20, 'x'));
  CHECK(at.run(std::vector(20, at.reading())).size() == 8);
  CHECK(at.machine->batch().size() == 20);
}

TEST_CASE("a request is marked as possibly applied only if its save may have succeeded") {
  holder_fixture at;
  const auto is_uncertain_after = [&](const result<bool>& saved, bool is_held) {
    REQUIRE(at.prepare({at.change("a")}));
    at.machine->saved(saved, {at.now.clocks, is_held});
    return at.machine->replies().at(0).may_be_applied;
  };
  CHECK(is_uncertain_after(lifering::failure(errc::timed_out, "silence"), true));
  CHECK_FALSE(is_uncertain_after(false, true));
  CHECK(is_uncertain_after(true, false));
}

TEST_CASE("a state that exceeds a lowered limit can be read, but can't grow") {
  holder_fixture at;
  at.apply(std::string(2000, 'x'));
  at.options.max_state_size = 1024;
  CHECK(at.apply("x").type == reply_type::too_large);
  CHECK(at.read().text.size() == 2000);
}

TEST_CASE("an idempotency key returns its first response for a day, at any holder") {
  holder_fixture at;
  CHECK(at.apply("a", "k").text == "1");
  CHECK(at.store.state == "a");
  at.move();
  CHECK(at.apply("b", "k").type == reply_type::key_reused);
  at.wait(24h - 1ms);
  const request last = at.change("a", "k");
  CHECK(at.run({last})[0].text == "1");
  at.wait(1ms);
  CHECK(at.run({last})[0].text == "1");  // The transport has duplicated that retry.
  CHECK(at.apply("a", "k").text == "2");
}

TEST_CASE(
    "a change writes only the state and its own response, however many responses are stored") {
  holder_fixture at;
  for (int round = 0; round < 40; ++round) {
    std::vector<request> burst;
    while (burst.size() < 50)
      burst.push_back(at.change("a", burst.size() % 2 == 0 ? "" : std::to_string(at.last_number)));
    REQUIRE(at.run(burst).back().type == reply_type::succeeded);
  }
  const std::size_t loads = at.loads;
  CHECK(at.apply("a").text == "2001");
  CHECK(at.written_bytes < at.store.state.size() + 40);
  CHECK(at.loads == loads);
}

TEST_CASE(
    "a retried write is applied once, and its original response is available until it expires") {
  holder_fixture at;
  const request first = at.change("a");
  CHECK(at.run({first, first, at.change("b", "k"), at.change("b", "k")})[3].text == "2");
  CHECK(at.retry(first).text == "1");
  CHECK(at.run({first})[0].type == reply_type::retry);
  CHECK(at.run({first})[0].text == "1");
  at.wait(45s);
  CHECK(at.retry(first).type == reply_type::forgotten);
  CHECK(at.read().text == "ab");
}

TEST_CASE("an erasure removes the state and the responses, and a retry doesn't restore them") {
  holder_fixture at;
  const request old = at.change("secret");
  at.run({old});
  at.apply("keyed", "k");
  const request erasure = at.change("", "erase");
  const auto got = at.run({at.change("mute", "m"), erasure, at.change("keyed", "k")});
  CHECK(got[1].type == reply_type::succeeded);
  CHECK(got[2].type == reply_type::forgotten);
  CHECK(at.store.state == "");
  for (const auto& [name, each] : at.store.responses)
    CHECK(each.bytes.empty() == (name != "key:erase"));
  CHECK(at.retry(old).type == reply_type::forgotten);
  CHECK(at.apply("mute", "m").type == reply_type::forgotten);
  CHECK(at.apply("new").text == "3");
  CHECK(at.apply("", "erase").type == reply_type::succeeded);
  CHECK(at.read().text == "new");
}

TEST_CASE("an erasure that is retried after a later erasure succeeds without deleting newer data") {
  holder_fixture at;
  const request first = at.change("");
  at.run({first});
  at.apply("");
  at.apply("new");
  CHECK(at.retry(first).type == reply_type::succeeded);
  CHECK(at.read().text == "new");

  // An erased response doesn't show what its key was used for, so success can't be assumed.
  at.apply("a", "k");
  at.apply("");
  CHECK(at.apply("", "k").type == reply_type::forgotten);
}

TEST_CASE("a tenant that was erased, or whose only change failed, leaves no rows after a minute") {
  for (const bool is_erased : {true, false}) {
    holder_fixture at;
    at.apply(is_erased ? "a" : "throw");
    if (is_erased) at.apply("");
    at.wait(59'999ms);
    CHECK(at.store.version != 0);
    at.wait(1ms);
    CHECK(at.store.version == 0);
    CHECK(at.store.responses.empty());
    CHECK(at.apply("b").text == "1");
    CHECK_FALSE(at.has_notice(holder::notice::kind::rollback));
  }
}

TEST_CASE(
    "a former holder's first write never restores an erased tenant, however late it arrives") {
  for (const milliseconds delay : {0ms, 59'999ms, 60'000ms, 3'000'000ms}) {
    holder_fixture former, at;
    request long_lived = former.change("old");
    long_lived.expires += 1h;
    REQUIRE(former.prepare({long_lived}));
    at.last_number = 100;
    at.apply("a");
    at.apply("");
    at.wait(delay);
    CHECK_FALSE(at.store.save(former.machine->write()));
  }
}

TEST_CASE("a state that can't be decoded is changed only by an erasure or a repair") {
  holder_fixture at;
  at.apply("v2");
  at.move();
  CHECK(at.apply("a", "k").type == reply_type::undecodable);
  CHECK(at.read().type == reply_type::undecodable);
  CHECK(at.has_notice(holder::notice::kind::undecodable));
  CHECK(at.store.state == "v2");
  if (GENERATE(true, false))
    CHECK(at.apply("").type == reply_type::succeeded);
  else
    at.store.state = "";
  CHECK(at.apply("a", "k").text == "1");
}

TEST_CASE("an erasure never calls the factory") {
  holder_fixture at;
  at.apply("a");
  int calls = 0;
  at.make = [&](const std::string& key, std::string_view stored) {
    ++calls;
    return make_tenant<notebook>(key, stored);
  };
  if (GENERATE(true, false)) at.move();
  CHECK(at.apply("").type == reply_type::succeeded);
  CHECK(at.store.state == "");
  CHECK(calls == 0);
  CHECK(at.apply("b").text == "1");
  CHECK(calls == 1);
}

TEST_CASE("a batch of slow changes is saved after 50 ms, and no change starts after its deadline") {
  static std::uint64_t clock = 0;
  struct slow final : tenant {
    explicit slow(std::string_view) {}
    result<std::string> change(std::string_view) override { return std::to_string(clock += 20); }
    result<std::string> read(std::string_view) const override { return ""; }
    std::string encode() const override { return "slow"; }
  };
  holder_fixture at;
  at.make = make_tenant<slow>;
  at.now.read_steady = [] { return clock; };
  std::vector<request> batch;
  while (batch.size() < 10)
    batch.push_back(at.change("a"));
  batch[1].deadline = clock + 20;
  const auto got = at.run(batch);
  CHECK(got.size() == 4);
  CHECK(got.at(1).type == reply_type::needs_clock_reading);
  CHECK(at.store.responses.size() == 3);
  CHECK(at.machine->batch() == batch);
}

TEST_CASE(
    "a state store rollback is detected even if no store call fails and later saves succeed") {
  rollback_watch watch;
  std::map<std::string, state_record> store;
  int losses = 0;
  for (int second = 1; second < 20; ++second) {
    if (second == 10) store.clear();
    const std::string key = std::to_string(second);
    store[key] = {second};
    watch.saved({key, second, store_time::max()});
    const record_version expected = watch.next_probe().value();
    losses += watch.probed(expected, store[expected.key]) == rollback_watch::finding::loss;
  }
  CHECK(losses == 1);
}

TEST_CASE(
    "after a store error, rollback detection verifies the last save that preceded the error") {
  rollback_watch watch;
  watch.saved({"long before", 11});
  watch.saved({"before", 22});
  watch.failed();
  watch.saved({"after", 33});
  watch.failed();
  const record_version expected = watch.next_probe().value();
  CHECK(expected.key == "before");
  CHECK(watch.probed(expected, {23}) == rollback_watch::finding::nothing);
  CHECK(watch.next_probe().value().key == "after");
  CHECK(watch.probed(expected, {21}) == rollback_watch::finding::loss);
}

TEST_CASE(
    "rollback detection verifies the newest loaded record, and doesn't report an expired one as "
    "lost") {
  rollback_watch watch;
  for (const std::int64_t version : {20, 30, 0, 10})
    watch.loaded({std::to_string(version), version, store_time(30s)});
  const auto probe = [&](std::int64_t version, store_time time) {
    return watch.probed(record_version(watch.next_probe().value()),
                        {.version = version, .time = time});
  };
  CHECK(probe(20, store_time(2s)) == rollback_watch::finding::nothing);
  CHECK(watch.next_probe().value().key == "30");
  CHECK(probe(30, store_time(100s)) == rollback_watch::finding::nothing);
  if (GENERATE(true, false))
    CHECK(probe(0, store_time(102s)) == rollback_watch::finding::loss);
  else
    CHECK(probe(0, store_time(200s)) == rollback_watch::finding::unknown);
}

TEST_CASE("a member serves tenants only if the state store has the expected cluster name and id") {
  store_health store("shop");
  const auto open = [&](const state_group& found, result<std::string> group_id) {
    return store.opened(found, store.must_compare(found) ? std::optional(group_id) : std::nullopt);
  };
  const result<std::string> five = "5", timed_out = lifering::failure(errc::timed_out, "silence");
  CHECK(store.abstains());
  open({"shop", 5}, timed_out);
  CHECK(store.error_message().ends_with("store id from the lease store: silence"));
  open({"other", 5}, five);
  CHECK(store.error_message().find("cluster \"other\", but this member is in cluster \"shop\"") !=
        std::string::npos);
  open({"shop", 6}, five);
  CHECK(store.error_message().find("found 6, expected 5") != std::string::npos);
  CHECK_FALSE(store.may_serve());

  CHECK_FALSE(open({"shop", 5}, five));
  CHECK_FALSE(store.must_compare({"shop", 5}));
  CHECK(open({"shop", 5, 1}, five));  // A new edition.
  store.note_lease_store_rollback();
  CHECK_FALSE(open({"shop", 5, 1}, timed_out));
  CHECK_FALSE(store.abstains());
  open({"shop", 5, 1}, "6");
  CHECK(store.abstains());
}

TEST_CASE(
    "after a lease store rollback, a member keeps verifying the state store's id for a limited "
    "time") {
  store_health store("shop");
  const auto check_at = [&](base::duration time) {
    store.opened({"shop", 5}, "5");
    store.checked(base::time_point(time), "");
  };
  check_at(1s);
  store.note_lease_store_rollback();
  check_at(50s);  // A second loss may have gone unreported.
  check_at(70s);
  CHECK(store.must_compare({"shop", 5}));
  check_at(72s);
  CHECK_FALSE(store.must_compare({"shop", 5}));
}

TEST_CASE(
    "a member registers its state store's id for the cluster only if it knows of no established "
    "id") {
  store_health store("shop");
  CHECK(store.id_to_register({"shop", 6}, {}, true) == "6");
  CHECK(store.id_to_register({"shop", 6}, {"5"}, true) == "5");
  CHECK(store.id_to_register({"shop", 6}, {"5"}, false) == "5");
  CHECK(store.id_to_register({"shop", 6}, {}, false) == "");

  // Waiting for the join is not an error.
  store.opened({"shop", 6}, lifering::failure(errc::timed_out, "silence"));
  store.opened({"shop", 6}, "");
  CHECK(store.abstains());
  CHECK(store.error_message() == "");
  CHECK(store.pause(false, 0ms) == store_health::retry_interval);

  store.opened({"shop", 6}, "5");
  store.opened({"shop", 6}, lifering::failure(errc::timed_out, "silence"));
  CHECK(store.group_id() == "5");
  CHECK(store.id_to_register({"shop", 6}, {}, true) == "5");
}

TEST_CASE(
    "if peers advertise different state store ids, a member prefers the id of the store that it "
    "uses") {
  const store_health store("shop");
  const std::set<std::string> from_peers{"5", "6", "7"};
  CHECK(store.id_to_register({"shop", 6}, from_peers, true) == "6");
  CHECK(store.id_to_register({"shop", 6}, from_peers, false) == "6");
  CHECK(from_peers.contains(store.id_to_register({"shop", 8}, from_peers, true)));
}

TEST_CASE("cleanup of expired data runs a fifth of the time, but never pauses for more than 2 s") {
  store_health store("shop");
  store.opened({"shop", 5}, "5");
  CHECK(store.pause(false, 10ms) == 2s);
  CHECK(store.pause(true, 10ms) == 40ms);
  CHECK(store.pause(true, 3s) == 2s);
}

TEST_CASE("a member hands off its tenants only while the store fails for it but works for a peer") {
  store_health store("shop");
  store.opened({"shop", 5}, "5");
  const auto at = [](milliseconds time) { return time_point(time); };
  store.checked(at(8s), "");
  CHECK(store.works(at(10s)));
  CHECK_FALSE(store.works(at(11s)));
  store.checked(at(10s), "down");
  CHECK_FALSE(store.must_query_peers(at(12'999ms)));
  CHECK(store.must_query_peers(at(13s)));
  store.checked(at(60s), "down");
  store.note_working_peer();  // The store has recovered for all members.
  store.checked(at(61s), "");
  store.checked(at(70s), "down");
  CHECK_FALSE(store.abstains());

  store.note_working_peer();
  store.checked(at(74s), "down");
  store.checked(at(80s), "");
  store.checked(at(84'999ms), "");
  CHECK(store.abstains());
  store.checked(at(85s), "");
  CHECK_FALSE(store.abstains());
}

TEST_CASE("a response and a state may have exactly the size of their limits") {
  for (const std::size_t excess : {0U, 1U}) {
    const reply_type expected = excess == 0 ? reply_type::succeeded : reply_type::too_large;
    CHECK(holder_fixture({.max_request_size = 100'000 - excess}).apply("talk").type == expected);
    CHECK(holder_fixture({.max_state_size = 1024}).apply(std::string(1024 + excess, 'x')).type ==
          expected);
  }
  CHECK(holder_fixture().apply("talk").text ==
        "the response is too large: 100000 bytes, but max_request_size is 65536");
}

TEST_CASE("a request is executed only if it is addressed to this member and has not expired") {
  holder_fixture at;
  const auto reply_with = [&](void (*spoil)(request&)) {
    request change = at.change("a");
    spoil(change);
    return at.run({change})[0].type;
  };
  CHECK(reply_with([](request& given) { given.holder += 2; }) == reply_type::needs_clock_reading);
  CHECK(reply_with([](request& given) { given.deadline -= 15'000; }) ==
        reply_type::needs_clock_reading);
  CHECK(reply_with([](request& given) { given.deadline -= 14'999; }) == reply_type::succeeded);
}

TEST_CASE(
    "when reloading a tenant, a holder reports a rolled-back state or a factory that returns "
    "null") {
  holder_fixture at;
  at.apply("a");
  const model_store backup = at.store;
  at.apply("b");
  at.store = backup;
  at.now.reloads = 1;  // So the tenant is loaded again, once.
  CHECK(at.read().text == "a");
  CHECK(at.has_notice(holder::notice::kind::rollback));
  CHECK(at.machine->read_inline("", at.now));

  at.make = [](const std::string&, std::string_view) { return nullptr; };
  at.now.reloads = 2;
  CHECK(at.read().text.ends_with("\"acme\": the tenant_factory returned null"));
}

TEST_CASE(
    "a member serves its own tenants, redirects to the holder, or replies with the reason it "
    "can't") {
  const auto reply_to = [](const location& found, const serving_state& self) {
    const reply made = route(found, self).value_or(reply{reply_type::succeeded, "served"});
    return std::pair(made.type, made.text);
  };
  const location here{true}, there{false, "b", "10.0.0.2:9946"};
  const location nowhere{.error = lifering::failure(errc::timed_out, "no lease")};
  const serving_state misconfigured{false, false, "wrong store"};
  using enum reply_type;
  using expected = std::pair<reply_type, std::string>;
  CHECK(reply_to(here, {}) == expected(succeeded, "served"));
  CHECK(reply_to(here, {.is_stopped = true}) == expected(stopped, stopped_text));
  CHECK(reply_to(here, {.may_serve = false}) == expected(retry, unverified_text));
  CHECK(reply_to(here, misconfigured) == expected(retry, "wrong store"));
  CHECK(reply_to(there, misconfigured) == expected(redirect, "10.0.0.2:9946"));
  CHECK(reply_to({false, "b"}, {}).second.starts_with("member \"b\" holds the tenant but has not"));
  CHECK(reply_to(nowhere, {}) == expected(retry, "no lease"));
  CHECK(reply_to(nowhere, misconfigured) == expected(retry, "wrong store"));
  CHECK(reply_to({.error = lifering::failure(errc::stopped, "left")}, {}) ==
        expected(stopped, "left"));
}

const tenants_options defaults;

/// Runs one request, to which this member and the member "b" always give the same replies. Returns
/// the milliseconds and the address of each attempt, followed by the result.
std::string attempts_for(const reply& local, const std::optional<reply>& remote,
                         milliseconds timeout) {
  caller calls(1, defaults);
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
    if (calls.out().results.empty() && calls.out().attempts.empty()) now = calls.next_deadline();
  }
  const result<std::string>& outcome = calls.out().results[0].outcome;
  return text + (outcome ? *outcome : outcome.message().substr(outcome.message().find(": ") + 2));
}

TEST_CASE(
    "a forwarding member retries with backoff only after an error, and reports why a request timed "
    "out") {
  const reply to_b{reply_type::redirect, "b"}, no_lease{reply_type::retry, "no lease"};
  const std::pair<std::string, std::string> cases[] = {
      {attempts_for(to_b, reply{reply_type::succeeded, "yes"}, 1s), "0 0b yes"},
      {attempts_for(to_b, std::nullopt, 2s), "0 0b 1000 no response from the tenant's holder at b"},
      {attempts_for(no_lease, std::nullopt, 201ms), "0 20 60 120 200 no lease"},
      {attempts_for(to_b, no_lease, 60ms), "0 0b 20 20b no lease"},
      {attempts_for(to_b, reply{reply_type::stopped, "left"}, 60ms), "0 0b 20 20b left"},
      {attempts_for({reply_type::stopped, "x: left"}, std::nullopt, 1s), "0 left"},
      {attempts_for(to_b, to_b, 21ms),
       "0 0b 0b 0b 0b 0b 0b 20 20b 20b 20b 20b 20b 20b members disagree about which member holds "
       "the tenant"},
      {attempts_for(to_b, reply{reply_type::succeeded, "yes", {}, 2}, 20ms),
       "0 0b b sent a response for a different request"}};
  for (const auto& [actual, expected] : cases)
    CHECK(actual == expected);
}

TEST_CASE("a caller resends only after a connection has failed, or the holder has changed") {
  caller calls(1, defaults);
  calls.begin({operation::change, "acme", "body"}, 1h, {});
  time_point now{};
  // The addresses to which the request is sent if this member redirects it to the given holder.
  const auto sent_after_lookup = [&](const std::string& holder_address) {
    calls.advance(now += 1s);
    calls.out() = {};
    calls.handle_reply(1, "", {reply_type::redirect, holder_address}, now);
    return calls.out().attempts.empty() ? "" : calls.out().attempts.at(0).address;
  };
  CHECK(sent_after_lookup("b") == "b");
  CHECK(calls.out().attempts.back().req.body == "");  // It only fetches a clock reading.
  calls.handle_reply(1, "b", {reply_type::needs_clock_reading, "", {7, 0, store_time(1s)}, 1, 1},
                     now);
  CHECK(calls.out().attempts.back().req.body == "body");
  CHECK(sent_after_lookup("b") == "");
  CHECK(sent_after_lookup("c") == "c");
  CHECK(sent_after_lookup("b") == "");
  calls.handle_failure(1, "b", "closed", true, now);
  CHECK(sent_after_lookup("b") == "b");
  CHECK(calls.out().attempts.back().req.is_retry);
  CHECK(sent_after_lookup("c") == "");
}

TEST_CASE(
    "a change fails with errc::unreachable instead of errc::busy if an earlier attempt may be "
    "applied") {
  const operation type = GENERATE(operation::change, operation::read);
  caller calls(1, defaults);
  calls.begin({type, "acme"}, 15s, {});
  const auto from_b = [&](reply got) {
    got.caller = got.number = 1;
    calls.handle_reply(1, "b", got, time_point(1s));
  };
  calls.handle_reply(1, "", {reply_type::redirect, "b"}, {});
  const auto send_again = [&] {
    calls.advance(time_point(500ms));
    calls.handle_reply(1, "", {reply_type::redirect, "b"}, time_point(500ms));
  };
  std::error_code expected = errc::busy;
  SECTION("the first attempt is rejected") {}
  SECTION("an earlier attempt was never sent") {
    calls.handle_failure(1, "b", "refused", false, {});
    send_again();
  }
  SECTION("an earlier attempt got no reply") {
    calls.handle_failure(1, "b", "closed", true, {});
    send_again();
    if (type == operation::change) expected = errc::unreachable;
  }
  calls.out() = {};
  from_b({reply_type::busy, "it is overloaded"});
  calls.advance(time_point(14s));
  CHECK(calls.out().attempts.empty());
  CHECK(calls.out().results.at(0).outcome.error() == expected);
  CHECK(calls.out().results.at(0).outcome.message().ends_with("because it is overloaded"));
}

TEST_CASE(
    "after a busy reply, a member stops retrying the request but waits for the attempts in "
    "flight") {
  caller calls(1, defaults);
  calls.begin({operation::change, "acme"}, 15s, {});
  calls.advance(time_point(1s));
  REQUIRE(std::exchange(calls.out().attempts, {}).size() == 2);
  calls.handle_reply(1, "", {reply_type::busy, "it is overloaded"}, time_point(1s));
  calls.advance(time_point(10s));
  CHECK(calls.out().attempts.empty());
  CHECK(calls.out().results.empty());
  const bool is_applied = GENERATE(true, false);
  calls.handle_reply(1, "", {is_applied ? reply_type::succeeded : reply_type::retry},
                     time_point(10s));
  CHECK(calls.out().results.at(0).outcome.error() == (is_applied ? std::error_code() : errc::busy));
  CHECK(calls.out().results.at(0).latency == 10s);
}

TEST_CASE(
    "a request with an expired timeout is never sent, and an unlimited timeout is capped at an "
    "hour") {
  for (const milliseconds timeout : {0ms, -1ms, milliseconds::min()}) {
    caller calls(1, defaults);
    calls.begin({operation::change, "acme"}, timeout, {});
    CHECK(calls.out().attempts.empty());
    CHECK(calls.out().results.at(0).outcome.error() == errc::timed_out);
  }
  caller calls(1, defaults);
  calls.begin({operation::change, "acme"}, milliseconds::max(), time_point(1s));
  CHECK(calls.out().attempts.at(0).deadline == time_point(1h + 1s));
}

TEST_CASE("a request that expires at its holder just before its deadline is not resent") {
  const bool is_late = GENERATE(true, false);
  const clock_reading of_b{7, 0, store_time(1s)};
  caller calls(1, defaults);
  calls.cache_clock_reading("b", of_b, {});
  calls.begin({operation::change, "acme", "body"}, 640ms, {});
  calls.handle_reply(1, "", {reply_type::redirect, "b"}, {});
  calls.out() = {};
  calls.handle_reply(1, "b", {reply_type::needs_clock_reading, "", of_b, 1, 1},
                     time_point(is_late ? 620ms : 619ms));
  calls.advance(time_point(640ms));
  CHECK(calls.out().attempts.empty() == is_late);
  CHECK(calls.out().results.at(0).outcome.error() == errc::timed_out);
}

TEST_CASE("each final reply maps to its documented error code") {
  const std::pair<reply_type, std::error_code> cases[] = {
      {reply_type::threw, errc::internal_error},
      {reply_type::too_large, errc::message_too_large},
      {reply_type::undecodable, errc::undecodable_state},
      {reply_type::forgotten, errc::not_found},
      {reply_type::key_reused, errc::idempotency_key_reused}};
  for (const auto& [type, code] : cases)
    CHECK(result_of({type, "why"}, {}).error() == code);
}

TEST_CASE(
    "a rejection keeps its code, and can't be mistaken for a success or for a lifering error") {
  const std::array listed{&std::iostream_category()};
  const auto received = [&](std::error_code sent) {
    const reply made{.type = reply_type::rejected, .code = {sent.value(), sent.category().name()}};
    const std::error_code got = result_of(made, listed).error();
    CHECK(tenants::is_rejection(got));
    return got;
  };
  for (const std::error_code code :
       {make_error_code(std::errc::permission_denied), make_error_code(std::io_errc::stream)})
    CHECK(received(code) == code);
  CHECK(received(errc::timed_out).value() == static_cast<int>(errc::timed_out));
  CHECK(received(errc::timed_out).category().name() == std::string("lifering.rejection"));
  received({});
  CHECK_FALSE(tenants::is_rejection({}));
  CHECK_FALSE(tenants::is_rejection(errc::internal_error));
}

TEST_CASE(
    "a member limits the total size of its pending requests, both per tenant and across all "
    "tenants") {
  const tenants_options options{.max_queue_size = 2048};
  caller calls(1, options);
  const auto rejection_for = [&](const std::string& key) {
    calls.out() = {};
    calls.begin({operation::read, key}, 1s, {});
    return calls.out().results.empty() ? "" : calls.out().results[0].outcome.message();
  };
  CHECK(rejection_for("acme") + rejection_for("acme") == "");
  CHECK(
      rejection_for("acme") ==
      "too many pending requests for tenant \"acme\" (max_queue_size is 2048 bytes); retry later");
  for (int key = 2; key < 128; ++key)
    REQUIRE(rejection_for(std::to_string(key)) == "");
  CHECK(rejection_for("new") ==
        "too many pending requests for all tenants combined (max_queue_size is 2048 bytes); retry "
        "later");
  calls.end(1, "", {});
  CHECK(rejection_for("acme") == "");
}

TEST_CASE(
    "a member caches the holder's time for 10 s, and converts request deadlines to the holder's "
    "clock") {
  caller calls(1, defaults);
  const auto attempt_at = [&](milliseconds now) {
    calls.begin({operation::change, "acme"}, 6400ms, time_point(now));
    return calls.out().attempts.back().req;
  };
  CHECK(attempt_at(20s).holder == 0);
  calls.handle_reply(1, "", {reply_type::succeeded, "", {7, 500, store_time(100s)}},
                     time_point(20s));
  const request first = attempt_at(26'400ms);
  CHECK(std::tuple(first.holder, first.deadline, first.expires, first.is_retry) ==
        std::tuple(7U, 500U + 12'600, store_time(100s + 12'800ms + 30s), false));

  calls.cache_clock_reading("", {7, 500, store_time(900s)}, time_point(20s));
  calls.advance(time_point(27'400ms));
  CHECK(calls.out().attempts.back().req.is_retry);
  CHECK(calls.out().attempts.back().req.expires == first.expires);
  CHECK(attempt_at(29'999ms).holder == 7);
  CHECK(attempt_at(30s).holder == 0);
}

TEST_CASE(
    "a request fails after two holders crash on it, but any number of holders may ask for a "
    "retry") {
  const bool crashes = GENERATE(true, false);
  caller calls(1, defaults);
  calls.begin({GENERATE(operation::change, operation::read), "acme"}, 1h, {});
  // Each holder lasts until it gets the request with its clock reading. The third is the caller
  // itself.
  std::uint64_t current = 11;
  for (time_point now{}; calls.out().results.empty() && current < 20; calls.advance(now)) {
    for (const auto& [address, req, deadline] : std::exchange(calls.out().attempts, {})) {
      const std::string holder_address = current == 13 ? ""
                                         : crashes     ? "restarting"
                                                       : std::to_string(current);
      reply got{reply_type::needs_clock_reading, "", {current, 0, store_time(1s)}, 1, 1};
      if (address != holder_address) {
        got = {reply_type::redirect, holder_address, {13, 0, store_time(1s)}};
      } else if (req.holder == current) {
        ++current;
        if (crashes) {
          calls.handle_failure(1, address, "closed", true, now);
          continue;
        }
        got.type = reply_type::retry;
      }
      calls.handle_reply(1, address, got, now);
    }
    if (calls.out().results.empty() && calls.out().attempts.empty()) now = calls.next_deadline();
  }
  CHECK(current == (crashes ? 13 : 20));
  if (crashes) CHECK(calls.out().results.at(0).outcome.error() == errc::unreachable);
}

}  // namespace
}  // namespace lifering_test::tenancy
