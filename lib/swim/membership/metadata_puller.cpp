#include "swim/membership/metadata_puller.hpp"

#include <algorithm>
#include <string>
#include <system_error>
#include <utility>

namespace lifering::swim {

void metadata_puller::on_record(row_id id) {
  const record& subject = *shared_.table.at(id).subject;
  if (!subject.lacks_metadata()) return;
  const auto known = std::find_if(wanted_.begin(), wanted_.end(),
                                  [id](const request& each) { return each.id == id; });
  if (known != wanted_.end() && known->epoch == subject.epoch &&
      known->hash == subject.metadata_hash) {
    return;
  }
  request& what = known != wanted_.end() ? *known : wanted_.emplace_back();
  under_way_ -= what.under_way;  // These pulls bring outdated metadata.
  // All members learn of a change together. Jitter lets the later ones pull from the earlier ones.
  const base::duration spread = 2 * shared_.gossip_interval();
  what = {id, subject.epoch, subject.metadata_hash, shared_.now + shared_.jitter(spread), {}, 0, 0};
}

bool metadata_puller::still_wanted(const request& what) const noexcept {
  const row& stored = shared_.table.at(what.id);
  return stored.present() && stored.subject->epoch == what.epoch &&
         stored.subject->metadata_hash == what.hash && stored.subject->lacks_metadata();
}

void metadata_puller::advance() {
  std::erase_if(wanted_, [this](const request& each) {
    if (still_wanted(each)) return false;
    under_way_ -= each.under_way;
    return true;
  });
  for (request& each : wanted_)
    if (due(each) <= shared_.now) pull(each);
}

base::time_point metadata_puller::due(const request& what) const noexcept {
  if (what.under_way == 0) return under_way_ < pulls_max ? what.next_try : base::never;
  const bool more =
      what.under_way < pulls_per_record_max && under_way_ < pulls_max + spare_pulls_max;
  return more ? what.next_spare : base::never;
}

void metadata_puller::pull(request& what) {
  // The subject and a random peer are asked in turns: the subject may be overloaded or unreachable.
  row_id from = what.id;
  if (what.tries % 2 == 1) {
    for (int draws = 0; draws < 4 && from == what.id; ++draws)
      from = shared_.random_peer();
  }
  ++what.tries;
  const base::duration pause = shared_.settings.timing.gossip_interval;
  what.next_try = shared_.now + pause * std::min(what.tries, 16u) + shared_.jitter(pause);
  what.next_spare = shared_.now + base::duration(shared_.settings.timing.stream_timeout) / 10;
  const record& subject = *shared_.table.at(what.id).subject;
  const row_id id = what.id;
  const std::uint64_t hash = what.hash;
  const auto done = [this, id, hash](const stream_outcome& how) {
    if (!how.error) members_.take_metadata(id, hash, how.metadata);
    ended(id, hash);
  };
  const bool begun =
      streams_.fetch(shared_.address_of(from),
                     metadata_pull{std::string(subject.name()), subject.epoch, hash}, done);
  if (!begun) return;
  ++what.under_way;
  ++under_way_;
}

void metadata_puller::ended(row_id id, std::uint64_t hash) {
  for (request& each : wanted_) {
    if (each.id != id || each.hash != hash || each.under_way == 0) continue;
    --each.under_way;
    --under_way_;
  }
}

base::time_point metadata_puller::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const request& each : wanted_)
    next = std::min(next, due(each));
  return next;
}

}  // namespace lifering::swim
