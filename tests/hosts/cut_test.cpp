// Network partitions: two halves, one direction, or one link. Each fault is either longer than the
// failure detection time of the lan profile, or so short that no member may notice it.
#include <stdexcept>
#include <thread>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using std::chrono::milliseconds;
using std::chrono::seconds;

namespace {

using words = agent::words;

/// Removes the agents at these indices from `all`, and returns them.
agents take(agents& all, const std::vector<std::size_t>& indices) {
  agents taken;
  for (const std::size_t i : indices)
    taken.push_back(std::move(all[i]));
  std::erase(all, nullptr);
  return taken;
}

void check_events_about(const agents& by, const agents& about, const words& expected) {
  for (const auto& each : about)
    check_events(by, each->name(), expected);
}

}  // namespace

TEST_CASE("the two sides of a partition continue independently, and merge after it heals",
          "[hosts][partition]") {
  if (!can_make_hosts()) return;
  network net(8);
  auto right = populate(net);
  const auto initial_fingerprint = right[0]->fingerprint();
  net.filter(network::cut({0, 1, 2, 3}, {4, 5, 6, 7}) + network::cut({4, 5, 6, 7}, {0, 1, 2, 3}));
  const auto cut = process::clock::now();
  auto left = take(right, {0, 1, 2, 3});
  await_agreement(left, 4);
  await_agreement(right, 4);
  CHECK(left[0]->fingerprint() != right[0]->fingerprint());
  std::this_thread::sleep_until(cut + fault_time(seconds(40), seconds(120)));
  check_events_about(left, right, {"joined", "failed"});
  check_events_about(right, left, {"joined", "failed"});
  net.filter("");
  agents all = take(left, {0, 1, 2, 3});
  for (auto& each : take(right, {0, 1, 2, 3}))
    all.push_back(std::move(each));
  check_agreement_within(all, 8, heal_bound);
  CHECK(all[0]->fingerprint() == initial_fingerprint);
  sleep_for(seconds(8));  // Stale updates from the partition have arrived by now.
  await_agreement(all, 8);
  for (std::size_t i = 0; i < all.size(); ++i) {
    for (std::size_t j = 0; j < all.size(); ++j) {
      if (i == j) continue;
      INFO(all[i]->name() << " about " << all[j]->name());
      const bool together = (i < 4) == (j < 4);
      CHECK(all[i]->changes_of(all[j]->name()) ==
            (together ? words{"joined"} : words{"joined", "failed", "joined"}));
    }
  }
  check_no_self_removal(all);
}

TEST_CASE("a path that is blocked in one direction causes no failure", "[hosts][one-way]") {
  if (!can_make_hosts()) return;
  network net(6);
  const auto all = populate(net);
  const auto initial_fingerprint = all[0]->fingerprint();
  net.filter(network::cut({1}, {4}));
  sleep_for(fault_time(seconds(40), seconds(120)));
  for (const auto& each : all)
    CHECK(each->fingerprint() == initial_fingerprint);
  check_only_joins(all);
  net.filter("");
  check_agreement_within(all, 6, heal_bound);
  check_only_joins(all);
}

TEST_CASE("a host that can send but not receive causes no failure of other members",
          "[hosts][deaf]") {
  if (!can_make_hosts()) return;
  network net(6);
  const auto all = populate(net);
  const auto initial_fingerprint = all[0]->fingerprint();
  net.filter(network::cut({0, 1, 2, 3, 4}, {5}));
  sleep_for(fault_time(seconds(40), seconds(120)));
  check_only_joins(all, {"n5"});
  net.filter("");
  check_agreement_within(all, 6, heal_bound);
  CHECK(all[0]->fingerprint() == initial_fingerprint);
  check_events(all, "n5", {"joined", "failed", "joined"});
  check_only_joins(all, {"n5"});
}

TEST_CASE("a brief link outage causes no event, and a long one causes one failure and one rejoin",
          "[hosts][link]") {
  if (!can_make_hosts()) return;
  network net(6);
  const auto all = populate(net);
  const auto initial_fingerprint = all[0]->fingerprint();
  net.set(3, "link set eth0 down\n");
  sleep_for(milliseconds(300));
  net.set(3, "link set eth0 up\n");
  sleep_for(seconds(6));
  check_only_joins(all);

  net.set(3, "link set eth0 down\n");
  const auto down = process::clock::now();
  for (const auto& each : all) {
    if (each->name() != "n3") each->wait_for_event("failed", "n3");
  }
  std::this_thread::sleep_until(down + fault_time(seconds(20), seconds(120)));
  CHECK(all[3]->fingerprint() ==
        initial_fingerprint);  // It keeps its ring and declares no peer failed.
  net.set(3, "link set eth0 up\n");
  check_agreement_within(all, 6, heal_bound);
  CHECK(all[0]->fingerprint() == initial_fingerprint);
  check_events(all, "n3", {"joined", "failed", "joined"});
  check_only_joins(all, {"n3"});
}
