#include "cache/shards/multi_reads.hpp"

#include <span>

#include "base/check.hpp"
#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {
namespace {

/// The limit for the total size of the keys and bodies that are batched into one request.
constexpr std::size_t max_shared_request_bytes = 64 << 10;

}  // namespace

void multi_reads::add(call_id id, read_list reads, const node_list& owners) {
  const std::size_t count = reads.size();
  const instant deadline = context_.now + context_.settings.request_timeout;
  const auto [created, is_new] = multi_reads_.emplace(
      id, multi_read{std::move(reads), deadline, std::vector<response>(count), count});
  LIFERING_CHECK(is_new && count != 0);

  std::map<node_id, sub_request> by_owner;
  for (std::size_t position = 0; position < count; ++position) {
    const auto& [key, body] = created->second.reads[position];
    sub_request& open = by_owner[owners[shard_of(key, context_.settings)]];
    const std::size_t size = key.size() + body.size();
    const bool is_full = open.positions.size() > shard_request::max_batched_reads ||
                         open.bytes + size > max_shared_request_bytes;
    if (is_full && !open.positions.empty()) make_request(std::exchange(open, {}));
    open.parent = id;
    open.positions.push_back(position);
    open.bytes += size;
  }
  for (auto& [owner, open] : by_owner)
    make_request(std::move(open));
}

void multi_reads::make_request(sub_request sub) {
  const multi_read& parent = multi_reads_.at(sub.parent);
  const auto& [key, body] = parent.reads[sub.positions.front()];
  shard_request created{.id = next_request_id_++,
                        .shard = shard_of(key, context_.settings),
                        .timeout_ms = timeout_ms_of(parent.deadline - context_.now),
                        .key = key,
                        .body = body};
  for (const std::size_t position : std::span(sub.positions).subspan(1))
    created.batched_reads.add({parent.reads[position].first, parent.reads[position].second});
  sub_requests_.emplace(created.id, std::move(sub));
  requests_.push_back(std::move(created));
}

void multi_reads::on_response(response resp) {
  const sub_request ended = std::move(sub_requests_.extract(resp.id).mapped());
  multi_read& parent = multi_reads_.at(ended.parent);
  parent.responses[ended.positions.front()] = {0, resp.result, std::move(resp.body)};
  parent.outstanding -= ended.positions.size();

  const std::vector<entry_batch::entry> batched = resp.batched_responses.unpack();
  for (std::size_t index = 0; index + 1 < ended.positions.size(); ++index) {
    const std::size_t position = ended.positions[index + 1];
    if (index < batched.size() && batched[index].value) {
      parent.responses[position].body = *batched[index].value;
    } else if (resp.result == outcome::busy) {  // More requests would only add to the overload.
      parent.responses[position].result = outcome::busy;
    } else {
      ++parent.outstanding;
      make_request({.parent = ended.parent, .positions = {position}});
    }
  }
  if (parent.outstanding != 0) return;
  context_.output.complete_many(ended.parent, std::move(parent.responses));
  multi_reads_.erase(ended.parent);
}

}  // namespace lifering::cache_detail
