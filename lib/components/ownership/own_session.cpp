#include "ownership/own_session.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::ownership_detail {
namespace {

/// The lease is made this many times as long as the slowest recent store call. It must be at least
/// three, since we renew three times per lease.
constexpr int requests_per_lease = 6;
/// A slow store lengthens a lease at most by this factor, and not beyond this time.
constexpr int max_lengthening = 5;
constexpr milliseconds max_lengthened_lease = std::chrono::seconds{20};

}  // namespace

own_session::own_session(std::string member, std::uint64_t process, milliseconds lease,
                         unsigned shard_bits)
    : base_lease_(lease) {
  acknowledged_.member = std::move(member);
  acknowledged_.process = process;
  acknowledged_.lease = lease;
  acknowledged_.shard_bits = shard_bits;
  acknowledged_.requested = shard_set(shard_bits);
}

lease_record own_session::write(offer offered, shard_set requested, bool abbreviates,
                                std::uint64_t reached_count, time_point now, wall_time wall,
                                base::rng& random) {
  // Each attempt to create our record uses a new name. An earlier attempt that the store applies
  // late then can't bring back a record that others have revoked.
  if (!exists()) {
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
  sent_.requested_hash = abbreviates ? std::optional(hash_of(requested)) : std::nullopt;
  sent_.requested = std::move(requested);
  is_acknowledged_ = false;
  return {key_, version_, encode(sent_)};
}

void own_session::acknowledge(const std::string& version, time_point sent, time_point now,
                              bool lists_fail) {
  acknowledged_ = sent_;
  version_ = version;
  is_acknowledged_ = true;
  was_rejected_ = may_be_revoked_ = false;
  written_at_ = now;
  slowest_success_ -= slowest_success_ / 8;
  if (!lists_fail) slowest_failure_ = {};
  // Rely on the shorter of two lease durations: the one just written, and the one that we will
  // write next. The next write may take effect without our getting a reply, and other members would
  // then go by its shorter duration.
  used_lease_ = std::min(acknowledged_.lease, wanted_lease());
  lease_end_ = sent + used_lease_;
  // Leave a gap between two renewals, so that there is time to read even from a slow store.
  renew_at_ = std::max(sent + duration(used_lease_) / 3, now + duration(base_lease_) / 24);
}

bool own_session::note_rejection() {
  is_version_unknown_ = true;
  return std::exchange(was_rejected_, true);
}

void own_session::note_request(duration took, bool got_response) {
  // A successful call normally counts in `slowest_success_`. The exception is the read after a
  // failed write, which may have been slow only because of an outage. It counts in
  // `slowest_failure_`, which is forgotten sooner.
  duration& slowest = got_response && !is_version_unknown_ ? slowest_success_ : slowest_failure_;
  // Cap the time at the timeout, since a longer one means that this process was paused.
  slowest = std::max(slowest, std::min<duration>(took, timeout()));
}

bool own_session::note_failure(time_point now) {
  return now >= lease_end_ + base_lease_ / 2 && !std::exchange(may_be_revoked_, true);
}

void own_session::adopt(const std::string& version) {
  version_ = version;
  is_acknowledged_ = false;
}

void own_session::end() {
  version_.clear();
  acknowledged_.offered = {};
  acknowledged_.requested.clear();
  is_acknowledged_ = was_rejected_ = is_version_unknown_ = false;
  lease_end_ = {};
}

// The renewal is due immediately if the lease duration needs to change. Either the store has become
// too slow for the present duration, or our record states a far longer one than we need, which
// would delay the takeover if we crashed.
time_point own_session::renew_at() const {
  const bool has_lease_changed =
      wanted_lease() > used_lease_ * 4 / 3 || acknowledged_.lease > 2 * wanted_lease();
  return has_lease_changed ? time_point{} : renew_at_;
}

milliseconds own_session::wanted_lease() const {
  const auto needed = std::chrono::ceil<milliseconds>(requests_per_lease *
                                                      std::max(slowest_success_, slowest_failure_));
  return std::max(base_lease_,
                  std::min({needed, max_lengthening * base_lease_, max_lengthened_lease}));
}

// The timeout is about twice the time of the slowest recent store call. It has a lower bound, and
// stops growing when the lease does.
milliseconds own_session::timeout() const {
  return std::max({milliseconds(1000), base_lease_ / 2, 2 * wanted_lease() / requests_per_lease});
}

}  // namespace lifering::ownership_detail
