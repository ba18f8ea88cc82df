// Without encryption anybody can forge packets. One of them may disturb the cluster for a moment,
// but must have no lasting or multiplied effect.
#include <string>
#include <utility>
#include <vector>

#include "support/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// Whom a forged datagram seems to come from.
enum class disguise : std::uint8_t { none, members_name, members_name_and_address };

disguise any_disguise() {
  return GENERATE(disguise::none, disguise::members_name, disguise::members_name_and_address);
}

/// A settled cluster of six, and somebody who knows all its names and numbers. The forger poses as
/// member 0, and its victim is member 2.
struct forged_cluster : test_cluster {
  static constexpr std::size_t victim = 2;
  const endpoint forger = *endpoint::parse("192.0.2.9:9000");
  const disguise posing;

  explicit forged_cluster(disguise as) : test_cluster(6), posing(as) {
    form();
    run_for(5s);
  }

  packet forged(std::vector<update> updates, body content = {}) {
    packet made;
    made.from.name = posing == disguise::none ? "nobody" : name(0);
    made.from.epoch = machine(0).self()->epoch;
    made.updates = std::move(updates);
    made.body = std::move(content);
    return made;
  }

  void send_to(std::size_t receiver, const packet& content) {
    inject(receiver, posing == disguise::members_name_and_address ? at(0).address : forger,
           content);
  }

  record_fields victims_record() { return fields_of(*machine(victim).self()); }

  update accusation(update_kind kind, std::uint64_t epoch, std::uint64_t incarnation) {
    update made;
    made.kind = kind;
    made.name = name(victim);
    made.epoch = epoch;
    made.incarnation = incarnation;
    made.accuser = name(0);
    made.accuser_epoch = machine(0).self()->epoch;
    made.accuser_count = 3;
    made.failures = 6;
    return made;
  }

  bool is_whole() {
    view_row row;
    for (std::size_t i = 0; i < size(); ++i) {
      if (!machine(i).find_member(name(victim), row) || *row.subject != *machine(victim).self())
        return false;
    }
    return all_see(size()) && same_view() &&
           count(victim, event_kind::superseded, name(victim)) == 0;
  }
};

update claim_alive(const record_fields& fields) {
  update made;
  made.subject = make_record(fields);
  made.incarnation = fields.incarnation;
  return made;
}

}  // namespace

TEST_CASE("forged failures hold no healthy member down", "[swim][forgery]") {
  forged_cluster v(any_disguise());
  const std::size_t receiver = GENERATE(1u, 2u);
  for (int i = 0; i < 3; ++i) {
    const record_fields own = v.victims_record();
    v.send_to(receiver, v.forged({v.accusation(update_kind::failed, own.epoch, own.incarnation)}));
    v.run_for(3s);
    CHECK(v.is_whole());
  }
  CHECK(v.machine(v.victim).stats().refutations == 3);
  CHECK(v.machine(v.victim).stats().hold_downs == 0);
}

TEST_CASE("no process stops for a forger that claims its name and answers pings",
          "[swim][forgery]") {
  forged_cluster v(any_disguise());
  record_fields namesake = v.victims_record();
  namesake.epoch = make_epoch(generation_of(namesake.epoch) + 1, 77);
  namesake.address = v.forger;
  std::vector<std::pair<std::size_t, std::uint64_t>> pings;
  v.outside = [&](std::size_t from, const endpoint&, const packet& sent) {
    if (const auto* asked = std::get_if<ping>(&sent.body))
      pings.emplace_back(from, asked->sequence);
  };
  v.send_to(GENERATE(1u, 2u), v.forged({claim_alive(namesake)}));
  for (int step = 0; step < 500; ++step) {
    for (const auto& [asker, sequence] : std::exchange(pings, {})) {
      packet answer;
      answer.from.name = namesake.name;
      answer.from.epoch = namesake.epoch;
      answer.body = ack{sequence};
      v.inject(asker, v.forger, answer);
    }
    v.run_for(20ms);
  }
  CHECK(v.is_whole());
}

TEST_CASE("a member outlives the highest forged numbers, and later members accept it",
          "[swim][forgery]") {
  forged_cluster v(disguise::members_name_and_address);
  const record_fields own = v.victims_record();
  std::vector<update> lies;
  const std::size_t receiver = GENERATE(1u, 2u);
  const update_kind kind = GENERATE(update_kind::suspect, update_kind::failed, update_kind::left);
  SECTION("incarnations") {
    lies.push_back(v.accusation(kind, own.epoch,
                                GENERATE(incarnation_max / 2, incarnation_max, ~std::uint64_t{0})));
  }
  SECTION("generations, raised step by step") {
    for (std::uint64_t step = 1; step <= 20; ++step)
      lies.push_back(v.accusation(kind, make_epoch(step * generation_window, 1), 1));
  }
  v.send_to(receiver, v.forged(lies));
  v.run_for(5s);
  CHECK(v.is_whole());
  v.join(v.add("late"), 0);
  CHECK(v.run_until([&] { return v.is_whole(); }, 5s));
  v.crash(v.victim);
  v.restart(v.victim);
  v.join(v.victim, 0);
  CHECK(v.run_until([&] { return v.is_whole(); }, 5s));
}

TEST_CASE("a forged datagram makes the cluster send a third party at most five times its size",
          "[swim][forgery]") {
  forged_cluster v(any_disguise());
  record_fields lie = v.victims_record();
  lie.address = *endpoint::parse("198.51.100.1:53");
  packet forged = v.forged({});
  SECTION("as the forger's own address") {
    lie.name = forged.from.name = "nobody";
    lie.epoch = forged.from.epoch;
    forged.updates.assign(GENERATE(1u, 20u), claim_alive(lie));
  }
  SECTION("as the address of invented members") {
    for (int i = 0; i < 30; ++i) {
      lie.name = std::to_string(i);
      forged.updates.push_back(claim_alive(lie));
    }
  }
  SECTION("as a member's new address") {
    ++(GENERATE(true, false) ? lie.incarnation : lie.epoch);
    forged.updates.push_back(claim_alive(lie));
  }
  SECTION("as the address of a failed member") {
    lie.name = "gone";
    forged.body = view_delta{{{make_record(lie), lie.incarnation, member_state::failed}}, {}};
  }
  SECTION("as the target of an indirect probe") {
    forged.body = ping_request{1, lie.name, lie.epoch, lie.address, 500};
  }
  std::size_t bytes = 0;
  v.outside = [&](std::size_t, const endpoint& to, const packet& sent) {
    if (to == lie.address) bytes += size_bound(sent);
  };
  v.send_to(1, forged);
  v.run_for(60s);
  CHECK(bytes <= 5 * size_bound(forged));
  CHECK(v.is_whole());
}

TEST_CASE("a forged name brings its owner at most one datagram", "[swim][forgery]") {
  forged_cluster v(disguise::members_name);
  for (std::uint64_t i = 0; i < 20; ++i)
    v.command(1, send_command{command_id{100 + i}, "", false, std::string(600, 'b')});
  v.run_for(10s);
  view_delta wants_all;
  for (std::size_t i = 0; i < v.size(); ++i)
    wants_all.wanted.push_back(hash_bytes(v.name(i)));
  const std::vector<body> requests{broadcast_pull{v.name(1), v.machine(1).self()->epoch, 0},
                                   view_compare{{1}}, view_summary{1, {0}, {}, {}}, wants_all,
                                   ping{1, v.name(1), v.machine(1).self()->epoch}};
  const std::uint64_t exchanges = v.machine(1).stats().syncs_started;
  for (const body& request : requests) {
    packet forged = v.forged({}, request);
    forged.from.known_members = 1;  // Claims to lack the whole view.
    std::size_t datagrams = 0;
    v.filter = [&](std::size_t, std::size_t, const packet&) { return ++datagrams > 0; };
    v.send_to(1, forged);
    v.filter = nullptr;
    CHECK(datagrams == (std::holds_alternative<broadcast_pull>(request) ? 1 : 0));
  }
  CHECK(v.machine(1).stats().syncs_started == exchanges);
}

TEST_CASE("forged broadcast numbers suppress no later broadcast", "[swim][forgery]") {
  forged_cluster v(any_disguise());
  record_fields lie = v.victims_record();
  packet forged = v.forged({});
  const std::uint64_t number = GENERATE(1u, 60u, 1'000'000u);
  forged.broadcasts.push_back({lie.name, lie.epoch, number, "forged"});
  if (GENERATE(true, false)) {
    ++lie.incarnation;
    lie.broadcasts = number;
    forged.updates.push_back(claim_alive(lie));
  }
  v.send_to(1, forged);
  v.run_for(20s);
  v.command(v.victim, send_command{command_id{100}, "", false, "real"});
  v.run_for(2s);
  for (const std::size_t receiver : {0u, 1u, 3u, 4u, 5u}) {
    REQUIRE_FALSE(v.at(receiver).messages.empty());
    CHECK(v.at(receiver).messages.back().payload == "real");
  }
}

TEST_CASE("a query that changes a member counts only on a stream", "[swim][forgery]") {
  config settings;
  settings.needs_stream = [](const query_request& asked) { return asked.topic == "change"; };
  test_cluster v(2, settings);
  v.form();
  const auto is_delivered = [&v](const std::string& topic) {
    packet forged;
    forged.from = v.machine(1).updates_within(0).from;
    forged.body = query_request{77, hash_bytes(v.name(0)), topic, ""};
    effects out;
    v.machine(0).handle(v.now(), packet_received{v.at(1).address, forged}, out);
    return std::ranges::any_of(out.list(), [](const effect& each) {
      return std::holds_alternative<query_received>(each);
    });
  };
  CHECK_FALSE(is_delivered("change"));
  CHECK(is_delivered("read"));
}
