// The CPU limits of cgroups, and the states of threads.
#include "base/system/cpus.hpp"

#include <future>
#include <map>

#include "support/catch.hpp"
#include "support/scratch.hpp"

namespace {

/// The limit on a machine with 64 CPUs that has these files.
unsigned cpu_limit_with(const std::map<std::string, std::string>& files) {
  const lifering_test::scratch_directory root;
  for (const auto& [name, content] : files) {
    std::filesystem::create_directories(std::filesystem::path(root / name).parent_path());
    std::ofstream(root / name) << content << '\n';
  }
  return lifering::base::cgroup_cpu_limit(64, root.path);
}

}  // namespace

TEST_CASE("the CPU limit is the lowest quota of the cgroup and its ancestors", "[base]") {
  CHECK(cpu_limit_with({}) == 64);
  CHECK(cpu_limit_with({{"proc/self/cgroup", "0::/"}, {"sys/fs/cgroup/cpu.max", "max 100000"}}) ==
        64);
  CHECK(cpu_limit_with({{"proc/self/cgroup", "0::/"}, {"sys/fs/cgroup/cpu.max", "25000 100000"}}) ==
        1);
  CHECK(cpu_limit_with({{"proc/self/cgroup", "0::/pod/app"},
                        {"sys/fs/cgroup/pod/cpu.max", "250000 100000"},
                        {"sys/fs/cgroup/pod/app/cpu.max", "800000 100000"}}) == 3);
  for (const auto& [quota, expected] : {std::pair("200000", 2U), std::pair("-1", 64U)}) {
    CHECK(cpu_limit_with({{"proc/self/cgroup", "5:cpuset:/\n4:cpu,cpuacct:/docker/1f3a"},
                          {"sys/fs/cgroup/cpu/cpu.cfs_quota_us", quota},
                          {"sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000"}}) == expected);
  }
}

TEST_CASE("is_runnable() is true for a running thread, and false for a blocked one", "[base]") {
  using namespace lifering::base;
  CHECK(is_runnable(thread_id()));
  std::promise<pid_t> started;
  std::promise<void> finish;
  const std::jthread waiter([&] {
    started.set_value(thread_id());
    finish.get_future().wait();
  });
  const pid_t id = started.get_future().get();
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  bool is_waiting = false;
  while (!is_waiting && std::chrono::steady_clock::now() < deadline)
    is_waiting = !is_runnable(id);
  CHECK(is_waiting);
  finish.set_value();
}
