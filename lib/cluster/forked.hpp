// A child made by fork() has copies of our objects, but not of the threads that work on them.
#pragma once

#include <unistd.h>

#include <atomic>
#include <memory>
#include <utility>

namespace lifering::cluster_detail {

/// Remembers the process that made it.
class fork_detector {
 public:
  bool is_forked_child() const noexcept { return id_ != ::getpid(); }

 private:
  pid_t id_ = ::getpid();
};

/// Leaks an object that a forked child can't destroy, but keeps it reachable for leak checkers.
inline void leak_on_purpose(std::shared_ptr<void> what) {
  struct kept {
    std::shared_ptr<void> what;
    kept* before = nullptr;
  };
  static std::atomic<kept*> last{nullptr};
  auto* mine = new kept{std::move(what)};
  mine->before = last.exchange(mine);
}

}  // namespace lifering::cluster_detail
