#include "ownership/own_session.hpp"

#include <algorithm>
#include <utility>

namespace lifering::ownership_detail {

own_session::own_session(std::string member, std::uint64_t process, milliseconds lease,
                         unsigned shard_bits)
    : lease_(lease),
      acknowledged_{.member = std::move(member),
                    .process = process,
                    .lease = lease,
                    .shard_bits = shard_bits,
                    .claims = shard_set(shard_bits)} {}

lease_record own_session::write(offer offered, shard_set claims, std::uint64_t reach,
                                time_point now, wall_time wall, base::rng& random) {
  if (!exists()) {  // Each attempt has a new key, so that a late one can revive nothing.
    key_ = session_key(wall, random.next());
    began_at_ = now;
  }
  const std::uint64_t beat = sent_.beat + 1;
  sent_ = acknowledged_;
  sent_.beat = beat;
  sent_.age = std::chrono::duration_cast<milliseconds>(age(now));
  sent_.reach = reach;
  sent_.offered = std::move(offered);
  sent_.claims = std::move(claims);
  is_sure_ = false;
  return {key_, version_, encode(sent_)};
}

void own_session::acknowledge(const std::string& version, time_point sent, time_point now) {
  acknowledged_ = sent_;
  version_ = version;
  is_sure_ = true;
  was_refused_ = may_be_revoked_ = false;
  written_at_ = now;
  lease_end_ = sent + lease_;
  renew_at_ = std::max(sent + lease_ / 3, now + lease_ / 24);  // Even a slow store is read.
}

bool own_session::refuse() {
  is_version_unknown_ = true;
  return std::exchange(was_refused_, true);
}

bool own_session::note_failure(time_point now) {
  return now >= lease_end_ + lease_ / 2 && !std::exchange(may_be_revoked_, true);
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

}  // namespace lifering::ownership_detail
