// One session of a node as a pure machine: it knows no socket, clock or thread.
//
// The caller sets the time, feeds any number of inputs, and then calls advance(); it also calls
// advance() at next_deadline(). Once members().must_rejoin(), it makes a new machine with
// what end() returns.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cache/shards/router.hpp"

namespace lifering::cache_detail {

/// What a session passes on to the next one of the same node.
struct inheritance {
  key_log erasures{};  ///< Keys that the next session has to erase in the group that it joins.
  std::optional<instant> used_since{};
  instant no_founding_until{};
  bool leaving = false;
};

/// What the member is to know about its node; see service_report.
struct condition {
  bool available = false;
  bool settled = false;
  std::vector<std::string> waiting_for{};
  std::string summary{};
  bool degraded = false;
  std::vector<std::string> unresponsive{};  ///< Members whose keys we load for ourselves.
};

class machine {
 public:
  /// The options fill in the `replicas` and the lease of `self`.
  machine(context shared, participant self, inheritance before = {});
  machine(const machine&) = delete;
  machine& operator=(const machine&) = delete;

  void set_time(instant now) { shared_.now = now; }
  /// Takes the inputs about connections.
  group& members() { return group_; }
  const group& members() const { return group_; }
  /// Call it for each new session, after each change, and often while wants_gossip().
  void observe(gossip_view told);
  /// The message must have passed decode().
  void receive(session_id from, message incoming);
  /// The application wants the node to serve, so it may found a group. A request says so too.
  void note_use() { group_.founder().note_use(shared_.now); }
  void submit(request asked);
  /// At least one read. They end together, with effects::complete_many().
  void submit_many(call_id id, read_list reads);
  /// Needs no advance() afterwards.
  std::optional<response> try_read(shard_id shard, std::string_view key, std::string_view body);
  /// Begins to hand all shards over.
  void leave();

  void advance();
  instant next_deadline() const { return server_.turn_is_full() ? shared_.now : deadline_; }

  /// We are about to found a group, which must rest on a fresh look at gossip.
  bool wants_gossip() const { return group_.current().origin == 0; }
  /// We serve, hold exactly our shards, and expect no further node.
  bool is_balanced() const;
  /// A leave has handed all shards over, so that we must take no further request of our own.
  bool is_closed() const { return closed_; }
  /// After leave(): ending now would cost no request and no entry.
  bool has_left() const;
  /// Fails all requests, and says goodbye or, if we must rejoin, empties the store. No input may
  /// follow.
  inheritance end();

  cache_node_stats describe() const;
  /// Nothing before the node has a group or has been used. A request founds the group, and a load
  /// balancer would never send it if we reported ourselves unavailable until then.
  std::optional<condition> report_condition() const;
  session_id owner_of(shard_id shard) const { return shards_.owners()[shard]; }
  bool owns(shard_id shard) const { return owner_of(shard) == group_.self(); }
  /// Until then, the shards that we own may be read without asking the machine.
  instant readable_until() const {
    return closed_ || group_.must_rejoin() ? instant{} : group_.lease_until();
  }
  bool replicated(shard_id shard) const { return shards_.replicated(shard); }
  const std::vector<assignment>& table() const { return shards_.table(); }

 private:
  void handle(session_id from, message incoming);
  void follow_branch();
  void clear_store();
  bool others_hold_all() const;

  context shared_;
  group group_;
  replicator shards_{shared_, group_};
  server server_{shared_, group_, shards_};
  router router_{shared_, group_, shards_, server_};
  gossip_view gossip_;
  instant deadline_ = shared_.now;
  std::uint64_t branch_ = 0;
  bool leaving_ = false;
  bool closed_ = false;
};

}  // namespace lifering::cache_detail
