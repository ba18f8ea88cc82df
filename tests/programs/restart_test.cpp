// Members that restart: fast, slowly, elsewhere, all at the same time, under each other's names and
// at each other's addresses. Any event that a case doesn't expect is a defect.
#include <signal.h>

#include <algorithm>
#include <chrono>
#include <random>
#include <span>
#include <stdexcept>

#include "support/assertions/attempts.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/processes/event_checks.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

namespace {

using words = agent::words;

std::unique_ptr<agent> start_agent(const std::string& name, const words& seeds,
                                   const std::string& bind, const words& more = {}) {
  return std::make_unique<agent>(name, seeds, more, bind);
}

words addresses_of(const agents& all) {
  words result;
  for (const auto& each : all)
    result.push_back(each->address());
  return result;
}

/// Waits until the agent has seen the second epoch of a member.
void await_restart_seen(agent& reporter, const std::string& name) {
  eventually([&] { return reporter.count_events("joined", name) >= 2; });
}

/// Checks that the agent's events about a member are one of these sequences.
void check_events_are_one_of(agent& reporter, const std::string& name,
                             const std::vector<words>& sequences) {
  const auto events = reporter.changes_of(name);
  INFO(reporter.name() << " about " << name);
  CAPTURE(events);
  CHECK(std::ranges::find(sequences, events) != sequences.end());
}

const words one_return{"joined", "failed", "joined"};

/// Checks the events about a member that was killed and restarted.
void check_restart_events(agent& reporter, const std::string& name) {
  check_events_are_one_of(reporter, name, {one_return});
}

/// Like check_restart_events(), for a reporter that restarted too and may have missed the old
/// epoch.
void check_events_after_both_restarted(agent& reporter, const std::string& name) {
  check_events_are_one_of(reporter, name, {{"joined"}, one_return});
}

}  // namespace

TEST_CASE(
    "a member that restarts before its failure is detected is reported as failed and joined, "
    "even on a new port",
    "[restart]") {
  const bool same_port = GENERATE(true, false);
  const auto time_until_all_know = [same_port] {
    auto all = form_cluster(4, {"--profile", "lan"});
    const auto fingerprint = all[0]->fingerprint();
    const auto bind = same_port ? all[2]->address() : any_port();
    const double first_epoch = all[0]->epochs().at("n2");
    all[2]->kill();
    all[2] = start_agent("n2", {all[0]->address()}, bind, {"--profile", "lan"});
    const auto ready = process::clock::now();
    for (const std::size_t each : {std::size_t{0}, std::size_t{1}, std::size_t{3}}) {
      await_restart_seen(*all[each], "n2");
    }
    const auto known = process::clock::now();
    await_agreement(all, 4);
    CHECK(all[0]->fingerprint() == fingerprint);
    CHECK(all[0]->epochs().at("n2") > first_epoch);
    sleep_for(std::chrono::seconds(4));  // The old epoch's failure would be found in this time.
    for (const std::size_t each : {std::size_t{0}, std::size_t{1}, std::size_t{3}})
      check_restart_events(*all[each], "n2");
    check_only_joins(all, {"n2"});
    return known - ready;
  };
  CHECK(best_time_is_below(std::chrono::seconds(2), time_until_all_know));
}

TEST_CASE("a rolling restart reports each member as failed or left, and then as joined",
          "[restart][long]") {
  const words lan{"--profile", "lan"};
  const bool leaves = GENERATE(true, false);
  auto all = form_cluster(6, lan);
  const auto fingerprint = all[0]->fingerprint();
  for (std::size_t i = 0; i < all.size(); ++i) {
    const auto address = all[i]->address();
    const auto name = all[i]->name();
    auto seeds = addresses_of(all);
    if (leaves) {
      all[i]->child().write("leave\n");
      CHECK(all[i]->exit_code() == 0);
    } else {
      all[i]->kill();
    }
    all[i] = start_agent(name, seeds, address, lan);
    await_agreement(all, all.size());
  }
  CHECK(all[0]->fingerprint() == fingerprint);
  sleep_for(std::chrono::seconds(3));
  for (std::size_t i = 0; i < all.size(); ++i) {
    for (std::size_t other = 0; other < all.size(); ++other) {
      if (i == other) continue;
      const auto name = all[i]->name();
      INFO(all[other]->name() << " about " << name);
      // A member that restarted later has seen only the second epoch.
      if (i < other) {
        CHECK(all[other]->changes_of(name) == words{"joined"});
      } else if (leaves) {
        CHECK(all[other]->changes_of(name) == words{"joined", "updated", "left", "joined"});
      } else {
        check_restart_events(*all[other], name);
      }
    }
    CHECK(all[i]->changes_of(all[i]->name()) == words{});
    CHECK(all[i]->all_changes().size() == all.size() - 1);
  }
}

TEST_CASE("members that are all killed and restarted in any order form one cluster again",
          "[restart]") {
  std::mt19937 random(7);
  auto all = form_cluster(6);
  const auto fingerprint = all[0]->fingerprint();
  const auto addresses = addresses_of(all);
  for (int round = 0; round < 3; ++round) {
    INFO("round " << round);
    for (auto& each : all)
      each->kill();
    std::vector<std::size_t> order{0, 1, 2, 3, 4, 5};
    std::shuffle(order.begin(), order.end(), random);
    for (const std::size_t i : order)
      all[i] = start_agent("n" + std::to_string(i), addresses, addresses[i]);
    await_agreement(all, 6);
    CHECK(all[0]->fingerprint() == fingerprint);
    check_only_joins(all);
  }
  sleep_for(std::chrono::seconds(2));
  check_only_joins(all);
}

TEST_CASE(
    "concurrent crashes, leaves and restarts among 50 members cause no events about the others",
    "[restart][long]") {
  // Under ThreadSanitizer, thirty agents overload two CPUs and declare each other failed.
  constexpr std::size_t count = is_sanitized ? 16 : 50;
  constexpr std::size_t unaffected_count = count - 8;
  const words lan{"--profile", "lan"};
  auto all = form_cluster(count, lan);
  words affected;
  for (std::size_t i = unaffected_count; i < count; ++i)
    affected.push_back(all[i]->name());
  const auto dead = std::span(affected).first(3);
  const auto gone = std::span(affected).subspan(3, 2);
  const auto restarted = std::span(affected).last(3);
  agents ended;
  for (std::size_t i = 0; i < 5; ++i)
    ended.push_back(std::move(all[unaffected_count + i]));
  std::erase(all, nullptr);
  for (std::size_t i = 0; i < 5; ++i) {
    if (i < dead.size()) {
      ended[i]->child().signal(SIGKILL);
    } else {
      ended[i]->child().write("leave\n");
    }
  }
  for (auto& each : std::span(all).last(3)) {
    const auto address = each->address();
    each->kill();
    each = start_agent(each->name(), {all[0]->address()}, address, lan);
  }
  const auto unaffected = std::span(all).first(unaffected_count);
  for (const auto& each : unaffected) {
    for (const auto& name : restarted)
      await_restart_seen(*each, name);
  }
  await_agreement(all, count - 5);
  sleep_for(std::chrono::seconds(2));
  for (const auto& each : unaffected) {
    for (const auto& name : dead)
      check_events_are_one_of(*each, name, {{"joined", "failed"}});
    for (const auto& name : gone)
      check_events_are_one_of(*each, name, {{"joined", "updated", "left"}});
    for (const auto& name : restarted)
      check_restart_events(*each, name);
  }
  for (const auto& each : std::span(all).last(3)) {
    for (const auto& name : dead)
      check_events_are_one_of(*each, name, {{}, {"joined", "failed"}});
    for (const auto& name : gone)
      check_events_are_one_of(*each, name, {{}, {"joined", "left"}, {"joined", "updated", "left"}});
    for (const auto& name : restarted) {
      if (name != each->name()) check_events_after_both_restarted(*each, name);
    }
  }
  check_only_joins(all, affected);
}

TEST_CASE("if two agents have the same name, the first stays and the second waits",
          "[restart][long]") {
  const key_file keys(new_key());
  const words more = GENERATE(false, true) ? keys.required() : words{};
  auto all = form_cluster(3, more);
  for (int restart = 0; restart < 3; ++restart) {
    const auto second = start_agent("n2", {all[0]->address()}, any_port(), more);
    REQUIRE(eventually([&] { return second->member_count() == 0; }));
  }
  await_agreement(all, 3);
  check_only_joins(all);
}

TEST_CASE(
    "if two hung members are replaced and the replacements join each other first, only the old "
    "processes lose their names",
    "[restart][long]") {
  // The former epochs are on unresponsive hosts, and peers consider them alive for a while.
  const words lan{"--profile", "lan"};
  auto all = form_cluster(5, lan);
  for (const std::size_t again : {std::size_t{0}, std::size_t{1}}) {  // Raises their epochs.
    all[again]->kill();
    all[again] = start_agent(all[again]->name(), {all[4]->address()}, any_port(), lan);
  }
  await_agreement(all, 5);
  agents frozen;
  for (const std::size_t gone : {std::size_t{0}, std::size_t{1}}) {
    all[gone]->child().signal(SIGSTOP);
    frozen.push_back(std::move(all[gone]));
    const words seeds = gone == 0 ? words{} : words{all[0]->address()};
    all[gone] = start_agent("n" + std::to_string(gone), seeds, any_port(), lan);
  }
  all.push_back(start_agent("link", {all[0]->address(), all[4]->address()}, any_port(), lan));
  await_agreement(all, 6);
  sleep_for(std::chrono::seconds(2));
  for (const std::size_t back : {std::size_t{0}, std::size_t{1}})
    CHECK(all[back]->count_events("failed", all[back]->name()) == 0);
  check_only_joins(all, {"n0", "n1", "link"});
  // When the frozen processes wake, they must yield, and not their replacements.
  for (auto& each : frozen) {
    each->child().signal(SIGCONT);
    each->wait_for_event("failed", each->name());
  }
  await_agreement(all, 6);
}

TEST_CASE("two clusters whose members swap addresses don't merge", "[restart][long]") {
  const words lan{"--profile", "lan"};
  const words of_b{"--profile", "lan", "--cluster", "another"};
  auto a = form_cluster(3, lan);
  auto b = form_cluster(3, of_b);
  const auto of_a_before = addresses_of(a);
  const auto of_b_before = addresses_of(b);
  // One member of each cluster stays, and still has addresses that now belong to the other cluster.
  for (const std::size_t i : {std::size_t{1}, std::size_t{2}}) {
    a[i]->kill();
    b[i]->kill();
  }
  for (const std::size_t i : {std::size_t{1}, std::size_t{2}}) {
    const auto name = "n" + std::to_string(i);
    a[i] = start_agent(name, of_a_before, of_b_before[i], lan);
    b[i] = start_agent(name, of_b_before, of_a_before[i], of_b);
  }
  for (const auto* of : {&a, &b}) {
    for (const auto* name : {"n1", "n2"})
      await_restart_seen(*of->front(), name);
  }
  sleep_for(std::chrono::seconds(2));
  await_agreement(a, 3);
  await_agreement(b, 3);
  for (const auto* of : {&a, &b}) {
    const auto own = addresses_of(*of);
    for (const auto& each : *of) {
      const json members = each->run_command("members")["members"];
      for (const auto& member : members.items()) {
        CHECK(std::count(own.begin(), own.end(), member["address"].text()) == 1);
      }
    }
    for (const auto* name : {"n1", "n2"})
      check_restart_events(*of->front(), name);
    check_events_after_both_restarted(*(*of)[1], "n2");
    check_events_after_both_restarted(*(*of)[2], "n1");
    check_only_joins(*of, {"n1", "n2"});
  }
}

TEST_CASE("two members that swap addresses are listed at their new addresses", "[restart][long]") {
  const words lan{"--profile", "lan"};
  auto all = form_cluster(4, lan);
  const auto fingerprint = all[0]->fingerprint();
  const auto places = addresses_of(all);
  all[1]->kill();
  all[2]->kill();
  all[1] = start_agent("n1", {places[0]}, places[2], lan);
  all[2] = start_agent("n2", {places[0]}, places[1], lan);
  const auto addresses_are_current = [&] {
    for (const auto& each : all) {
      const json members = each->run_command("members")["members"];
      if (members.size() != 4) return false;
      if (members[1]["address"].text() != places[2]) return false;
      if (members[2]["address"].text() != places[1]) return false;
    }
    return true;
  };
  CHECK(eventually(addresses_are_current));
  sleep_for(std::chrono::seconds(4));
  CHECK(addresses_are_current());
  CHECK(all[0]->fingerprint() == fingerprint);
  for (const auto* name : {"n1", "n2"}) {
    for (const std::size_t each : {std::size_t{0}, std::size_t{3}})
      check_restart_events(*all[each], name);
  }
  check_events_after_both_restarted(*all[1], "n2");
  check_events_after_both_restarted(*all[2], "n1");
  check_only_joins(all, {"n1", "n2"});
}

TEST_CASE("agents with peers files find each other again without their seed", "[restart]") {
  const scratch_directory directory;
  agent seed("seed");
  const auto start = [&](const std::string& name, const std::string& bind) {
    return start_agent(name, {seed.address()}, bind, {"--peers-file", directory / name});
  };
  agents all;
  all.push_back(start("a", any_port()));
  all.push_back(start("b", any_port()));
  REQUIRE(eventually(
      [&] { return content_of(directory / "b").find(all[0]->address()) != std::string::npos; }));
  seed.kill();
  for (auto& each : all)
    each->kill();
  for (auto& each : all)
    each = start(each->name(), each->address());
  await_agreement(all, 2);
}
