// Each promise's checker can fail. Every case runs a scenario twice: as it is, and with a member
// that secretly behaves otherwise than the scenario says.
#include "sim/checks/promises.hpp"

#include <fstream>
#include <functional>
#include <sstream>

#include "sim/simulation.hpp"
#include "support/catch.hpp"

namespace promises_test {
namespace {

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

/// Checks that the scenario passes, and that it has a violation with these words after `sabotage`.
void check_noticed(const std::string& text, const std::string& words,
                   const std::function<void(sim::cluster&)>& sabotage) {
  const scenario read = parse_scenario(text, "test");
  CHECK(simulation(read, 1).run().passed());
  simulation broken(read, 1);
  sabotage(broken.of());
  std::string found;
  for (const violation& each : broken.run().violations)
    found += each.what + '\n';
  CHECK_THAT(found, Catch::Contains(words));
}

TEST_CASE("a member that never finds its cluster breaks One ring", "[promises]") {
  check_noticed("nodes 3\nuntil 61s", "One ring: 2 member lists",
                [](sim::cluster& all) { all.initial(3).seeds.clear(); });
}

TEST_CASE("slow detection breaks Keys move", "[promises]") {
  const auto slow_down = [](sim::cluster& all) {
    for (member_id which = 1; which <= all.size(); ++which) {
      all.initial(which).protocol.suspicion_multiplier = 50;
    }
  };
  check_noticed("nodes 4\nat 5s crash 2\nuntil 9s", "node-2 still has keys after 3s", slow_down);
  check_noticed("nodes 3\nat 5s vanish 2\nuntil 11s", "node-2 still has keys after 5s", slow_down);
  check_noticed("nodes 4\nat 5s vanish 2-3\nuntil 26s", "still has keys after 20s", slow_down);
}

TEST_CASE("a member that takes all keys when it is cut off breaks No takeover", "[promises]") {
  const std::string text = "nodes 3\nset serve_alone off\nat 5s cut 2 -> *\nuntil 60s";
  const auto take_all = [](sim::cluster& all) { all.initial(2).take_all_when_isolated = true; };
  check_noticed(text, "No takeover: no peer answers it, and it has declared", take_all);
  check_noticed("nodes 3\nat 5s loss 2 out 1\nuntil 60s", "No takeover: it alone is sick",
                take_all);
  check_noticed(text, "No takeover: it has dropped all its peers", take_all);
  check_noticed(text, "No takeover: it is ready",
                [](sim::cluster& all) { all.initial(2).protocol.suspicion_stretch = 20; });
}

TEST_CASE("a sick member whose word is believed breaks Healthy members stay", "[promises]") {
  const auto accuse = [](sim::cluster& all) {
    all.world.at(world_begin + 6s, [&all] {
      const swim::record& sick = *all.at(1).machine().self();
      const swim::record& healthy = *all.at(2).machine().self();
      swim::packet forged;
      forged.from.name = sick.name();
      forged.from.epoch = sick.epoch;
      forged.updates.push_back({.kind = swim::update_kind::failed,
                                .name = std::string(healthy.name()),
                                .epoch = healthy.epoch,
                                .incarnation = healthy.incarnation,
                                .accuser = forged.from.name,
                                .accuser_epoch = sick.epoch,
                                .refused = true,
                                .accuser_count = 3});
      all.at(3).handle(swim::packet_received{sick.address, forged});
    });
  };
  check_noticed("nodes 4\nat 5s loss 1 in 0.1\nuntil 7s",
                "node-2 has left the ring although only node-1 is sick", accuse);
  check_noticed("nodes 4\nat 5.9s cut 1,4 | 2-3\nuntil 7s",
                "node-2 has left the ring on its own side", accuse);
}

TEST_CASE("a damped member with an empty ring breaks Damping yields", "[promises]") {
  // No option keeps a damping from ending, so the ring is emptied behind the member's back.
  check_noticed(
      "nodes 6\nat 5s pause 6 for 8s\nat 17s pause 6 for 8s\nat 29s pause 6 for 8s\nuntil 50s",
      "Damping yields", [](sim::cluster& all) {
        all.world.at(world_begin + 45s,
                     [&all] { const_cast<published_view&>(all.at(6).published()).ring = 0; });
      });
}

TEST_CASE("a leave that doesn't wait breaks No request lost", "[promises]") {
  check_noticed("nodes 4\nlatency 20ms\nat 5s leave 2\nuntil 6s",
                "No request lost: it forwards requests to node-2", [](sim::cluster& all) {
                  all.world.at(world_begin + 5s, [&all] { all.leave(2, 1ms); });
                });
}

TEST_CASE("a misconfigured member that is ready breaks Refused means unready", "[promises]") {
  const std::string encrypted = GENERATE("", "encrypted\n");
  check_noticed(encrypted + "nodes 3\nabsent 3\nat 1s start 3 misconfigured\nuntil 22s",
                "it is ready, although node-1 refuses it",
                [](sim::cluster& all) { all.initial(3).seeds.clear(); });
}

TEST_CASE("the page states each promise with the times that its checker allows", "[promises]") {
  std::ostringstream page;
  page << std::ifstream(SIM_FOLDER "/../../examples/guide/choosing.md").rdbuf();
  const auto check_states = [&](promise which, std::vector<std::chrono::seconds> times) {
    const std::string name(promise_names[static_cast<std::size_t>(which)]);
    const auto begin = page.str().find("- **" + name + ".**");
    INFO(name);
    REQUIRE(begin != std::string::npos);
    const std::string item = page.str().substr(begin, page.str().find("\n-", begin) - begin);
    for (const auto time : times)
      CHECK_THAT(item, Catch::Contains(' ' + std::to_string(time.count()) + " s"));
  };
  check_states(promise::one_ring, {promised::one_ring});
  check_states(promise::keys_move,
               {promised::crash, promised::vanished_host, promised::several_changes});
  check_states(promise::no_takeover, {promised::unready_when_cut_off});
  check_states(promise::healthy_members_stay, {});
  check_states(promise::damping_yields, {promised::damping_yields});
  check_states(promise::no_request_lost, {});
  check_states(promise::refused_means_unready, {promised::unready_when_refused});
}

}  // namespace
}  // namespace promises_test
