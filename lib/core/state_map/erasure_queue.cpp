#include "state_map/erasure_queue.hpp"

#include <algorithm>

#include "base/text.hpp"

namespace lifering::state_detail {

void erasure_queue::add(std::string key, time_point deadline, completion done) {
  const std::size_t bytes = key.size() + call_overhead;
  if (pending_bytes_ + bytes > max_pending_bytes)
    return done->complete(failure(errc::busy, "too many erasures of this state map are pending"));
  pending_bytes_ += bytes;
  const call_id id{deadline, next_serial_++};
  calls_.emplace(id, call{std::move(key), std::move(done)});
  route(id);
}

void erasure_queue::route(call_id id) {
  const auto found = calls_.find(id);
  if (found == calls_.end()) return;
  const std::string owner = owner_of_(found->second.key);
  if (owner.empty()) return finish(id, failure(errc::unreachable, "no member owns the key"));
  if (!lanes_.contains(owner)) ready_.push_back(owner);
  lanes_[owner].waiting.push_back(id);
}

std::optional<erasure_queue::batch> erasure_queue::next_batch(std::size_t max_bytes,
                                                              std::size_t max_in_flight) {
  while (!ready_.empty() && lanes_.size() - ready_.size() < max_in_flight) {
    const std::string owner = std::move(ready_.front());
    ready_.pop_front();
    if (batch next = take_batch(owner, max_bytes); !next.keys.empty()) return next;
    lanes_.erase(owner);
  }
  return std::nullopt;
}

erasure_queue::batch erasure_queue::take_batch(const std::string& owner, std::size_t max_bytes) {
  auto& [waiting, in_flight] = lanes_.at(owner);
  batch taken{owner};
  std::size_t bytes = 0;
  for (; !waiting.empty() && taken.keys.size() < max_batch_keys; waiting.pop_front()) {
    const call_id id = waiting.front();
    const auto found = calls_.find(id);
    if (found == calls_.end()) continue;
    const std::string& key = found->second.key;
    if (owner_of_(key) != owner) {
      route(id);
      continue;
    }
    bytes += key.size() + key_overhead;
    if (bytes > max_bytes && !taken.keys.empty()) break;
    taken.keys.push_back(key);
    in_flight.push_back(id);
  }
  return taken;
}

void erasure_queue::on_reply(const reply& received, time_point now) {
  const std::vector<call_id> sent = std::exchange(lanes_.at(received.owner).in_flight, {});
  ready_.push_back(received.owner);
  for (std::uint32_t position = 0; position < sent.size(); ++position) {
    const call_id id = sent[position];
    const auto found = calls_.find(id);
    if (found == calls_.end()) continue;
    // Either side may be the first to learn of a move. The new owner may have loaded the key before
    // the caller's write, so it must erase the key too.
    const bool has_moved =
        received.not_owned.contains(position) || owner_of_(found->second.key) != received.owner;
    if (has_moved || received.outcome.error() == errc::timed_out) {
      retries_.emplace_back(now + retry_delay, id);
    } else {
      finish(id, received.outcome);
    }
  }
}

void erasure_queue::advance(time_point now) {
  while (!calls_.empty() && calls_.begin()->first.first <= now) {
    const auto& [id, late] = *calls_.begin();
    finish(id, failure(errc::timed_out, "timed out waiting for the key's owner " +
                                            base::quoted(owner_of_(late.key)) + " to erase it"));
  }
  for (; !retries_.empty() && retries_.front().first <= now; retries_.pop_front())
    route(retries_.front().second);
}

erasure_queue::time_point erasure_queue::next_deadline() const noexcept {
  return std::min(calls_.empty() ? time_point::max() : calls_.begin()->first.first,
                  retries_.empty() ? time_point::max() : retries_.front().first);
}

void erasure_queue::fail_all(const failure& reason) {
  while (!calls_.empty())
    finish(calls_.begin()->first, reason);
}

void erasure_queue::finish(call_id id, result<> outcome) {
  const call ended = std::move(calls_.at(id));
  calls_.erase(id);
  pending_bytes_ -= ended.key.size() + call_overhead;
  ended.done->complete(std::move(outcome));
}

}  // namespace lifering::state_detail
