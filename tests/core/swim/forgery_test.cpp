// Without encryption anybody can forge packets. One of them may disturb the cluster for a moment,
// but must have no lasting or multiplied effect.
#include <string>
#include <utility>
#include <vector>

#include "support/assertions/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

/// The identity that a forged datagram claims.
enum class disguise : std::uint8_t { none, members_name, members_name_and_address };

disguise any_disguise() {
  return GENERATE(disguise::none, disguise::members_name, disguise::members_name_and_address);
}

/// A stable cluster of six members, and a forger who knows all its names and numbers. The forger
/// poses as member 0, and its victim is member 2.
struct forged_cluster : test_cluster {
  static constexpr std::size_t victim = 2;
  const endpoint forger = *endpoint::parse("192.0.2.9:9000");
  const disguise posing;

  explicit forged_cluster(disguise as) : test_cluster(6), posing(as) {
    form();
    run_for(5s);
  }

  packet forged(std::vector<update> updates, body content = {}) {
    packet result;
    result.from.name = posing == disguise::none ? "nobody" : name(0);
    result.from.epoch = machine(0).self()->epoch;
    result.updates = std::move(updates);
    result.body = std::move(content);
    return result;
  }

  void send_to(std::size_t receiver, const packet& content) {
    inject(receiver, posing == disguise::members_name_and_address ? at(0).address : forger,
           content);
  }

  record_fields victims_record() { return fields_of(*machine(victim).self()); }

  update accusation(update_kind kind, std::uint64_t epoch, std::uint64_t incarnation) {
    update result;
    result.kind = kind;
    result.name = name(victim);
    result.epoch = epoch;
    result.incarnation = incarnation;
    result.accuser = name(0);
    result.accuser_epoch = machine(0).self()->epoch;
    result.accuser_count = 3;
    return result;
  }

  bool is_healthy() {
    view_entry entry;
    for (std::size_t i = 0; i < size(); ++i) {
      if (!machine(i).find_member(name(victim), entry) || *entry.record != *machine(victim).self())
        return false;
    }
    return all_see(size()) && same_view() && !machine(victim).incumbent();
  }
};

update claim_alive(const record_fields& fields) {
  update result;
  result.record = make_record(fields);
  result.incarnation = fields.incarnation;
  return result;
}

}  // namespace

TEST_CASE("forged failures cause no flap damping of a healthy member", "[swim][forgery]") {
  forged_cluster cluster(any_disguise());
  const std::size_t receiver = GENERATE(1u, 2u);
  for (int i = 0; i < 3; ++i) {
    const record_fields own = cluster.victims_record();
    cluster.send_to(
        receiver,
        cluster.forged({cluster.accusation(update_kind::failed, own.epoch, own.incarnation)}));
    cluster.run_for(3s);
    CHECK(cluster.is_healthy());
  }
  CHECK(cluster.machine(cluster.victim).stats().refutations == 3);
  CHECK(cluster.machine(cluster.victim).stats().flap_dampings == 0);
}

TEST_CASE("a member recovers after a forger has claimed its name and acked pings",
          "[swim][forgery]") {
  forged_cluster cluster(any_disguise());
  record_fields rival = cluster.victims_record();
  rival.epoch = make_epoch(generation_of(rival.epoch) + 1, 77);
  rival.address = cluster.forger;
  std::vector<std::pair<std::size_t, std::uint64_t>> pings;
  cluster.on_external_datagram = [&](std::size_t from, const endpoint&, const packet& sent) {
    if (const auto* sent_ping = std::get_if<ping>(&sent.body))
      pings.emplace_back(from, sent_ping->sequence);
  };
  cluster.send_to(GENERATE(1u, 2u), cluster.forged({claim_alive(rival)}));
  for (int step = 0; step < 500; ++step) {
    for (const auto& [requester, sequence] : std::exchange(pings, {})) {
      packet reply;
      reply.from.name = rival.name;
      reply.from.epoch = rival.epoch;
      reply.body = ack{sequence};
      cluster.inject(requester, cluster.forger, reply);
    }
    cluster.run_for(20ms);
  }
  CHECK(cluster.run_until([&] { return cluster.is_healthy(); }, 30s));
}

TEST_CASE("a member recovers from forged maximum incarnations and epochs, and newcomers accept it",
          "[swim][forgery]") {
  forged_cluster cluster(disguise::members_name_and_address);
  const record_fields own = cluster.victims_record();
  std::vector<update> forged_updates;
  const std::size_t receiver = GENERATE(1u, 2u);
  const update_kind kind = GENERATE(update_kind::suspect, update_kind::failed, update_kind::left);
  SECTION("incarnations") {
    forged_updates.push_back(cluster.accusation(
        kind, own.epoch, GENERATE(max_incarnation / 2, max_incarnation, ~std::uint64_t{0})));
  }
  SECTION("generations, increased step by step") {
    for (std::uint64_t step = 1; step <= 20; ++step)
      forged_updates.push_back(
          cluster.accusation(kind, make_epoch(step * generation_window, 1), 1));
  }
  cluster.send_to(receiver, cluster.forged(forged_updates));
  cluster.run_for(5s);
  CHECK(cluster.is_healthy());
  cluster.join(cluster.add("late"), 0);
  CHECK(cluster.run_until([&] { return cluster.is_healthy(); }, 5s));
  cluster.crash(cluster.victim);
  cluster.restart(cluster.victim);
  cluster.join(cluster.victim, 0);
  CHECK(cluster.run_until([&] { return cluster.is_healthy(); }, 5s));
}

TEST_CASE("a forged datagram makes the cluster send a third party at most five times its size",
          "[swim][forgery]") {
  forged_cluster cluster(any_disguise());
  record_fields false_record = cluster.victims_record();
  false_record.address = *endpoint::parse("198.51.100.1:53");
  packet forged = cluster.forged({});
  SECTION("as the forger's own address") {
    false_record.name = forged.from.name = "nobody";
    false_record.epoch = forged.from.epoch;
    forged.updates.assign(GENERATE(1u, 20u), claim_alive(false_record));
  }
  SECTION("as the address of invented members") {
    for (int i = 0; i < 30; ++i) {
      false_record.name = std::to_string(i);
      forged.updates.push_back(claim_alive(false_record));
    }
  }
  SECTION("as a member's new address") {
    ++(GENERATE(true, false) ? false_record.incarnation : false_record.epoch);
    forged.updates.push_back(claim_alive(false_record));
  }
  SECTION("as the address of a failed member") {
    false_record.name = "gone";
    forged.body = view_delta{
        {{make_record(false_record), false_record.incarnation, member_state::failed}}, {}};
  }
  SECTION("as the address of a member's earlier processes") {
    view_delta delta;
    for (false_record.epoch = 1; false_record.epoch <= 20; ++false_record.epoch)
      delta.entries.push_back({make_record(false_record), false_record.incarnation});
    forged.body = delta;
  }
  SECTION("as the target of an indirect probe") {
    forged.body = ping_request{1, false_record.name, false_record.epoch, false_record.address, 500};
  }
  std::size_t bytes = 0;
  cluster.on_external_datagram = [&](std::size_t, const endpoint& to, const packet& sent) {
    if (to == false_record.address) bytes += size_bound(sent);
  };
  cluster.send_to(1, forged);
  cluster.run_for(60s);
  CHECK(bytes <= 5 * size_bound(forged));
  CHECK(cluster.is_healthy());
}

TEST_CASE("a packet with a forged name causes at most one datagram to the member of that name",
          "[swim][forgery]") {
  forged_cluster cluster(disguise::members_name);
  for (std::uint64_t i = 0; i < 20; ++i)
    cluster.command(1, send_command{command_id{100 + i}, "", false, std::string(600, 'b')});
  cluster.run_for(10s);
  view_delta wants_all;
  for (std::size_t i = 0; i < cluster.size(); ++i)
    wants_all.wanted.push_back(hash_bytes(cluster.name(i)));
  const std::vector<body> requests{
      broadcast_pull{cluster.name(1), cluster.machine(1).self()->epoch, 0}, view_compare{{1}},
      view_summary{1, {0}, {}, {}}, wants_all,
      ping{1, cluster.name(1), cluster.machine(1).self()->epoch}};
  const std::uint64_t exchanges = cluster.machine(1).stats().syncs_started;
  for (const body& request : requests) {
    packet forged = cluster.forged({}, request);
    forged.from.known_members = 1;  // Claims to lack the whole view.
    std::size_t datagrams = 0;
    cluster.filter = [&](std::size_t, std::size_t, const packet&) { return ++datagrams > 0; };
    cluster.send_to(1, forged);
    cluster.filter = nullptr;
    CHECK(datagrams == (std::holds_alternative<broadcast_pull>(request) ? 1 : 0));
  }
  CHECK(cluster.machine(1).stats().syncs_started == exchanges);
}

TEST_CASE("forged broadcast sequence numbers do not suppress later broadcasts", "[swim][forgery]") {
  forged_cluster cluster(any_disguise());
  record_fields false_record = cluster.victims_record();
  packet forged = cluster.forged({});
  const std::uint64_t number = GENERATE(1u, 60u, 1'000'000u);
  forged.broadcasts.push_back({false_record.name, false_record.epoch, number, "forged"});
  if (GENERATE(true, false)) {
    ++false_record.incarnation;
    false_record.broadcasts = number;
    forged.updates.push_back(claim_alive(false_record));
  }
  cluster.send_to(1, forged);
  cluster.run_for(20s);
  cluster.command(cluster.victim, send_command{command_id{100}, "", false, "real"});
  cluster.run_for(2s);
  for (const std::size_t receiver : {0u, 1u, 3u, 4u, 5u}) {
    REQUIRE_FALSE(cluster.at(receiver).messages.empty());
    CHECK(cluster.at(receiver).messages.back().payload == "real");
  }
}

TEST_CASE("a query whose topic requires a stream is dropped if it arrives in a datagram",
          "[swim][forgery]") {
  config settings;
  settings.needs_stream = [](const query_request& request) { return request.topic == "change"; };
  test_cluster cluster(2, settings);
  cluster.form();
  const auto is_delivered = [&cluster](const std::string& topic) {
    packet forged;
    forged.from = cluster.machine(1).updates_within(0).from;
    forged.body = query_request{77, hash_bytes(cluster.name(0)), topic, ""};
    effects out;
    cluster.machine(0).handle(cluster.now(), packet_received{cluster.at(1).address, forged}, out);
    return std::ranges::any_of(out.list(), [](const effect& each) {
      return std::holds_alternative<query_received>(each);
    });
  };
  CHECK_FALSE(is_delivered("change"));
  CHECK(is_delivered("read"));
}
