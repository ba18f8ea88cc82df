// A mutex and a lock that Clang's thread-safety analysis understands; it doesn't understand those
// of libstdc++. With -Wthread-safety, using a guarded field without its mutex is a compile error.
//
//     base::mutex mutex_;
//     int count_ LIFERING_GUARDED_BY(mutex_) = 0;
//     void add_one() LIFERING_REQUIRES(mutex_) { ++count_; }
//
//     base::unique_lock lock(mutex_);
//     changed_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) { return count_ > 0; });
#pragma once

#include <mutex>

#if defined(__clang__)
#define LIFERING_THREAD_SAFETY(annotation) __attribute__((annotation))
#else
#define LIFERING_THREAD_SAFETY(annotation)
#endif

/// The field may be read and written only with that mutex held.
#define LIFERING_GUARDED_BY(mutex) LIFERING_THREAD_SAFETY(guarded_by(mutex))
/// The caller of the function or lambda must hold that mutex.
#define LIFERING_REQUIRES(mutex) LIFERING_THREAD_SAFETY(requires_capability(mutex))
/// Exempts a function that the analysis can't follow. Say in a comment why it is safe.
#define LIFERING_NO_THREAD_SAFETY_ANALYSIS LIFERING_THREAD_SAFETY(no_thread_safety_analysis)

namespace lifering::base {

/// Lock it with base::unique_lock.
class LIFERING_THREAD_SAFETY(capability("mutex")) mutex : public std::mutex {};

/// A lock that is derived from std::unique_lock, so that std::condition_variable can wait with it.
/// It can't be moved, because Clang's thread-safety analysis can't track a moved lock.
class LIFERING_THREAD_SAFETY(scoped_lockable) unique_lock : public std::unique_lock<std::mutex> {
  using standard_lock = std::unique_lock<std::mutex>;

 public:
  explicit unique_lock(base::mutex& held) LIFERING_THREAD_SAFETY(acquire_capability(held))
      : standard_lock(held) {}
  ~unique_lock() LIFERING_THREAD_SAFETY(release_capability()) {}

  void lock() LIFERING_THREAD_SAFETY(acquire_capability()) { standard_lock::lock(); }
  void unlock() LIFERING_THREAD_SAFETY(release_capability()) { standard_lock::unlock(); }
};

}  // namespace lifering::base
