// A segment's objects in their saved form, and how two such copies merge.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "handoff/state/history.hpp"

namespace lifering::handoff_detail {

struct copy {
  /// Sets or removes the change's object.
  void apply(change&& made);

  history past{};
  std::map<std::string, record, std::less<>> objects{};
};

/// Combines two objects without a common past, or returns nothing to keep the first.
using combiner = std::function<std::optional<std::string>(
    const std::string& key, const std::string& prevailing, const std::string& other)>;

struct merge_result {
  std::vector<std::string> altered{};  ///< The keys whose records have changed in our copy.
  std::size_t dropped = 0;             ///< The objects whose last change is in neither any longer.
  bool has_conflict = false;           ///< Both copies had changed some key.
  bool has_overridden_ours = false;    ///< A change that only we had is lost.
};

/// Merges `theirs` into `ours` by key. Later changes have the term `next_term`.
///
/// 1. An erasure removes each object that its copy has had, that was born before it, or that is in
///    an older, unrelated copy. But if only the erasure or only the other copy is confirmed, that
///    one prevails.
/// 2. Of two objects, one that reflects the other's last change remains.
/// 3. Otherwise the copy that has confirmed changes of its own prevails, then that of the larger
///    side, and then the object that was locked last.
merge_result merge(copy& ours, copy&& theirs, std::uint64_t next_term, const combiner& combine);

}  // namespace lifering::handoff_detail
