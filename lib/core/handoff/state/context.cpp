#include "handoff/state/context.hpp"

#include "base/rng.hpp"

namespace lifering::handoff_detail {
namespace {

/// Limits a peer's time, so that arithmetic on it can't overflow.
instant peer_time(std::int64_t count) {
  constexpr std::int64_t limit = std::int64_t{1} << 52;
  return instant(std::clamp(count, -limit, limit));
}

}  // namespace

process_id process_of(std::string_view name, std::uint64_t epoch) {
  return base::rng(history::hash_of(name) + epoch).next() | 1;
}

void peer_clock::observe(std::int64_t sent_at, instant now) {
  // Clocks drift by up to 200 ppm, so an old sample counts for less.
  constexpr milliseconds drift_period{5000};
  const auto periods = (now - aged_at_) / drift_period;
  aged_at_ += periods * drift_period;
  if (offset_ != milliseconds::max()) offset_ += milliseconds(periods);
  const milliseconds rounding{1};
  offset_ = std::min(offset_, now - peer_time(sent_at) + rounding);
}

instant peer_clock::local(std::int64_t time, instant now) const {
  return std::min(peer_time(time) + offset_, now);
}

std::uint64_t context::random_id() {
  return base::rng(++last_id).next() | 1;
}

void context::note(notice event) {
  if (event.count == 0) return;
  if (!notices.empty() && notices.back().kind == event.kind &&
      notices.back().subject == event.subject) {
    notices.back().count += event.count;
  } else {
    notices.push_back(std::move(event));
  }
}

std::uint64_t context::erasure_horizon() const {
  constexpr std::uint64_t minute = 60'000'000;
  return cluster.failed_zones.empty() ? std::max(wall_time, minute) - minute : 0;
}

}  // namespace lifering::handoff_detail
