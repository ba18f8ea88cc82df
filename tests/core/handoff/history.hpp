// Checks what the locks of simulated members find. Each change makes a new version of its key, so
// the versions form a tree, and a fork in it is a loss. Version 0 is the absence before the first.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <map>
#include <set>
#include <vector>

#include "memory_store.hpp"

namespace lifering_test::handoff {

class history {
 public:
  using instant = std::chrono::milliseconds;

  struct lock {
    std::size_t key;
    std::size_t found;  ///< The object's version, or 0 if it is absent.
    instant at;
    instant lost_at;       ///< What intact_for() reports.
    int side = 0;          ///< The member's side of the current partition.
    instant alarmed_at{};  ///< When it learned that other sides may have served its keys.
  };

  // What the current faults permit.
  bool allows_loss = false;
  bool allows_lost_commits = false;
  bool is_split = false;  ///< Sides may not have learned of each other yet.

  /// Throws if the lock has found a wrong version. Returns that version, which may be an erasure.
  std::size_t read(const lock& held) {
    const lineage& line = keys_[held.key];
    for (const std::size_t each : line.leaves) {
      if (shows(held, each)) continue;
      ensure(allows_loss, "a lock has found an outdated object");
      const version& missed = versions_[each];
      const bool is_unknown = is_split && missed.side != held.side && missed.at >= held.alarmed_at;
      ensure(is_unknown || missed.at <= held.lost_at, "a loss is not reported");
    }
    std::size_t found = held.found;
    for (const std::size_t each : line.erasures) {
      if (held.found == 0 && (found == 0 || descends(each, line.committed))) found = each;
    }
    if (is_split) return found;
    ensure(allows_lost_commits || follows_commit(line, found), "a committed change is undone");
    ensure(!line.is_guarded || shows(held, line.latest),
           "a change that only one side has made is lost");
    ensure(held.found == 0 || !line.erased_births.contains(versions_[held.found].birth),
           "an erased object has returned");
    return found;
  }

  /// Whether a guarded key would still have been changed by only one side at a time.
  bool may_write(const lock& held, bool erases) const {
    const lineage& line = keys_.at(held.key);
    if (!line.is_guarded) return true;
    const bool has_others_change =
        line.latest >= first_of_split_ && versions_[line.latest].side != held.side;
    if (held.found == 0 && !erases && line.writers.size() > line.writers.count(held.side))
      return false;
    if (held.found == 0 && (line.was_erased_blindly ||
                            (has_others_change && (!erases || versions_[line.latest].side != 0))))
      return false;
    return shows(held, line.latest) || (erases && held.found == 0 && allows_blind_erasures);
  }
  bool allows_blind_erasures = false;  ///< Those of a side without a copy.

  /// Returns the new version. `parent` is the result of read().
  std::size_t write(const lock& held, std::size_t parent, bool erases) {
    lineage& line = keys_[held.key];
    line.was_erased_blindly |= !shows(held, line.latest);
    std::erase_if(line.leaves, [&](std::size_t each) { return shows(held, each); });
    const std::size_t made = line.latest = versions_.size();
    line.leaves.insert(made);
    line.writers.insert(held.side);
    if (erases) line.erasures.push_back(made);
    versions_.push_back(
        {parent, held.found != 0 ? versions_[held.found].birth : made, held.at, held.side, erases});
    return made;
  }

  /// Throws unless the version and the earlier committed ones are in one line.
  void commit(std::size_t key, std::size_t confirmed) {
    lineage& line = keys_[key];
    if (versions_[confirmed].erases && guards_erasures)
      line.erased_births.insert(versions_[confirmed].birth);
    if (descends(line.committed, confirmed)) return;
    ensure(allows_lost_commits || follows_commit(line, confirmed),
           "two commits contradict each other");
    line.committed = confirmed;
  }
  bool guards_erasures = true;

  bool has_common_past(std::size_t one, std::size_t other) const {
    return versions_[one].birth == versions_[other].birth;
  }

  /// From now on, no change of this key may be lost. Its last lock must have written it.
  void guard(std::size_t key, bool is_guarded) {
    keys_[key].is_guarded = is_guarded;
    keys_[key].was_erased_blindly = false;
    keys_[key].writers.clear();
    first_of_split_ = versions_.size();
  }

 private:
  struct version {
    std::size_t parent = 0;
    std::size_t birth = 0;  ///< The version that has created the object.
    instant at{};
    int side = 0;
    bool erases = true;
  };

  struct lineage {
    std::set<std::size_t> leaves;
    std::vector<std::size_t> erasures;
    std::set<std::size_t> erased_births;  ///< Those of the objects whose erasure is committed.
    std::set<int> writers;                ///< The sides that have changed it since guard().
    std::size_t latest = 0;
    std::size_t committed = 0;
    bool is_guarded = false;
    bool was_erased_blindly = false;
  };

  bool shows(const lock& held, std::size_t made) const {
    return held.found == 0 ? versions_[made].erases : held.found == made;
  }

  /// One absence is as good as another.
  bool descends(std::size_t child, std::size_t ancestor) const {
    const version& made = versions_[child];
    if (versions_[ancestor].erases && (made.erases || made.birth > ancestor)) return true;
    while (child > ancestor)
      child = versions_[child].parent;
    return child == ancestor;
  }

  /// After an erasure, the next object may be one that another side has created.
  bool follows_commit(const lineage& line, std::size_t made) const {
    const auto ends_committed = [&](std::size_t each) { return descends(each, line.committed); };
    return descends(made, line.committed) ||
           (versions_[made].birth > versions_[line.committed].birth &&
            std::ranges::any_of(line.erasures, ends_committed));
  }

  std::vector<version> versions_{version{}};
  std::map<std::size_t, lineage> keys_;
  std::size_t first_of_split_ = 0;
};

}  // namespace lifering_test::handoff
