#include "ownership/own_session.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::ownership_detail {
namespace {

/// A lease has room for this many of the slowest recent requests. Three must fit.
constexpr int requests_per_lease = 6;
/// A slow store lengthens a lease at most by this factor, and not beyond this time.
constexpr int lengthening_max = 5;
constexpr milliseconds lengthened_lease_max = std::chrono::seconds{20};

}  // namespace

own_session::own_session(std::string member, std::uint64_t process, milliseconds lease,
                         unsigned shard_bits)
    : least_lease_(lease) {
  acknowledged_.member = std::move(member);
  acknowledged_.process = process;
  acknowledged_.lease = lease;
  acknowledged_.shard_bits = shard_bits;
  acknowledged_.claims = shard_set(shard_bits);
}

lease_record own_session::write(offer offered, shard_set claims, std::uint64_t reach,
                                time_point now, wall_time wall, base::rng& random) {
  if (!exists()) {  // Each attempt has a new key, so that a late one can revive nothing.
    key_ = session_key(wall, random.next());
    began_at_ = now;
  }
  const std::uint64_t beat = sent_.beat + 1;
  sent_ = acknowledged_;
  sent_.beat = beat;
  sent_.lease = wanted_lease();
  LIFERING_CHECK(now + sent_.lease >= lease_end_);
  sent_.age = std::chrono::duration_cast<milliseconds>(age(now));
  sent_.reach = reach;
  sent_.offered = std::move(offered);
  sent_.claims = std::move(claims);
  is_sure_ = false;
  return {key_, version_, encode(sent_)};
}

void own_session::acknowledge(const std::string& version, time_point sent, time_point now,
                              bool lists_fail) {
  acknowledged_ = sent_;
  version_ = version;
  is_sure_ = true;
  was_refused_ = may_be_revoked_ = false;
  written_at_ = now;
  slowest_answer_ -= slowest_answer_ / 8;
  if (!lists_fail) slowest_failure_ = {};
  // Our next write may name less than this one, so we stop relying on the rest now.
  used_lease_ = std::min(acknowledged_.lease, wanted_lease());
  lease_end_ = sent + used_lease_;
  // Even a slow store is read between two renewals.
  renew_at_ = std::max(sent + duration(used_lease_) / 3, now + duration(least_lease_) / 24);
}

bool own_session::refuse() {
  is_version_unknown_ = true;
  return std::exchange(was_refused_, true);
}

void own_session::note_request(duration took, bool was_answered) {
  // The read after a failed write may have waited for the end of an outage. If the store is slow,
  // the write that follows shows it.
  duration& slowest = was_answered && !is_version_unknown_ ? slowest_answer_ : slowest_failure_;
  slowest = std::max(slowest, std::min<duration>(took, timeout()));  // We may have been paused.
}

bool own_session::note_failure(time_point now) {
  return now >= lease_end_ + least_lease_ / 2 && !std::exchange(may_be_revoked_, true);
}

void own_session::adopt(const std::string& version) {
  version_ = version;
  is_sure_ = false;
}

void own_session::end() {
  version_.clear();
  acknowledged_.offered = {};
  acknowledged_.claims.clear();
  is_sure_ = was_refused_ = is_version_unknown_ = false;
  lease_end_ = {};
}

// A store that has become slow would outrun the lease in use. And a record that names far more than
// we use would make the others wait in vain if we crashed.
time_point own_session::renew_at() const {
  const bool has_lease_changed =
      wanted_lease() > used_lease_ * 4 / 3 || acknowledged_.lease > 2 * wanted_lease();
  return has_lease_changed ? time_point{} : renew_at_;
}

milliseconds own_session::wanted_lease() const {
  const auto needed = std::chrono::ceil<milliseconds>(requests_per_lease *
                                                      std::max(slowest_answer_, slowest_failure_));
  return std::max(least_lease_,
                  std::min({needed, lengthening_max * least_lease_, lengthened_lease_max}));
}

// It is twice as long as the slowest recent request, as long as the lease can grow.
milliseconds own_session::timeout() const {
  return std::max({milliseconds(1000), least_lease_ / 2, 2 * wanted_lease() / requests_per_lease});
}

}  // namespace lifering::ownership_detail
