// Checks what the locks of simulated members find. Each lock replaces the key's object by a new
// version, so the versions of a key form a tree, and a fork in it is a loss.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <set>
#include <stdexcept>
#include <vector>

namespace lifering_test::handoff {

inline void ensure(bool holds, const char* broken) {
  if (!holds) throw std::logic_error(broken);
}

class history {
 public:
  using instant = std::chrono::milliseconds;

  struct lock {
    std::size_t key;
    std::size_t found;  ///< The object's version, or 0 if it is absent.
    instant at;
    instant lost_at;            ///< What intact_for() reports.
    int side = 0;               ///< The member's side of the current partition.
    instant alarmed_at{};       ///< When it learned that other sides may have served its keys.
    bool must_prevail = false;  ///< The heal must keep what this lock writes.
  };

  bool allows_loss = false;
  bool is_split = false;  ///< Sides may not have learned of each other yet.

  /// Throws if the lock has found a wrong version. Returns the new one.
  std::size_t write(const lock& held) {
    std::set<std::size_t>& latest = leaves_[held.key];
    for (const std::size_t each : latest) {
      if (each == held.found) continue;
      ensure(allows_loss, "a lock has found an outdated object");
      const version& missed = versions_[each];
      const bool is_unknown = is_split && missed.side != held.side && missed.at >= held.alarmed_at;
      ensure(is_unknown || missed.at <= held.lost_at, "a loss is not reported");
    }
    if (const auto kept = prevailing_.find(held.key);
        kept != prevailing_.end() && held.must_prevail)
      ensure(descends(held.found, kept->second), "a copy that should have lost is served");
    latest.erase(held.found);
    latest.insert(versions_.size());
    if (held.must_prevail) prevailing_[held.key] = versions_.size();
    versions_.push_back({held.found, held.at, held.side});
    return versions_.size() - 1;
  }

  void forget_prevailing() { prevailing_.clear(); }

 private:
  struct version {
    std::size_t parent;
    instant at;
    int side;
  };

  bool descends(std::size_t child, std::size_t ancestor) const {
    while (child > ancestor)
      child = versions_[child].parent;
    return child == ancestor;
  }

  std::vector<version> versions_{version{}};
  std::map<std::size_t, std::set<std::size_t>> leaves_;
  std::map<std::size_t, std::size_t> prevailing_;
};

}  // namespace lifering_test::handoff
