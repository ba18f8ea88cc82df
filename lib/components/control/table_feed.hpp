// GET /ring/table: a table with the owner of each segment, for clients that are not members.
// lib/protocols.md specifies the request and the format.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/control.hpp>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/threads/mutex.hpp"
#include "internal/host.hpp"

namespace lifering::control {

/// The parameters of GET /ring/table.
struct table_request {
  std::string ring{};  ///< The name of the ring whose table is wanted.
  /// The tag (a hash, like an ETag) of the table that the client already has, or 0.
  std::uint64_t after = 0;
  /// If no new table has appeared by this time, the response is "no change".
  std::chrono::steady_clock::time_point deadline{};
};

/// The response for one state of one ring. It is encoded once, and shared by all clients.
struct encoded_table {
  /// The response to that request. Null if the client already has this table, and should wait for
  /// the next one.
  const response* response_to(const table_request& req) const;

  std::uint64_t tag = 0;  ///< Identifies the table. 0 if `content` is an error response.
  response content{};
};

/// The latest encoded table of one ring, with the ring and the members from which it was made.
struct cached_table {
  /// Encodes `ring`, all of whose nodes must be in `members`. Fills in `encoded`.
  void encode(const cached_table& previous, std::string_view cluster_id);

  ring_snapshot ring{};
  member_list members{};
  /// Whether we may be on the smaller side of a network partition. The table tells clients so.
  bool minority = false;
  /// When a client last requested this table. Idle tables are evicted from the cache.
  std::chrono::steady_clock::time_point requested_at{};
  std::uint64_t view_changes = 0;  ///< The feed's count when `minority` was last computed.
  std::shared_ptr<const encoded_table> encoded{};
};

/// Encodes the tables of a member's rings on demand. Thread-safe.
class table_feed final : component {
 public:
  /// `on_change` is called when a result of current() may have become outdated. It must not block.
  explicit table_feed(
      cluster& member, std::function<void()> on_change = [] {})
      : cluster_(member), on_change_(std::move(on_change)), host_(member, *this) {}

  /// Parses the parameters of a request. Throws http_error for a request that this member can't
  /// serve.
  table_request parse_request(const request& req) const;

  /// Returns the encoded table of a ring, or an error response. The table is encoded again if the
  /// ring or the member list differs from that of the last call, which takes some milliseconds.
  std::shared_ptr<const encoded_table> current(const std::string& ring);

  /// For how long a caller may rely on `on_change`. A protocol that is stuck can't announce that.
  std::chrono::milliseconds max_sleep() const;

  /// Blocks until there is a response to the request.
  response await_response(const table_request& wanted);

 private:
  void on_view_change() override;
  /// Evicts idle tables if the cache is full. Returns whether the table of `ring` then fits.
  bool make_room_for(const std::string& ring) LIFERING_REQUIRES(mutex_);

  cluster& cluster_;
  const std::function<void()> on_change_;
  base::mutex changes_mutex_;  ///< Unlike `mutex_`, it is never held for long.
  std::condition_variable changed_;
  std::atomic<std::uint64_t> view_changes_{0};  ///< Changed only under `changes_mutex_`.
  const ring_snapshot empty_ring_ =
      hash_ring({.kind = placement_kind::slots, .segment_bits = 10}).snapshot();
  base::mutex mutex_;
  /// By the name of the ring.
  std::map<std::string, cached_table> cache_ LIFERING_GUARDED_BY(mutex_);
  /// The empty table that is served for every service that no member offers.
  cached_table unknown_service_table_ LIFERING_GUARDED_BY(mutex_);
  host host_;
};

}  // namespace lifering::control
