// Internal. What happens to one object of a handoff_map: it is saved, compared, replaced and
// announced. Each function that takes an entry requires the key's lock, and no mutex.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/detail/secret_hash.hpp>
#include <lifering/detail/segment_store.hpp>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace lifering {
template <class T>
struct handoff_functions;
}

namespace lifering::handoff_detail {

inline std::uint64_t wall_time() noexcept {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return static_cast<std::uint64_t>(std::max<std::int64_t>(now / std::chrono::microseconds(1), 1));
}

/// Calls the application's functions.
template <class T>
class objects {
 public:
  objects(handoff_functions<T> functions, driven_store& store)
      : has_notices(functions.arrived || functions.departed),
        functions_(std::move(functions)),
        store_(store) {}

  /// Afterwards none of the functions begins, and no `save` is running.
  void close() {
    const std::lock_guard guard(mutex_);
    is_closed_ = true;
  }
  bool is_closed() const noexcept { return is_closed_; }

  /// Remembers how the object is saved now, before its first change.
  void take_digest(auto& held) {
    std::string bytes;
    if (save(held, bytes).empty()) held.digest = digest_of(bytes);
  }

  /// Saves the object, and tells how it differs from what the handoff has.
  change describe(auto& held) {
    change made = describe_erasure(held);
    if (!held.object) return made;
    std::string bytes;
    made.error = save(held, bytes);
    if (!made.error.empty()) return made;
    if (held.is_dirty) {
      held.is_dirty = false;
      const std::uint64_t digest = digest_of(bytes);
      made.modifies = std::exchange(held.digest, digest) != digest;
    }
    made.object = record{held.dots, held.used_at.load(std::memory_order_relaxed), std::move(bytes)};
    return made;
  }

  /// Like describe(), but leaves a present object for a later call.
  static change describe_erasure(auto& held) {
    // An emplace() that has thrown leaves no object either.
    const bool erases = held.was_erased || (!held.object && held.dots.born.stamp != 0);
    held.was_erased = false;
    if (erases) held.digest = 0;
    if (!held.object) held.is_dirty = false;
    return {.segment = held.segment, .erases = erases};
  }

  T restore(std::string_view bytes) {
    const std::lock_guard guard(mutex_);
    return functions_.restore(bytes);
  }

  std::optional<std::string> combine(std::string_view key, std::string_view prevailing,
                                     std::string_view other) {
    if (!functions_.merge) return std::nullopt;
    const std::lock_guard guard(mutex_);
    T kept = functions_.restore(prevailing);
    functions_.merge(key, kept, functions_.restore(other));
    return functions_.save(kept);
  }

  /// Calls `departed`, if the last notice was `arrived`.
  void depart(auto& held, handoff_departure reason) noexcept {
    if (!held.is_announced) return;
    held.is_announced = false;
    if (functions_.departed)
      call("departed", held.key, [&] { functions_.departed(held.key, *held.object, reason); });
  }

  /// Destroys the object, if any.
  void remove(auto& held, handoff_departure reason) noexcept {
    depart(held, reason);
    held.object.reset();
  }

  bool needs_notice(const auto& held) const noexcept {
    return has_notices &&
           held.is_announced != (held.object && store_.gates[held.segment].is_active);
  }

  /// Gives the notice that is due, if any.
  void notify(auto& held) noexcept {
    if (!needs_notice(held)) return;
    if (held.is_announced) return depart(held, store_.gates[held.segment].reason);
    held.is_announced = true;
    if (functions_.arrived)
      call("arrived", held.key, [&] { functions_.arrived(held.key, *held.object); });
  }

  const bool has_notices;

 private:
  /// Returns why the object can't be saved, or an empty string.
  std::string save(const auto& held, std::string& bytes) {
    const std::lock_guard guard(mutex_);
    if (is_closed_) return "the map was destroyed";
    const auto work = [&] { bytes = functions_.save(*held.object); };
    std::string error = attempt(std::cref(work));
    if (const std::size_t size = std::max(bytes.size(), held.key.size()); size > max_object_size)
      return "it is too large, with " + std::to_string(size) + " bytes";
    return error;
  }

  std::uint64_t digest_of(std::string_view bytes) const noexcept {
    return std::max<std::uint64_t>(hash_.wide(bytes), 1);
  }

  void call(const char* name, std::string_view key, const std::function<void()>& function) {
    if (is_closed_) return;
    if (const std::string error = attempt(function); !error.empty())
      store_.report(name, key, error);
  }

  const handoff_functions<T> functions_;
  driven_store& store_;
  const detail::secret_hash hash_;
  std::mutex mutex_;  ///< Only one of `save`, `restore` and `merge` runs at a time.
  std::atomic<bool> is_closed_{false};
};

}  // namespace lifering::handoff_detail
