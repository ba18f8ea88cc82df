// The objects of a simulated member. A key is a number, and lies in the segment key % segments.
#pragma once

#include <algorithm>
#include <functional>
#include <lifering/detail/segment_store.hpp>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace lifering_test::handoff {

namespace detail = lifering::handoff_detail;

inline void ensure(bool holds, const char* broken) {
  if (!holds) throw std::logic_error(broken);
}

class memory_store final : public detail::segment_store {
 public:
  memory_store(std::size_t segments, bool has_backups)
      : segment_store(segments), has_backups_(has_backups) {}

  std::uint32_t segment_of(std::size_t key) const {
    return static_cast<std::uint32_t>(key % gates.size());
  }
  bool is_locked(std::size_t key) const {
    return entries_.contains(key) && entries_.at(key).is_locked;
  }

  std::optional<std::string> find(std::size_t key) const {
    const auto found = entries_.find(key);
    return found != entries_.end() ? found->second.object : std::nullopt;
  }

  void lock(std::size_t key) { entries_[key].is_locked = true; }

  /// Sets or erases the object of a locked key.
  void write(std::size_t key, std::optional<std::string> object) {
    entry& held = entries_.at(key);
    held.is_dirty = object.has_value();
    held.was_erased |= !object;
    held.object = std::move(object);
  }

  /// Like the real table, but a commit always goes through the journal.
  void unlock(std::size_t key, detail::commit* waiting = nullptr) {
    entry& held = entries_.at(key);
    detail::change made = describe(key, held, has_backups_ || held.owed_to != 0);
    made.capture = std::exchange(held.owed_to, 0);
    if (waiting != nullptr) waiting->segment = made.segment;
    publish(std::move(made), held.dots, wall_time, waiting);
    held.is_locked = false;
    if (!held.object) entries_.erase(key);
  }

  std::size_t capture(std::uint32_t segment, std::uint32_t number,
                      const std::function<void(detail::change&&)>& receive) override {
    std::size_t locked = 0;
    for (auto& [key, each] : entries_) {
      if (segment_of(key) != segment) continue;
      if (each.is_locked) {
        each.owed_to = number;
        ++locked;
        continue;
      }
      detail::change found = describe(key, each, /*saves=*/true);
      stamp_captured(found, each.dots, wall_time);
      receive(std::move(found));
    }
    return locked;
  }

  void put(std::uint32_t /*segment*/, std::string_view key, const detail::record& saved) override {
    remove(key);
    const std::size_t number = std::stoul(std::string(key));
    if (number == unrestorable) throw std::runtime_error("restore has failed");
    entries_[number] = {saved.bytes, saved.dots};
  }

  void remove(std::string_view key) override {
    const std::size_t number = std::stoul(std::string(key));
    was_misused |= is_locked(number) || gates[segment_of(number)].is_open;
    entries_.erase(number);
  }

  void discard(std::uint32_t segment) override {
    std::erase_if(entries_, [&](const auto& each) {
      was_misused |= segment_of(each.first) == segment && each.second.is_locked;
      return segment_of(each.first) == segment;
    });
  }

  std::optional<std::string> combine(std::string_view /*key*/, std::string_view prevailing,
                                     std::string_view other) override {
    return merge ? std::optional(merge(std::string(prevailing), std::string(other))) : std::nullopt;
  }

  void announce(std::uint32_t /*segment*/) override {}
  std::vector<std::uint32_t> awaited() override { return wanted; }
  std::size_t size() const noexcept override { return entries_.size(); }

  std::uint64_t wall_time = 1;
  std::optional<std::size_t> unsavable;
  std::optional<std::size_t> unrestorable;
  std::function<std::string(const std::string&, const std::string&)> merge;
  std::vector<std::uint32_t> wanted;
  bool was_misused = false;  ///< An object was replaced while a lock could see it.

 private:
  struct entry {
    std::optional<std::string> object{};
    detail::version dots{};
    bool is_locked = false;
    bool is_dirty = false;
    bool was_erased = false;
    std::uint32_t owed_to = 0;
  };

  detail::change describe(std::size_t key, entry& held, bool saves) const {
    detail::change made{.segment = segment_of(key),
                        .key = std::to_string(key),
                        .erases = std::exchange(held.was_erased, false)};
    if (!held.object || !saves) return made;
    if (key == unsavable) {
      made.error = "save has failed";
    } else {
      made.object = {held.dots, {}, *held.object};
      made.modifies = std::exchange(held.is_dirty, false);
    }
    return made;
  }

  const bool has_backups_;
  std::map<std::size_t, entry> entries_;
};

}  // namespace lifering_test::handoff
