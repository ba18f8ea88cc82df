#include "cache/shards/multi_reads.hpp"

#include <algorithm>
#include <span>

#include "base/check.hpp"
#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {
namespace {

/// Reads share a request only up to this size of their keys and bodies.
constexpr std::size_t shared_request_bytes_max = 64 << 10;

}  // namespace

void multi_reads::add(call_id id, read_list reads, const session_list& owners) {
  const std::size_t count = reads.size();
  const instant deadline = shared_.now + shared_.settings.request_timeout;
  const auto [made, is_new] = wholes_.emplace(
      id, multi_read{std::move(reads), deadline, std::vector<response>(count), count});
  LIFERING_CHECK(is_new && count != 0);

  struct open_part {
    std::vector<std::size_t> positions;
    std::size_t bytes = 0;
  };
  std::map<session_id, open_part> by_owner;
  for (std::size_t position = 0; position < count; ++position) {
    const auto& [key, body] = made->second.reads[position];
    open_part& open = by_owner[owners[shard_of(key, shared_.settings)]];
    const std::size_t size = key.size() + body.size();
    const bool is_full =
        open.positions.size() > request::riders_max || open.bytes + size > shared_request_bytes_max;
    if (is_full && !open.positions.empty()) make_request({id, std::exchange(open, {}).positions});
    open.positions.push_back(position);
    open.bytes += size;
  }
  for (auto& [owner, open] : by_owner)
    make_request({id, std::move(open.positions)});
}

void multi_reads::make_request(part asked) {
  const multi_read& whole = wholes_.at(asked.whole);
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(whole.deadline - shared_.now);
  const auto& [key, body] = whole.reads[asked.positions.front()];
  request made{.id = next_request_id_++,
               .shard = shard_of(key, shared_.settings),
               .timeout_ms = static_cast<std::uint32_t>(std::max<std::int64_t>(left.count(), 0)),
               .key = key,
               .body = body};
  for (const std::size_t position : std::span(asked.positions).subspan(1))
    made.riders.add({whole.reads[position].first, whole.reads[position].second});
  parts_.emplace(made.id, std::move(asked));
  requests_.push_back(std::move(made));
}

void multi_reads::on_end(response answer) {
  const part ended = std::move(parts_.extract(answer.id).mapped());
  multi_read& whole = wholes_.at(ended.whole);
  whole.responses[ended.positions.front()] = {.result = answer.result,
                                              .body = std::move(answer.body)};
  --whole.unanswered;

  const std::vector<entry_batch::entry> riders = answer.riders.unpack();
  for (std::size_t rider = 0; rider + 1 < ended.positions.size(); ++rider) {
    const std::size_t position = ended.positions[rider + 1];
    if (rider < riders.size() && riders[rider].value) {
      whole.responses[position].body = *riders[rider].value;
      --whole.unanswered;
    } else if (answer.result == outcome::busy) {  // More requests would only add to the overload.
      whole.responses[position].result = outcome::busy;
      --whole.unanswered;
    } else {
      make_request({ended.whole, {position}});
    }
  }
  if (whole.unanswered != 0) return;
  shared_.out.complete_many(ended.whole, std::move(whole.responses));
  wholes_.erase(ended.whole);
}

}  // namespace lifering::cache_detail
