// What Linux reports about the CPUs that this process may use, and about its threads.
#pragma once

#include <fcntl.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <sstream>
#include <string>
#include <thread>

namespace lifering::base {

/// The first 4 KiB of a file in /proc or /sys. Empty if the file can't be read.
inline std::string read_system_file(const std::string& path) {
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return "";
  char bytes[4096];
  const ssize_t size = ::read(file, bytes, sizeof bytes);
  ::close(file);
  return {bytes, static_cast<std::size_t>(std::max<ssize_t>(size, 0))};
}

/// The lowest CPU limit of this process's cgroup and its ancestors, rounded up, or `otherwise` if
/// that is lower. Supports cgroup v1 and v2. Tests pass another `root` of the file system.
inline unsigned cgroup_cpu_limit(unsigned otherwise, const std::string& root = "") {
  std::int64_t limit = otherwise;
  std::istringstream lines(read_system_file(root + "/proc/self/cgroup"));
  for (std::string id, controllers, path; std::getline(lines, id, ':') &&
                                          std::getline(lines, controllers, ':') &&
                                          std::getline(lines, path);) {
    const bool is_v2 = controllers.empty();
    if (!is_v2 && (',' + controllers + ',').find(",cpu,") == std::string::npos) continue;
    // A container may see its own cgroup at the root, although the path names the host's.
    for (path += '/'; path.find('/') != std::string::npos;) {
      path.erase(path.rfind('/'));
      const std::string directory = root + "/sys/fs/cgroup" + (is_v2 ? "" : "/cpu") + path;
      std::istringstream numbers(is_v2 ? read_system_file(directory + "/cpu.max")
                                       : read_system_file(directory + "/cpu.cfs_quota_us") +
                                             read_system_file(directory + "/cpu.cfs_period_us"));
      if (std::int64_t quota = 0, period = 0; numbers >> quota >> period && quota > 0 && period > 0)
        limit = std::min(limit, (quota + period - 1) / period);
    }
  }
  return static_cast<unsigned>(limit);
}

/// How many threads of this process can compute at the same time. At least 1.
inline unsigned available_cpus() {
  cpu_set_t allowed;
  const unsigned count = ::sched_getaffinity(0, sizeof allowed, &allowed) == 0
                             ? static_cast<unsigned>(CPU_COUNT(&allowed))
                             : std::thread::hardware_concurrency();
  return cgroup_cpu_limit(std::max(count, 1U));
}

/// The kernel's id of the calling thread. gettid() would require glibc 2.30.
inline pid_t thread_id() {
  return static_cast<pid_t>(::syscall(SYS_gettid));
}

/// Whether that thread of this process is running or waiting for a CPU, rather than blocked. False
/// if /proc is not available.
inline bool is_runnable(pid_t thread) {
  const std::string stat = read_system_file("/proc/self/task/" + std::to_string(thread) + "/stat");
  const std::size_t name_end = stat.rfind(')');
  return name_end != std::string::npos && stat.compare(name_end, 3, ") R") == 0;
}

}  // namespace lifering::base
