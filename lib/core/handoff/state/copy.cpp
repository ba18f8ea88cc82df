#include "handoff/state/copy.hpp"

#include <algorithm>
#include <tuple>
#include <utility>

namespace lifering::handoff_detail {
namespace {

/// What one copy's erasures mean for an object of the other.
enum class fate : std::uint8_t { untouched, survives, erased };

/// One of the two copies in a merge, as it was before.
class party {
 public:
  party(const history& own, const history& other)
      : own_(own),
        other_(other),
        has_confirmed_(own.clock.has_confirmed_beyond(other.clock)),
        is_younger_(own.created_at > other.created_at && !own.clock.shares_term_with(other.clock)) {
  }

  bool has_seen(const record& theirs) const { return own_.clock.covers(theirs.dots.changed); }
  bool has_seen_birth(const record& theirs) const { return own_.clock.covers(theirs.dots.born); }
  auto rank(const record& own) const { return std::tuple(has_confirmed_, own_.side, own.used_at); }

  /// `own` is this copy's object of that key, or null.
  fate judge(const std::string& key, const record& theirs, const record* own,
             const party& other) const {
    if (own != nullptr && own->dots.born == theirs.dots.born) return fate::untouched;
    const auto removes = [&](dot at) {
      const bool yields = other.has_confirmed_ && !has_seen(theirs) && !own_.clock.is_confirmed(at);
      const bool outranks = own_.clock.is_confirmed(at) && !other.has_confirmed_;
      return !other_.clock.covers(at) && !yields &&
             (has_seen(theirs) || at.stamp > theirs.dots.born.stamp || is_younger_ || outranks);
    };
    if ((has_seen_birth(theirs) || is_younger_) && removes(own_.forgotten)) return fate::erased;
    const std::uint64_t hash = own_.erasures.empty() ? 0 : history::hash_of(key);
    fate found = fate::untouched;
    for (const history::erasure& each : own_.erasures) {
      if (each.key != hash || other_.clock.covers(each.at)) continue;
      found = std::max(found, removes(each.at) ? fate::erased : fate::survives);
    }
    return found;
  }

 private:
  const history& own_;
  const history& other_;
  const bool has_confirmed_;
  const bool is_younger_;
};

class merger {
 public:
  merger(const history& ours, const history& theirs, std::uint64_t next_term,
         const combiner& combine)
      : we_(ours, theirs),
        they_(theirs, ours),
        combine_(combine),
        combined_at_{next_term, std::max(ours.clock.last_stamp(), theirs.clock.last_stamp()) + 1} {}

  /// Returns whichever of the two remains, or null. Either may be null.
  record* choose(const std::string& key, record* own, record* other) {
    const fate of_own = own != nullptr ? they_.judge(key, *own, other, we_) : fate::untouched;
    const fate of_other = other != nullptr ? we_.judge(key, *other, own, they_) : fate::untouched;
    result.has_conflict |= of_own == fate::survives || of_other == fate::survives;
    result.has_overridden_ours |= of_other == fate::survives;
    const bool is_own_erased = of_own == fate::erased;
    const bool is_other_erased = of_other == fate::erased;
    if (is_own_erased && !they_.has_seen(*own)) drop(/*is_ours=*/true);
    if (is_other_erased && !we_.has_seen(*other)) drop(/*is_ours=*/false);
    if (is_own_erased) own = nullptr;
    if (is_other_erased) other = nullptr;
    if (own == nullptr || other == nullptr) return own != nullptr ? own : other;

    const bool is_own_seen = they_.has_seen(*own);
    const bool is_other_seen = we_.has_seen(*other);
    const bool keeps_own =
        is_own_seen != is_other_seen ? is_other_seen : we_.rank(*own) >= they_.rank(*other);
    record& kept = keeps_own ? *own : *other;
    const milliseconds used_at = std::max(own->used_at, other->used_at);
    if (!is_own_seen && !is_other_seen) resolve(key, *own, *other, keeps_own);
    kept.used_at = used_at;
    return &kept;
  }

  merge_result result{};
  dot last_change{};

 private:
  void resolve(const std::string& key, record& own, record& other, bool keeps_own) {
    record& kept = keeps_own ? own : other;
    const bool has_common_past = we_.has_seen_birth(other) || they_.has_seen_birth(own);
    auto both =
        has_common_past ? std::nullopt : combine_(key, kept.bytes, (keeps_own ? other : own).bytes);
    if (!both) return drop(/*is_ours=*/!keeps_own);
    result.has_conflict = true;
    kept.bytes = std::move(*both);
    kept.dots.changed = last_change = combined_at_;
  }

  void drop(bool is_ours) {
    ++result.dropped;
    result.has_conflict = true;
    result.has_overridden_ours |= is_ours;
  }

  const party we_;
  const party they_;
  const combiner& combine_;
  const dot combined_at_;
};

}  // namespace

void copy::apply(change&& made) {
  if (made.object) {
    objects.insert_or_assign(objects.end(), std::move(made.key), std::move(*made.object));
  } else {
    objects.erase(made.key);
  }
}

merge_result merge(copy& ours, copy&& theirs, std::uint64_t next_term, const combiner& combine) {
  merger choices(ours.past, theirs.past, next_term, combine);
  merge_result& result = choices.result;
  for (auto each = ours.objects.begin(); each != ours.objects.end();) {
    auto& [key, own] = *each;
    const auto before = std::pair(own.dots, own.used_at);
    const auto other = theirs.objects.extract(key);
    record* const kept = choices.choose(key, &own, other ? &other.mapped() : nullptr);
    if (kept != nullptr && kept != &own) own = std::move(*kept);
    if (kept == nullptr || std::pair(own.dots, own.used_at) != before)
      result.altered.push_back(key);
    each = kept != nullptr ? std::next(each) : ours.objects.erase(each);
  }
  while (!theirs.objects.empty()) {
    auto other = theirs.objects.extract(theirs.objects.begin());
    if (choices.choose(other.key(), nullptr, &other.mapped()) == nullptr) continue;
    result.altered.push_back(other.key());
    ours.objects.insert(std::move(other));
  }
  ours.past.add(theirs.past);
  ours.past.clock.add(choices.last_change);
  ours.past.term = next_term;
  return std::move(result);
}

}  // namespace lifering::handoff_detail
