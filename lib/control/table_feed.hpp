// GET /ring/table: the finished table of owners, for clients that are not members.
// examples/guide/ring-table.md specifies the request and the format.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/cluster.hpp>
#include <lifering/control.hpp>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/threads/mutex.hpp"

namespace lifering::control {

/// The parameters of GET /ring/table.
struct table_request {
  std::string ring{};
  std::uint64_t after = 0;  ///< The tag of the table that the client has, or 0.
  bool takes_changes = false;
  std::chrono::steady_clock::time_point deadline{};  ///< When the client is told "no change".
};

/// The responses for one state of one ring. They are encoded once, and shared by all clients.
struct table_edition {
  /// The response to that request, or null if the client has this table and should wait.
  const response* answer(const table_request& asked) const;

  std::uint64_t tag = 0;  ///< 0 if `whole` is an error.
  response whole{};
  std::uint64_t previous_tag = 0;
  response changes{};  ///< To the table of `previous_tag`. Without a body if `whole` is shorter.
};

/// The latest edition of a ring, and what it was made from.
struct table_source {
  /// Encodes `ring`, all of whose nodes must be in `members`. Fills in `owners` and `edition`.
  void encode(const table_source& previous, std::string_view cluster_id);

  ring_snapshot ring{};
  member_list members{};
  bool minority = false;  ///< See "flags" in examples/guide/ring-table.md.
  std::chrono::steady_clock::time_point asked_at{};
  std::chrono::steady_clock::time_point checked_at{};  ///< When `minority` was last computed.
  std::vector<std::uint16_t> owners{};                 ///< The owner's number, for each segment.
  std::shared_ptr<const table_edition> edition{};
};

/// Encodes the tables of a member's rings when somebody asks for them. Thread-safe.
class table_feed {
 public:
  explicit table_feed(cluster& member) : cluster_(member) {}

  /// Throws http_error for a request that this member can't serve.
  table_request read(const request& asked) const;

  /// The current edition of a ring, which may be an error. It compares the ring and the members
  /// with those of the last call, and does not rely on events, which a slow listener can delay.
  /// Takes some milliseconds after a change, and a microsecond otherwise.
  std::shared_ptr<const table_edition> current(const std::string& ring);

 private:
  bool make_room_for(const std::string& ring) LIFERING_REQUIRES(mutex_);

  cluster& cluster_;
  const ring_snapshot empty_ring_ =
      hash_ring({.kind = placement_kind::slots, .segments = 10}).snapshot();
  base::mutex mutex_;
  /// By the name of the ring.
  std::map<std::string, table_source> sources_ LIFERING_GUARDED_BY(mutex_);
  /// Stands for the rings of all services that nobody offers.
  table_source unoffered_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::control
