// Members that the cluster rejects or that can't reach it, and what they report.
#include <memory>
#include <string>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

TEST_CASE("a member that restarts with a wrong advertised port is not readmitted to the cluster",
          "[hosts][rejected]") {
  if (!can_make_hosts()) return;
  network net(4);
  auto all = populate_unbound(net);
  all.pop_back();
  await_agreement(all, 3);
  const auto wrong = network::with_port(net.ip(3), 9999);
  const auto misconfigured = start_unbound(net, 3, "n3", {net.address(0)}, {"--advertise", wrong});
  check_logged(*misconfigured, {wrong});
  await_probes(all, 10);
  CHECK(eventually([&] {
    return misconfigured->member_count() == 1 ||
           misconfigured->fingerprint() == all[0]->fingerprint();
  }));
  check_events(all, "n3", {"joined", "failed"});
}

TEST_CASE("a member bound to loopback is not admitted to a cluster of several hosts",
          "[hosts][loopback-bound]") {
  if (!can_make_hosts()) return;
  network net(3);
  const auto all = populate_unbound(net);
  agent local("local", {"127.0.0.1:7946"}, {"--profile", "lan"}, "127.0.0.1:7947", net.at(0));
  check_logged(local, {"loopback"});
  await_probes(all, 6);
  check_only_joins_and_updates(all);
}

TEST_CASE(
    "a duplicate name is rejected while the original member runs, and accepted after it exits",
    "[hosts][copied]") {
  if (!can_make_hosts()) return;
  network net(3);
  auto all = populate_unbound(net);
  const auto host = net.add_host();
  for (int restart = 0; restart < 3; ++restart)
    check_logged(*start_unbound(net, host, "n2", {net.address(0)}), {"n2", net.address(2)});
  await_probes(all, 4);
  check_only_joins(all);
  all.pop_back();
  all.push_back(start_unbound(net, host, "n2", {net.address(0)}));
  await_address(all, "n2", net.address(host));
}

TEST_CASE("both sides log why a member with another cluster id or encryption key is rejected",
          "[hosts][mismatch]") {
  if (!can_make_hosts()) return;
  network net(3);
  const key_file ours;
  const key_file theirs;
  const auto seed = start_unbound(net, 0, "seed", {}, ours.required());
  const auto foreign = start_unbound(net, 1, "foreign", {net.address(0)}, {"--cluster", "other"});
  const auto rekeyed = start_unbound(net, 2, "rekeyed", {net.address(0)}, theirs.required());
  check_logged(*seed, {net.ip(1), "\"other\"", "\"test\""});
  check_logged(*foreign, {net.ip(0), "\"other\"", "\"test\""});
  check_logged(*seed, {net.ip(2), "local key ids"});
  check_logged(*rekeyed, {net.ip(0), "local key ids"});
}

TEST_CASE("a member whose seed is down reports that it is alone, and owns no keys if so configured",
          "[hosts][alone]") {
  if (!can_make_hosts()) return;
  network net(3);
  const auto connectivity_of = [](agent& of) {
    return of.run_command("connectivity")["connectivity"].text();
  };
  const auto owns_key = [](agent& of) { return !of.run_command("owner key")["owner"].is_null(); };
  agents all;
  all.push_back(start_unbound(net, 1, "cache", {net.address(0)}, {"--quorum", "1"}));
  all.push_back(start_unbound(net, 2, "tenants", {net.address(0)}));
  for (const auto& each : all) {
    check_logged(*each, {net.address(0)});
    CHECK(connectivity_of(*each) == "alone");
  }
  CHECK(eventually([&] { return owns_key(*all[0]); }));
  CHECK_FALSE(owns_key(*all[1]));
  all.push_back(start_unbound(net, 0, "seed", {}));
  check_agreement_within(all, 3, heal_bound);
  for (const auto& each : all)
    CHECK(eventually([&] { return connectivity_of(*each) == "joined"; }));
}
