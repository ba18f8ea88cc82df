// Partial reports between one state machine and scripted peers, and the traffic of a large
// group.
#include "large_cache.hpp"
#include "support/assertions/catch.hpp"

namespace lifering::cache_detail {
namespace {

/// Node 1 is real. It has settled a view with the nodes 2, 3 and 4.
struct scripted_peers final : effects {
  scripted_peers() {
    for (node_id id = 1; id <= 4; ++id)
      all.members.push_back(record(id));
    for (const node_id id : {2U, 3U, 4U}) {
      members.connected(id);
      deliver_report(id, {all});
    }
    REQUIRE(members.settled());
  }

  static node_record record(node_id id) {
    const std::string name = std::to_string(id);
    return {.id = id, .name = name, .address = name, .votes = true, .lease_ms = 1000};
  }
  /// The partial report of a peer that has the same view as the real node.
  report agreement() const {
    const view& ours = members.current();
    return {.current = {ours.group_id, ours.branch, ours.round}, .digest = digest_of(ours)};
  }
  /// A partial report from the next round.
  report change(std::vector<node_record> changed, std::vector<tombstone> removed = {}) const {
    return {.current = {1, 0, members.current().round + 1, std::move(changed)},
            .tombstones = std::move(removed),
            .digest = 1};
  }
  void deliver_report(node_id from, report peer_report) {
    node.receive(from, {0, std::move(peer_report)});
    node.advance();
  }
  const report& after_reconnecting(node_id id) {
    members.connected(id);
    node.advance();
    return last.at(id);
  }

  void send(node_id to, const message& what) override {
    if (const auto* sent = std::get_if<report>(&what.body)) last[to] = *sent;
    if (const auto* envelope = std::get_if<relayed>(&what.body)) {
      std::string_view bytes = envelope->bytes;
      send(envelope->to, decode(bytes, settings).value());
    }
  }
  void complete(call_id, outcome, std::string) override {}
  void complete_many(call_id, std::vector<response>) override {}

  const node_settings settings{{}, /*shard_bits=*/2};
  view all{1, 0, 9};
  lifering_test::register_store entries;
  cache_node_stats counters;
  machine node{{settings, entries, *this, counters}, record(1)};
  cache_group& members = node.group();
  std::map<node_id, report> last;  ///< What each peer has been sent.
};

/// A node that has been in use since the time 0, and hears from no other.
struct lone_node final : effects {
  lone_node() { node.note_first_use(); }

  /// Advances the node, and returns whether it has a group then.
  bool has_group_at(instant now, const gossip_view& gossip) {
    node.set_time(now);
    node.observe(gossip);
    node.advance();
    return node.group().current().group_id != 0;
  }

  void send(node_id, const message&) override {}
  void complete(call_id, outcome, std::string) override {}
  void complete_many(call_id, std::vector<response>) override {}

  const node_settings settings{{}, /*shard_bits=*/2};
  lifering_test::register_store entries;
  cache_node_stats counters;
  machine node{{settings, entries, *this, counters}, scripted_peers::record(1)};
};

TEST_CASE("a node resends a membership change to a peer until that peer confirms it") {
  scripted_peers peers;
  peers.deliver_report(2, peers.change({peers.record(5)}));
  peers.deliver_report(2, peers.change({peers.record(6)}));
  const std::vector both{peers.record(5), peers.record(6)};
  CHECK(peers.last.at(3).current.members == both);
  CHECK(peers.after_reconnecting(3).current.members == both);
  peers.deliver_report(3, peers.agreement());
  CHECK(peers.after_reconnecting(3).current.members.empty());
  CHECK(peers.after_reconnecting(5).current == peers.members.current());

  // It has removed us, and has forgotten that since.
  peers.deliver_report(3, {.current = {1, 0, 5000, {peers.record(3)}}});
  CHECK(!peers.last.at(3).is_partial());
}

TEST_CASE(
    "a membership change completes only when every peer has confirmed it and sent its shard "
    "assignments") {
  scripted_peers peers;
  peers.deliver_report(2, peers.change({}, {{4, 9, removal_state::fenced}}));
  peers.deliver_report(2, peers.agreement());
  report peer_report = peers.agreement();
  SECTION("a peer reports another view in the same round") {
    ++peer_report.digest;
  }
  SECTION("a peer reports the previous view") {
    peer_report.digest = digest_of(peers.all);
  }
  SECTION("a peer omits its assignments") {
    peer_report.preliminary = true;
  }
  peers.deliver_report(3, peer_report);
  peers.deliver_report(2, peers.agreement());
  CHECK(!peers.members.settled());
  peers.deliver_report(3, peers.agreement());
  CHECK(peers.members.settled());
}

TEST_CASE(
    "a peer is notified of a node removal that it missed, even if its member list matched before") {
  scripted_peers peers;
  const bool is_fenced = GENERATE(false, true);
  peers.deliver_report(
      2,
      peers.change({}, {{7, 9, is_fenced ? removal_state::fenced : removal_state::unreachable}}));
  peers.deliver_report(3, peers.agreement());
  CHECK(peers.after_reconnecting(3).removes(7) == !is_fenced);

  report peer_report = peers.agreement();
  SECTION("the peer has admitted the removed node") {
    peer_report.current.members = {peers.record(7)};
    ++peer_report.digest;
    peers.deliver_report(3, peer_report);
    CHECK(peers.last.at(3).removes(7));
  }
  SECTION("the peer still waits for the removed node's lease to expire") {
    peer_report.tombstones = {{7, 9, removal_state::unreachable}};
    peers.deliver_report(3, peer_report);
    CHECK(peers.after_reconnecting(3).tombstones.at(0).fenced() == is_fenced);
  }
}

TEST_CASE(
    "an incremental membership update neither admits an unknown sender nor resolves a split "
    "brain") {
  scripted_peers peers;
  peers.members.connected(5);
  peers.deliver_report(5, peers.change({peers.record(5)}));
  CHECK(peers.members.current() == peers.all);

  report rival{.current = {2, 0, 9}, .lease = lease_state::held, .has_entries = true, .digest = 1};
  peers.deliver_report(2, rival);
  CHECK(!peers.members.must_rejoin());
  CHECK(!peers.last.at(2).is_partial());
  rival.current.members = {peers.record(2)};
  rival.digest = 0;
  peers.deliver_report(2, rival);
  CHECK(peers.members.must_rejoin());
}

TEST_CASE("a node sends a peer only the shard assignments that the peer may lack") {
  scripted_peers peers;
  const auto shards_in = [](const report& sent) {
    std::set<shard_id> shards;
    for (const assignment_batch& each : sent.assignments)
      shards.insert(each.shards.begin(), each.shards.end());
    return shards;
  };
  const auto learn = [&](const std::vector<assignment>& table) {
    report peer_report = peers.agreement();
    for (const assignment& each : table)
      peer_report.assignments.push_back({{each.shard}, each.term, each.replicas});
    peers.deliver_report(2, peer_report);
  };
  learn({{0, 1, {1}}, {0, 2, {2}}, {1, 1, {2}}, {2, 1, {4, 2}}, {3, 1, {4}}});
  CHECK(shards_in(peers.after_reconnecting(3)) == std::set<shard_id>{0});
  peers.deliver_report(2, peers.change({}, {{4, 9, removal_state::fenced}}));
  CHECK(shards_in(peers.last.at(3)) == std::set<shard_id>{2, 3});

  // Node 2 has settled first, and has taken over. Without shard 2, node 3 might do so too.
  learn({{2, 2, {2}}});
  CHECK(shards_in(peers.after_reconnecting(3)) == std::set<shard_id>{0, 2, 3});
  peers.deliver_report(2, peers.change({}));
  CHECK(shards_in(peers.last.at(3)).empty());

  // The removed node had told node 2 of a later assignment.
  learn({{3, 2, {2, 4}}});
  peers.deliver_report(2, peers.change({}));
  CHECK(shards_in(peers.last.at(3)) == std::set<shard_id>{3});

  // An assignment of the removed node is replaced before we have passed it on.
  report takeover = peers.change({});
  takeover.assignments = {{{1}, 2, {2, 4}}, {{1}, 3, {2}}};
  peers.deliver_report(2, takeover);
  CHECK(shards_in(peers.last.at(3)) == std::set<shard_id>{1});

  // A relay may lose the first report, and a newcomer that settled without it would take shard 0.
  peers.node.observe({.addresses = {"2", "3"}, .own_address = "1"});
  peers.members.disconnected(3);
  peers.node.set_time(peers.settings.lease / 2);
  for (int turn = 0; turn < 2; ++turn) {
    peers.last.clear();
    peers.deliver_report(2, peers.change({}));
    CHECK(shards_in(peers.last.at(3)) == std::set<shard_id>{0, 3});
  }
}

TEST_CASE(
    "a node takes its address, weight and pins from gossip, and its weight drops to 0 as soon as "
    "it leaves") {
  scripted_peers peers;
  gossip_view gossip{.own_address = "moved", .weight = 500};
  gossip.claims.pins = {{"tenant", 3}};
  peers.node.observe(gossip);
  const auto own = [&] { return *peers.members.current().find(1); };
  CHECK((own().address == "moved" && own().weight == 500 && own().claims == gossip.claims));
  peers.node.leave();
  CHECK((own().leaving && own().weight == 0));
}

TEST_CASE(
    "a node that finds an incompatible cache must rejoin, unless its own cache has a majority of "
    "the nodes") {
  scripted_peers peers;
  gossip_view gossip{.addresses = {"2", "3", "4", "5", "6", "7"}, .own_address = "1"};
  const bool has_only_half = GENERATE(false, true);
  if (has_only_half) gossip.addresses.insert("8");
  peers.node.observe(gossip);
  peers.members.met_incompatible_group("it differs", true);
  CHECK(peers.members.must_rejoin() == has_only_half);
}

TEST_CASE(
    "a single node abandons its cache for a separately bootstrapped two-node cache, even a younger "
    "one") {
  lone_node own;
  REQUIRE(own.has_group_at(std::chrono::hours{1}, {.may_bootstrap = true}));
  own.node.set_time(std::chrono::hours{2});
  own.node.group().connected(2);
  report rival{.current = {2, 0, 9, {scripted_peers::record(2)}},
               .lease = lease_state::held,
               .group_age = std::chrono::minutes{1}};
  own.node.receive(2, {0, rival});
  CHECK(!own.node.group().must_rejoin());
  rival.current.members.push_back(scripted_peers::record(3));
  own.node.receive(2, {0, rival});
  CHECK(own.node.group().must_rejoin());
}

TEST_CASE("a single node bootstraps a new cache exactly when its wait for other nodes times out") {
  using namespace std::chrono_literals;
  lone_node own;
  gossip_view gossip{.may_bootstrap = true};
  instant end = 2s;
  SECTION("it waits for a member without an address") {
    gossip.all_have_address = false;
  }
  SECTION("it waits for an incompatible group") {
    own.node.group().met_incompatible_group("it differs", true);
    end = 5 * own.settings.lease;
  }
  SECTION("it waits for a node that gossip has listed") {
    end = 30s;
    own.has_group_at(0s, {.addresses = {"2"}});
  }
  CHECK(!own.has_group_at(end - 1us, gossip));
  own.node.set_time(end);
  CHECK(own.node.group().bootstrap().incompatibility().empty());
  if (end == 30s)  // A node that appears only now is not waited for.
    own.node.observe({.addresses = {"3"}});
  CHECK(own.has_group_at(end, gossip));
}

TEST_CASE("a cache admits at most 1024 nodes") {
  scripted_peers peers;
  std::vector<node_record> newcomers;
  for (node_id id = 5; id <= max_nodes + 1; ++id)
    newcomers.push_back(peers.record(id));
  peers.deliver_report(2, peers.change(newcomers));
  CHECK((peers.members.contains(max_nodes) && !peers.members.contains(max_nodes + 1)));
}

TEST_CASE(
    "a node remembers at most 1024 removed nodes, and forgets the oldest even if its lease may "
    "still be valid") {
  scripted_peers peers;
  const removal_state oldest = GENERATE(removal_state::unreachable, removal_state::fenced);
  std::vector<tombstone> removed{{5000, 1, oldest, 1000}};
  for (node_id id = 100; removed.size() < max_tombstones; ++id)
    removed.push_back({id, 2, removal_state::fenced});
  peers.deliver_report(2, peers.change({}, removed));
  CHECK(peers.members.was_removed(5000));
  peers.deliver_report(2, peers.change({}, {{99, 3, removal_state::fenced}}));
  CHECK(!peers.members.was_removed(5000));
  CHECK(peers.after_reconnecting(6000).tombstones.size() == max_tombstones);
  for (const node_id id : {2U, 3U, 4U})
    peers.deliver_report(id, peers.agreement());
  CHECK(peers.members.settled());
  CHECK(peers.after_reconnecting(3).current.members.empty());
}

/// The most bytes that any node sends for a join, a crash and a leave, with 16 shards for each
/// node.
std::vector<std::size_t> costs_among(unsigned node_bits) {
  lifering_test::large_cache world(1, {{}, /*shard_bits=*/node_bits + 4});
  while (world.nodes.size() >> node_bits == 0)
    world.start();
  world.run_until_balanced();
  std::vector<std::size_t> costs;
  const auto measure = [&](auto change) {
    for (auto& each : world.nodes)
      each.bytes_sent = 0;
    change();
    world.run_for(std::chrono::seconds{1});
    world.run_until_balanced();
    costs.push_back(std::ranges::max_element(world.nodes, {}, [](auto& each) {
                      return each.bytes_sent;
                    })->bytes_sent);
  };
  measure([&] { world.start(); });
  measure([&] { world.crash(world.nodes[3]); });
  measure([&] { world.leave(world.nodes[4]); });
  return costs;
}

TEST_CASE(
    "the busiest node's traffic for a membership change grows less than quadratically with the "
    "cluster size") {
  const auto few = costs_among(3);
  const auto four_times_as_many = costs_among(5);
  for (std::size_t change = 0; change < few.size(); ++change) {
    CAPTURE(change);
    CHECK(four_times_as_many[change] < 9 * few[change]);  // The square would be 16.
  }
}

TEST_CASE(
    "losing the first node during a mass start causes little traffic with the default number of "
    "shards",
    "[long]") {
  using namespace std::chrono_literals;
  lifering_test::large_cache world(1, {{.replicas = 2, .move_bytes_per_second = 1}});
  auto& first = world.start();
  world.run_until_balanced();
  // These entries use up the rate limit, so the node still owns all shards when it stalls.
  for (shard_id id = 0; id < 256; ++id) {
    for (const char* key : {"a", "b"})
      first.entries.put(id, key, "value");
  }
  while (world.nodes.size() < 20)
    world.start();
  world.run_for(2s);
  REQUIRE(first.machine->stats().nodes == 20);
  REQUIRE(first.machine->stats().shards_owned == 1U << placement_options{}.segment_bits);

  first.frozen = true;
  world.set_listed(first, false);
  world.run_for(10s);
  first.frozen = false;
  world.set_listed(first, true);
  world.run_until_balanced();
  CHECK(first.counters.resets == 1);
  std::size_t bytes = 0;
  for (const auto& each : world.nodes)
    bytes += each.bytes_sent;
  CHECK(bytes < 45'000'000);
}

}  // namespace
}  // namespace lifering::cache_detail
