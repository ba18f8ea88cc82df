// The state machine of a cache node, for as long as the node keeps one id. It uses no socket, clock
// or thread.
//
// The caller sets the time, feeds any number of inputs, and then calls advance(). It also calls
// advance() at next_deadline(). When group().must_rejoin() becomes true, the caller makes a new
// state machine from what end() returns.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cache/shards/router.hpp"

namespace lifering::cache_detail {

/// The state that a node keeps when it rejoins with a new id.
struct rejoin_state {
  key_set erasures{};  ///< The keys that the node has to erase in the group that it joins.
  std::optional<instant> used_since{};
  instant no_bootstrap_until{};
  bool leaving = false;
};

/// The cache node's health, for its member's readiness and status; see component_report.
struct node_condition {
  bool available = false;
  bool settled = false;
  std::vector<std::string> waiting_for{};
  std::string summary{};
  bool degraded = false;
  /// The members that don't answer, so that we load their keys locally.
  std::vector<std::string> unresponsive{};
};

class machine {
 public:
  /// The `replicas` and `lease_ms` of `self` are filled in from the settings.
  machine(machine_context context, node_record self, rejoin_state carried_over = {});
  machine(const machine&) = delete;
  machine& operator=(const machine&) = delete;

  void set_time(instant now) { context_.now = now; }
  /// The cache group, which takes the inputs about connections.
  cache_group& group() { return group_; }
  const cache_group& group() const { return group_; }
  /// Takes gossip's current state. Call it after construction, after each change, and often while
  /// wants_gossip() is true.
  void observe(gossip_view gossip);
  /// The message must have passed decode().
  void receive(node_id from, message incoming);
  /// Notes that the application wants the node to serve, so that it may bootstrap a group. Each
  /// request implies this.
  void note_use() { group_.bootstrap().note_use(context_.now); }
  void submit(shard_request request);
  /// Submits one or more reads. They end together with effects::complete_many(), within
  /// `request_timeout`.
  void submit_many(call_id id, read_list reads);
  /// Executes a read at once, if this node owns the shard and may serve it. No advance() is needed
  /// afterwards.
  std::optional<response> try_read(shard_id shard, std::string_view key, std::string_view body);
  /// Begins to hand all shards over to other nodes.
  void leave();

  void advance();
  instant next_deadline() const { return server_.iteration_is_full() ? context_.now : deadline_; }

  /// Whether we have no group yet. A bootstrap must be based on gossip's latest state.
  bool wants_gossip() const { return group_.current().group_id == 0; }
  /// Whether we serve, hold exactly the shards that belong here, and expect no further node.
  bool is_balanced() const;
  /// Whether a leave has handed all shards over. We must then submit no further request of our own.
  bool is_closed() const { return closed_; }
  /// Whether leave() has got so far that ending now would lose no request and no entry.
  bool has_left() const;
  /// Fails all requests. Then it announces our leave, or empties the store if we must rejoin. No
  /// input may follow.
  rejoin_state end();

  cache_node_stats stats() const;
  /// Returns nothing until the node has a group or has been used. The first request bootstraps the
  /// group, and a load balancer would never send that request if we reported ourselves unavailable.
  std::optional<node_condition> report_condition() const;
  node_id owner_of(shard_id shard) const { return shards_.owners()[shard]; }
  bool owns(shard_id shard) const { return owner_of(shard) == group_.self(); }
  /// The time until which the shards that we own may be read without asking the state machine.
  instant readable_until() const {
    return closed_ || group_.must_rejoin() ? instant{} : group_.lease_until();
  }
  bool replicated(shard_id shard) const { return shards_.replicated(shard); }
  const std::vector<assignment>& assignments() const { return shards_.assignments(); }

 private:
  void handle(node_id from, message incoming);
  void clear_on_new_branch();
  void clear_store();
  bool others_replicate_all() const;

  machine_context context_;
  cache_group group_;
  replicator shards_{context_, group_};
  server server_{context_, group_, shards_};
  router router_{context_, group_, shards_, server_};
  gossip_view gossip_;
  instant deadline_ = context_.now;
  std::uint64_t branch_ = 0;
  bool leaving_ = false;
  bool closed_ = false;
};

}  // namespace lifering::cache_detail
