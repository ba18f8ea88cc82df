// Processes whose clock jumps. The clock is libfaketime's.
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iostream>

#include "support/assertions/catch.hpp"
#include "support/processes/event_checks.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

namespace {

/// Whether libfaketime is installed. If not, prints the line that skips the test.
bool can_set_clocks() {
  const bool can = std::filesystem::exists(FAKETIME_LIBRARY);
  if (!can) std::cout << "SKIPPED: libfaketime is not installed (apt-get install libfaketime)\n";
  return can;
}

/// A fake clock for child processes.
class settable_clock {
 public:
  settable_clock() : file_("faketime-" + std::to_string(getpid())) { set("+0"); }
  ~settable_clock() { std::remove(file_.c_str()); }
  settable_clock(const settable_clock&) = delete;
  settable_clock& operator=(const settable_clock&) = delete;

  void set(const std::string& offset) const {
    std::ofstream(file_ + ".new") << offset << '\n';
    REQUIRE(std::rename((file_ + ".new").c_str(), file_.c_str()) == 0);
  }

  /// The command prefix that applies this clock. With `timers_too`, the monotonic clock jumps too.
  agent::words runner(bool timers_too = false) const {
    agent::words made{"/usr/bin/env", "LD_PRELOAD=" REAL_TIMERFD ":" FAKETIME_LIBRARY,
                      "FAKETIME_TIMESTAMP_FILE=" + file_, "FAKETIME_NO_CACHE=1"};
    if (!timers_too) {
      made.insert(made.end(), {"FAKETIME_DONT_FAKE_MONOTONIC=1", "DONT_FAKE_MONOTONIC=1"});
    }
    return made;
  }

 private:
  std::string file_;
};

}  // namespace

TEST_CASE("a jump of one member's wall clock doesn't affect membership", "[clock]") {
  if (!can_set_clocks()) return;
  const settable_clock clock;
  auto all = form_cluster(3);
  all.push_back(std::make_unique<agent>("n3", agent::words{all[0]->address()}, agent::words{},
                                        any_port(), clock.runner()));
  await_agreement(all, 4);
  const auto time_of = [&](const std::string& meta) {
    const auto since = all[3]->line_count();
    all[3]->run_command("set-meta " + meta);
    return all[3]->wait_for_event("updated", "n3", since)["t"].number();
  };
  const double before = time_of("before");
  for (const auto& [offset, seconds] :
       std::vector<std::pair<std::string, double>>{{"-30d", -2592000}, {"+30d", 2592000}}) {
    INFO(offset);
    clock.set(offset);
    sleep_for(std::chrono::seconds(2));
    CHECK(std::abs(time_of("at" + offset) - before - seconds) < 60);  // It did see that clock.
    await_agreement(all, 4);
  }
  check_events(all, "n3", {"joined", "updated", "updated", "updated"});
  check_only_joins(all, {"n3"});

  // A member that starts with its clock at 1970 accepts its peers, and they accept it.
  clock.set("@1970-01-02 00:00:00");
  all.push_back(std::make_unique<agent>("n4", agent::words{all[0]->address()}, agent::words{},
                                        any_port(), clock.runner()));
  await_agreement(all, 5);
  check_events(all, "n4", {"joined"});
  const auto address = all[4]->address();
  all[4]->kill();
  all[4] = std::make_unique<agent>("n4", agent::words{all[0]->address()}, agent::words{}, address);
  await_agreement(all, 5);
  await_changes(all, "n4", 2);
  check_only_joins(all, {"n3", "n4"});
  const auto newcomer = std::move(all[4]);
  all.pop_back();
  check_events(all, "n3", {"joined", "updated", "updated", "updated"});
}

TEST_CASE("clock jumps during encrypted handshakes don't prevent members from joining", "[clock]") {
  if (!can_set_clocks()) return;
  const key_file keys;
  const auto encrypted = keys.required();
  const settable_clock clock;
  auto all = form_cluster(2, encrypted);
  const agent::words first{all[0]->address()};
  all.push_back(std::make_unique<agent>("n2", first, encrypted, any_port(), clock.runner(true)));
  await_agreement(all, 3);
  const agent::words jumping{all[2]->address()};
  agent::words guests;
  // Only forward, as after the migration of a virtual machine: a monotonic clock never goes back.
  for (const std::string offset : {"+6", "+15", "+30", "+1h", "+3d"}) {
    INFO(offset);
    all.push_back(std::make_unique<agent>("late" + offset, jumping, encrypted));
    clock.set(offset);
    await_agreement(all, 4);
    all[3]->child().write("leave\n");
    CHECK(all[3]->exit_code() == 0);
    guests.push_back(all[3]->name());
    all.pop_back();
    await_agreement(all, 3);
  }
  for (const auto& name : guests)
    check_events(all, name, {"joined", "updated", "left"});
  check_only_joins(all, guests);
}
