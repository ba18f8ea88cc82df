#include "ownership/own_session.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::ownership_detail {
namespace {

/// A lease lasts this many times as long as the slowest recent store call. Three is the minimum.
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
  acknowledged_.requested = shard_set(shard_bits);
}

lease_record own_session::write(offer offered, shard_set requested, std::uint64_t reached_count,
                                time_point now, wall_time wall, base::rng& random) {
  if (!exists()) {  // Each attempt has a new name, so that a delayed write can't revive a session.
    key_ = session_name(wall, random.next());
    began_at_ = now;
  }
  const std::uint64_t write_count = sent_.write_count + 1;
  sent_ = acknowledged_;
  sent_.write_count = write_count;
  sent_.lease = wanted_lease();
  LIFERING_CHECK(now + sent_.lease >= lease_end_);
  sent_.age = std::chrono::duration_cast<milliseconds>(age(now));
  sent_.reached_count = reached_count;
  sent_.offered = std::move(offered);
  sent_.requested = std::move(requested);
  is_acknowledged_ = false;
  return {key_, version_, encode(sent_)};
}

void own_session::acknowledge(const std::string& version, time_point sent, time_point now,
                              bool lists_fail) {
  acknowledged_ = sent_;
  version_ = version;
  is_acknowledged_ = true;
  was_refused_ = may_be_revoked_ = false;
  written_at_ = now;
  slowest_answer_ -= slowest_answer_ / 8;
  if (!lists_fail) slowest_failure_ = {};
  // Our next write may state a shorter lease than this one did, and may take effect without a
  // reply. So we rely only on the shorter of the two.
  used_lease_ = std::min(acknowledged_.lease, wanted_lease());
  lease_end_ = sent + used_lease_;
  // Leave a gap between two renewals, so that there is time to read even from a slow store.
  renew_at_ = std::max(sent + duration(used_lease_) / 3, now + duration(least_lease_) / 24);
}

bool own_session::refuse() {
  is_version_unknown_ = true;
  return std::exchange(was_refused_, true);
}

void own_session::note_request(duration took, bool was_answered) {
  // The read after a failed write may have been slow only because of an outage, so it is counted
  // with the failures, which are soon forgotten. If the store is really slow, the next write shows
  // it.
  duration& slowest = was_answered && !is_version_unknown_ ? slowest_answer_ : slowest_failure_;
  // Cap the time at the timeout, since a longer one means that this process was frozen.
  slowest = std::max(slowest, std::min<duration>(took, timeout()));
}

bool own_session::note_failure(time_point now) {
  return now >= lease_end_ + least_lease_ / 2 && !std::exchange(may_be_revoked_, true);
}

void own_session::adopt(const std::string& version) {
  version_ = version;
  is_acknowledged_ = false;
}

void own_session::end() {
  version_.clear();
  acknowledged_.offered = {};
  acknowledged_.requested.clear();
  is_acknowledged_ = was_refused_ = is_version_unknown_ = false;
  lease_end_ = {};
}

// We renew at once if the store has become too slow for the lease in use. We also do if our record
// states a far longer lease than we use, which would delay the takeover after a crash.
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

// The timeout is twice the slowest recent request, until the lease has reached its maximum.
milliseconds own_session::timeout() const {
  return std::max({milliseconds(1000), least_lease_ / 2, 2 * wanted_lease() / requests_per_lease});
}

}  // namespace lifering::ownership_detail
