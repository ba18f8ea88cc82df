// Processes that are paused for a long time.
#include <signal.h>

#include <chrono>

#include "support/assertions/catch.hpp"
#include "support/processes/event_checks.hpp"

using namespace lifering_test;

TEST_CASE(
    "a member that is paused for 20 s fails and rejoins, and no other member is declared failed",
    "[pause][long]") {
  auto all = form_cluster(4, {"--profile", "lan"});
  const auto fingerprint = all[0]->fingerprint();
  auto& sleeper = *all[1];
  sleeper.child().signal(SIGSTOP);
  sleep_for(std::chrono::seconds(20));
  sleeper.child().signal(SIGCONT);
  await_agreement(all, 4);
  CHECK(all[0]->fingerprint() == fingerprint);
  sleep_for(
      std::chrono::seconds(3));  // Any false accusation by the woken member would show by now.
  await_agreement(all, 4);
  check_events(all, "n1", {"joined", "failed", "joined"});
  check_only_joins(all, {"n1"});
  CHECK(sleeper.changes_of("n1") == agent::words{"declared_failed"});
}

TEST_CASE("a member that is replaced while it is paused waits for its name when it resumes",
          "[pause][long]") {
  auto all = form_cluster(3);
  auto sleeper = std::move(all[2]);
  sleeper->child().signal(SIGSTOP);
  all.pop_back();
  await_changes(all, "n2", 2);
  all.push_back(std::make_unique<agent>("n2", agent::words{all[0]->address()}));
  await_agreement(all, 3);
  check_events(all, "n2", {"joined", "failed", "joined"});
  sleeper->child().signal(SIGCONT);
  sleeper->wait_for_event("failed", "n2");
  sleep_for(std::chrono::seconds(2));  // Any effect on its peers would show by now.
  await_agreement(all, 3);
  check_events(all, "n2", {"joined", "failed", "joined"});
  check_only_joins(all, {"n2"});
  CHECK(all[2]->changes_of("n2") == agent::words{});
}
