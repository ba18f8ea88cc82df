#include "handoff/state/history.hpp"

#include <algorithm>

namespace lifering::handoff_detail {
namespace {

auto* span_of(auto& spans, std::uint64_t term) {
  const auto found = std::ranges::find(spans, term, &version_vector::span::term);
  return found != spans.end() ? &*found : nullptr;
}

void forget_erasures(history& past, std::uint64_t horizon) {
  auto kept = past.erasures.begin();
  for (; kept != past.erasures.end(); ++kept) {
    if (kept->at.stamp >= horizon &&
        std::cmp_less_equal(past.erasures.end() - kept, history::max_erasures))
      break;
    if (kept->at.stamp > past.forgotten.stamp) past.forgotten = kept->at;
  }
  past.erasures.erase(past.erasures.begin(), kept);
}

}  // namespace

bool version_vector::covers(dot change) const {
  const span* const known = span_of(spans, change.term);
  return change.stamp <= (known != nullptr ? known->stamp : floor);
}

bool version_vector::covers(const version_vector& other) const {
  return std::ranges::all_of(other.spans,
                             [this](const span& each) { return covers({each.term, each.stamp}); });
}

bool version_vector::is_confirmed(dot change) const {
  const span* const known = span_of(spans, change.term);
  return change.stamp <= (known != nullptr ? known->confirmed : floor);
}

bool version_vector::has_confirmed_beyond(const version_vector& other) const {
  return std::ranges::any_of(
      spans, [&other](const span& each) { return !other.covers({each.term, each.confirmed}); });
}

bool version_vector::shares_term_with(const version_vector& other) const {
  return std::ranges::any_of(
      spans, [&other](const span& each) { return span_of(other.spans, each.term) != nullptr; });
}

std::uint64_t version_vector::last_stamp() const {
  std::uint64_t last = floor;
  for (const span& each : spans)
    last = std::max(last, each.stamp);
  return last;
}

void version_vector::add(dot change) {
  if (covers(change)) return;
  if (span* const known = span_of(spans, change.term)) {
    known->stamp = change.stamp;
    return;
  }
  spans.push_back({change.term, change.stamp});
  if (spans.size() <= max_terms) return;
  const auto oldest = std::ranges::min_element(spans, {}, &span::stamp);
  floor = oldest->stamp;
  spans.erase(oldest);
}

void version_vector::add(const version_vector& other) {
  for (const span& each : other.spans) {
    add(dot{each.term, each.stamp});
    if (span* const known = span_of(spans, each.term))
      known->confirmed = std::max(known->confirmed, each.confirmed);
  }
  floor = std::max(floor, other.floor);
}

void version_vector::confirm(std::uint64_t up_to) {
  for (span& each : spans)
    each.confirmed = std::max(each.confirmed, std::min(each.stamp, up_to));
}

std::uint64_t history::hash_of(std::string_view key) {
  std::uint64_t hash = 0xcbf2'9ce4'8422'2325;  // FNV-1a.
  for (const char each : key)
    hash = (hash ^ static_cast<std::uint8_t>(each)) * 0x100'0000'01b3;
  return hash;
}

void history::add(const change& made, std::uint64_t horizon) {
  clock.add(made.at);
  if (!made.erases) return;
  erasures.push_back({hash_of(made.key), made.at});
  forget_erasures(*this, horizon);
}

void history::add(const history& other) {
  for (const erasure& each : other.erasures) {
    if (!clock.covers(each.at)) erasures.push_back(each);
  }
  std::ranges::stable_sort(erasures, {}, [](const erasure& each) { return each.at.stamp; });
  if (!clock.covers(other.forgotten) && other.forgotten.stamp > forgotten.stamp)
    forgotten = other.forgotten;
  forget_erasures(*this, 0);
  clock.add(other.clock);
  created_at = std::min(created_at, other.created_at);
  lost_at = std::max(lost_at, other.lost_at);
  side = std::max(side, other.side);
}

}  // namespace lifering::handoff_detail
