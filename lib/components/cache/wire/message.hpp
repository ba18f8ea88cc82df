// The messages between cache nodes, and the types that all layers of the state machine share. In
// each message, `fields` lists the fields in their order on the wire. lib/protocols.md says how a
// later version may add fields.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <lifering/cache/options.hpp>
#include <lifering/ring/claims.hpp>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "base/containers/small_vector.hpp"
#include "cache/store/store.hpp"

namespace lifering::cache_detail {

/// Identifies a cache node from the moment it starts empty until it stops or is removed. The id is
/// random, never 0, and never reused.
using node_id = std::uint64_t;
using node_list = std::vector<node_id>;
/// The nodes that hold one shard. Moving a shard copies such a list dozens of times, and thousands
/// of shards move together, so allocations would take most of the time.
using replica_list = base::small_vector<node_id, 3>;
/// Identifies a request among those of one node, and matches the response to it.
using call_id = std::uint64_t;
/// A set of keys with their shards. An empty key stands for all keys of its shard.
using key_set = std::set<std::pair<shard_id, std::string>>;
/// Reads of several keys. Each pair is a key and the request bytes for memory_store::read().
using read_list = std::vector<std::pair<std::string, std::string>>;

/// Receives the store's response to a request, or an error.
using reply = std::function<void(result<std::string>)>;
using read_results = std::vector<result<std::string>>;
/// Receives the results of many reads, in the order of the reads.
using multi_reply = std::function<void(read_results)>;

/// The most members that a cache group can have.
inline constexpr std::size_t max_nodes = 1024;
/// The most removed nodes that a node remembers.
inline constexpr std::size_t max_tombstones = 1024;

bool contains(const std::ranges::range auto& ids, node_id id) {
  return std::ranges::find(ids, id) != ids.end();
}

/// The `timeout_ms` for a request that has this much time left.
inline std::uint32_t timeout_ms_of(duration left) {
  const auto rounded = std::chrono::ceil<std::chrono::milliseconds>(std::max(left, duration{}));
  return static_cast<std::uint32_t>(rounded.count());
}

/// The keys (pins) and ring segments (claims) that were given to a cache node explicitly,
/// overriding the hash ring's choice.
struct node_claims : ring_claims {
  static auto fields(auto& self) {
    return std::tie(self.pins, self.segments, self.dedicated, self.claims_only);
  }
};

/// What a cache node publishes about itself in the view.
struct node_record {
  node_id id = 0;
  std::string name{};  ///< The name of the cluster member that runs the node.
  std::string zone{};
  std::string address{};      ///< Where the node accepts connections from other cache nodes.
  std::uint32_t weight = 0;   ///< In thousandths.
  std::uint64_t version = 0;  ///< The node raises it with each change of this record.
  bool leaving = false;       ///< The node is handing off its shards in order to leave the group.
  /// The keys and shards that were given to this node explicitly, overriding the hash ring.
  node_claims claims{};
  /// Whether the node counts towards a majority. That begins when the node first has a weight above
  /// 0. Before that it holds no shard, and its failure should not affect the others.
  bool votes = false;
  /// How many copies of each shard this node is configured to want. The group uses the greatest
  /// value of any member.
  std::uint8_t replicas = 1;
  std::uint16_t lease_ms = 0;  ///< The node's `cache_node_options::lease`.
  /// The hash of the secret by which the node proves its id; see framing.hpp.
  std::uint64_t commitment = 0;
  /// 0 for the nodes that bootstrapped the group. A later node takes the highest number in the
  /// group plus 1.
  std::uint64_t join_number = 0;
  /// The encoded fields that a later version has added. They are kept and passed on.
  std::string later_fields{};

  /// A sort key that orders the nodes by when they joined the group, the oldest first.
  std::pair<std::uint64_t, node_id> seniority() const { return {join_number, id}; }

  static auto fields(auto& self) {
    return std::tie(self.id, self.name, self.zone, self.address, self.weight, self.version,
                    self.leaving, self.claims, self.votes, self.replicas, self.lease_ms,
                    self.commitment, self.join_number, self.later_fields);
  }
  friend bool operator==(const node_record&, const node_record&) = default;
};

/// The members of a cache group, as one node sees them.
struct view {
  /// Differs between groups that were bootstrapped separately. It is 0 before the bootstrap.
  std::uint64_t group_id = 0;
  /// Changes whenever a minority gives up on the unreachable majority and starts to serve on its
  /// own. The upper 32 bits count how often that has happened. The lower bits come from a node id,
  /// and tell apart two minorities that do so at the same time.
  std::uint64_t branch = 0;
  /// The version of the view. It grows with every change, as a Lamport clock does.
  std::uint32_t round = 0;
  std::vector<node_record> members{};  ///< Sorted by id.

  /// The member with this id, or null.
  const node_record* find(node_id id) const {
    const auto found = std::ranges::lower_bound(members, id, {}, &node_record::id);
    return found != members.end() && found->id == id ? &*found : nullptr;
  }
  bool has_address(const std::string& address) const {
    return std::ranges::count(members, address, &node_record::address) != 0;
  }
  /// The members in the order in which they joined the group.
  std::vector<const node_record*> oldest_first() const {
    std::vector<const node_record*> all;
    for (const node_record& each : members)
      all.push_back(&each);
    std::ranges::sort(all, {}, &node_record::seniority);
    return all;
  }
  /// How often a minority has started to serve without the majority in this view's history.
  std::uint64_t branch_count() const { return branch >> 32; }
  static auto fields(auto& self) {
    return std::tie(self.group_id, self.branch, self.round, self.members);
  }
  friend bool operator==(const view&, const view&) = default;
};

/// What is known about a removed node. The state only advances in this order.
enum class removal_state : std::uint8_t {
  unreachable,  ///< The node may still run, and serve until its lease ends.
  ended,        ///< The node's process is gone.
  /// The node can't serve any more: it has left, or a majority has waited out its lease.
  fenced,
  last = fenced
};

/// Records that a node has been removed from the view.
struct tombstone {
  node_id id = 0;
  /// The round (version) of the last view in which the node was a member.
  std::uint32_t round = 0;
  removal_state state = removal_state::unreachable;
  /// The node's lease period, which is how long it may keep serving if it is still running.
  std::uint16_t lease_ms = 0;

  /// Whether the removed node is known to be unable to serve.
  bool fenced() const { return state == removal_state::fenced; }
  static auto fields(auto& self) {
    return std::tie(self.id, self.round, self.state, self.lease_ms);
  }
};

/// Says which nodes hold a shard. Of two assignments for one shard, the one with the greater `term`
/// (version) is valid.
struct assignment {
  shard_id shard = 0;
  std::uint64_t term = 0;  ///< The version of this assignment.
  /// The owner, followed by its backups. Each of them has every acknowledged write.
  replica_list replicas{};

  node_id owner() const { return replicas.empty() ? 0 : replicas[0]; }
  node_id first_backup() const { return replicas.size() < 2 ? 0 : replicas[1]; }
  static auto fields(auto& self) { return std::tie(self.shard, self.term, self.replicas); }
};

/// The assignments of shards that have the same term and replicas. A small group has thousands of
/// shards for each list of replicas, and a shard's number takes a tenth of the bytes of that list.
struct assignment_batch {
  std::vector<shard_id> shards{};
  std::uint64_t term = 0;
  replica_list replicas{};

  static auto fields(auto& self) { return std::tie(self.shards, self.term, self.replicas); }
};

/// Whether the sender of a report holds a lease, which it needs in order to serve.
enum class lease_state : std::uint8_t {
  lacking,
  held,
  /// The node has let its lease lapse because no request needed it, and can get one on demand.
  idle,
  last = idle
};

/// The message by which a node tells another its view of the group, the nodes that were removed,
/// and who holds which shards. It is sent first on each connection, and whenever the view changes.
struct report {
  view current{};                               ///< The group's member list, as the sender sees it.
  std::vector<tombstone> tombstones{};          ///< The nodes that were removed from the group.
  std::vector<assignment_batch> assignments{};  ///< Which nodes hold which shards.
  lease_state lease = lease_state::lacking;     ///< Whether the sender has the right to serve.
  bool has_entries = false;  ///< Some node of the sender's group has executed a write.
  /// Asks the receiver to send its own report again, since the sender may have ignored earlier
  /// ones.
  bool wants_reply = false;
  /// The sender doesn't know yet whether the receiver counts it as a member, and so has left out
  /// the shard assignments. Such a report doesn't count as a confirmation of the view.
  bool preliminary = false;
  /// The sender has no group, and wants to enter the receiver's.
  bool requests_admission = false;
  /// 0 if the report has the sender's whole view. Otherwise the report is *partial*: it has only
  /// what has changed since sender and receiver last agreed, and this is the hash of the whole
  /// view. Partial reports are sent only to members of the sender's view.
  std::uint64_t digest = 0;
  /// How long ago the sender's group was bootstrapped. It is a duration, since the clocks of two
  /// hosts can't be compared. It is 0 in a partial report.
  duration group_age{};

  /// Whether the report has only the changes to the sender's view, instead of the whole view.
  bool is_partial() const { return digest != 0; }
  /// Whether the sender holds a lease.
  bool serving() const { return lease == lease_state::held; }
  /// Whether the sender's view has the receiver as a member. A partial report, which omits the
  /// unchanged members, is sent only to members.
  bool lists(node_id receiver) const { return is_partial() || current.find(receiver) != nullptr; }
  /// Whether the report says that the node `id` has been removed from the group.
  bool removes(node_id id) const { return std::ranges::count(tombstones, id, &tombstone::id) != 0; }
  static auto fields(auto& self) {
    return std::tie(self.current, self.tombstones, self.assignments, self.lease, self.has_entries,
                    self.wants_reply, self.preliminary, self.requests_admission, self.digest,
                    self.group_age);
  }
};

/// Tests whether a peer is alive, and requests its vote for the sender's lease.
struct ping {
  std::uint64_t sent_at = 0;  ///< The time on the sender's clock. The pong echoes it.
  /// Asks the receiver, the group's oldest node, to keep its own lease renewed and to share it with
  /// the sender, so that the sender need not collect votes from all peers.
  bool wants_delegation = false;
  static auto fields(auto& self) { return std::tie(self.sent_at, self.wants_delegation); }
};

/// The response to a ping, and is a vote for the lease of the node that sent the ping. The vote is
/// valid for one lease period from when the ping was sent.
struct pong {
  /// Copied from the ping, so it is a time on the pinging node's clock.
  std::uint64_t sent_at = 0;
  /// If the ping requested a share of the lease of the responding node: the microseconds that were
  /// left of that lease. Otherwise 0.
  std::uint32_t delegated_us = 0;
  static auto fields(auto& self) { return std::tie(self.sent_at, self.delegated_us); }
};

/// All messages up to this sequence number have been applied.
struct ack {
  std::uint64_t sequence = 0;
  static auto fields(auto& self) { return std::tie(self.sequence); }
};

/// The owner starts to copy a shard to the receiver.
struct begin_copy {
  assignment current{};  ///< The shard, with its present owner and backups.
  static auto fields(auto& self) { return std::tie(self.current); }
};

/// Keys and values in their wire format, so that a message with many entries needs no allocation
/// for each.
struct entry_batch {
  struct entry {
    std::string_view key;
    std::optional<std::string_view> value;  ///< Empty for an erased entry.
  };

  void add(const entry& next);
  /// Returns views into `bytes`, up to the first malformed entry. decode() rejects a batch with a
  /// malformed entry.
  std::vector<entry> unpack() const;

  std::string bytes{};  ///< The encoded entries.
};

/// Changes to a shard, from its owner: a part of a copy, or the result of a write.
struct update {
  shard_id shard = 0;
  std::uint64_t term = 0;  ///< The version of the shard's assignment under which this was sent.
  /// Erases the whole shard. If `entries` has an entry, erases only the keys that begin with that
  /// entry's key.
  bool clear = false;
  entry_batch entries{};
  /// Tells the first backup that this many further writes to the shard have reached all backups.
  /// When that backup serves reads in place of the owner, it may show only such writes.
  std::uint32_t committed = 0;
  /// This is no write of the owner. The entries are sent again so that the backup doesn't evict
  /// them. With `clear`, any member may send it.
  bool refresh = false;

  static auto fields(auto& self) {
    return std::tie(self.shard, self.term, self.clear, self.entries, self.committed, self.refresh);
  }
};

/// The operation that the receiver of a shard_request executes.
enum class operation : std::uint8_t {
  read,
  write,
  /// Erases the request's key. If the key is empty, erases those keys of the shard that begin with
  /// the request's body.
  clear,
  /// A write that takes or releases a key's load lock, and may cache the value that was loaded.
  /// Unlike other writes it doesn't mean that the data has changed, so it needs no undoing after a
  /// split brain and is not recorded in the `change_log`.
  fill,
  last = fill
};

/// A read or a write of one key, for a replica of the key's shard.
struct shard_request {
  call_id id = 0;
  operation kind = operation::read;
  shard_id shard = 0;
  /// The term (version) of the shard's assignment that the sender knew when it chose the receiver.
  std::uint64_t term = 0;
  std::uint32_t timeout_ms = 0;
  std::string key{};
  std::string body{};  ///< The request in the store's own format; see memory_store::write().
  /// Whether the request waits until its deadline for an unresponsive node or for a lease.
  /// Otherwise it fails after `peer_timeout`.
  bool waits_for_deadline = false;
  /// Reads of further keys that are batched with this read. The receiver serves those that it can
  /// serve immediately, which may be none; see multi_reads.hpp.
  entry_batch batched_reads{};

  /// The most further keys that one read request may carry.
  static constexpr std::size_t max_batched_reads = 255;

  std::size_t size() const { return key.size() + body.size() + batched_reads.bytes.size(); }
  static auto fields(auto& self) {
    return std::tie(self.id, self.kind, self.shard, self.term, self.timeout_ms, self.key, self.body,
                    self.waits_for_deadline, self.batched_reads);
  }
};

/// How a shard_request has ended.
enum class outcome : std::uint8_t {
  done,
  /// Not executed, since the shard has moved. Its new assignment was sent before the response.
  moved,
  unavailable,  ///< Not executed, since no replica could serve.
  busy,         ///< Not executed, since too many requests are waiting.
  unknown,      ///< May have been executed, or may still be.
  threw,        ///< The store threw an exception.
  too_large,    ///< The store's response exceeded `max_value_size`.
  last = too_large
};

/// The response to the shard_request with the same `id`.
struct response {
  call_id id = 0;
  outcome result = outcome::done;
  std::string body{};  ///< The store's response, or after an error an optional explanation.
  /// The responses to the request's batched reads, in their order and without keys. A read that was
  /// not served has no value, or is missing at the end.
  entry_batch batched_responses{};

  static auto fields(auto& self) {
    return std::tie(self.id, self.result, self.body, self.batched_responses);
  }
};

/// A message that a third node (the relay) passes on, because its sender has no connection to its
/// receiver.
///
/// If `bytes` is empty, this is instead a notice from the relay to node `to`. It says that the
/// relay has no connection to node `from`, so that messages for that node may have been lost.
struct relayed {
  node_id from = 0;
  node_id to = 0;
  std::string bytes{};  ///< One encoded message.

  static auto fields(auto& self) { return std::tie(self.from, self.to, self.bytes); }
};

using payload = std::variant<report, ping, pong, ack, assignment, begin_copy, update, shard_request,
                             response, relayed>;

/// One message from a cache node to another.
struct message {
  /// Counts from 1 for each pair of nodes. It is 0 for messages that are not retransmitted:
  /// reports, pings, pongs and acks, which later ones replace; the envelopes of relayed messages;
  /// and the requests of a `forwarder` with their responses.
  std::uint64_t sequence = 0;
  payload body{};

  /// Pings and pongs may overtake other messages, so that a busy connection doesn't look like a
  /// dead peer.
  bool is_heartbeat() const {
    return std::holds_alternative<ping>(body) || std::holds_alternative<pong>(body);
  }
  static auto fields(auto& self) { return std::tie(self.sequence, self.body); }
};

/// The outputs of the state machine. No function may call back into the state machine.
class effects {
 public:
  /// Appends a message to our connection to that node. If the connection breaks, any suffix of its
  /// messages may be lost.
  virtual void send(node_id to, const message& outgoing) = 0;
  /// Ends a machine::submit() with its outcome and the store's response.
  virtual void complete(call_id id, outcome result, std::string body) = 0;
  /// Ends a machine::submit_many(), with one response for each of its reads.
  virtual void complete_many(call_id id, std::vector<response> responses) = 0;
  /// Responds to a request from a node that has left the group, on the connection that it came by.
  virtual void send_back(node_id, const response&) {}
  /// Called just before this node changes its record of who holds the shard, and before it tells
  /// any other node. Lock-free reads of the shard must stop now.
  virtual void reassigned(shard_id) {}

 protected:
  ~effects() = default;
};

/// Where a node's entries come from. That decides what the node does when it can't keep the
/// guarantees in examples/guide/guarantees.md.
enum class entry_source : std::uint8_t {
  /// Clients write the entries, which exist nowhere else. A node that can't serve safely lets
  /// requests wait, and reports its member as not ready.
  clients,
  /// A loader can fetch the entries again. So the member stays ready even if its node can't serve,
  /// and a node that gives up on the others starts again empty.
  loader
};

/// What gossip says at the moment, about the other nodes and about this one.
struct gossip_view {
  /// The addresses of the other cache nodes whose members are present.
  std::set<std::string> addresses{};
  /// The members' names for those addresses, if they take keys.
  std::map<std::string, std::string> voters{};
  /// The members that have left, or that are present without a cache node. It may be incomplete
  /// unless machine::wants_departures().
  std::set<std::string> departed{};
  /// Every present member has published a cache node's address.
  bool all_have_address = true;
  /// Gossip has finished trying its seed addresses, so a new cache group may be bootstrapped.
  bool may_bootstrap = false;
  /// This member reaches no peer at all. Gossip then declares none of them failed.
  bool isolated = false;
  /// Another process has this member's name, so this node must stay out of every group.
  bool awaits_name = false;

  std::string own_address{};
  std::uint32_t weight = 0;  ///< In thousandths, and 0 unless the member's phase is `serving`.
  /// The keys and shards that were given to this member explicitly, overriding the hash ring.
  node_claims claims{};
};

/// The settings, store, outputs and time that all modules of one state machine share.
struct machine_context {
  const node_settings& settings;
  memory_store& entries;  ///< The store with this node's cached entries.
  effects& output;
  cache_node_stats& counters;
  instant now{};
  /// Whether clients write the entries, or a loader can fetch them again.
  entry_source source = entry_source::clients;
  /// In a group of up to this many nodes, all nodes ping each other all the time. Only the
  /// simulator changes it.
  std::size_t max_small_group = 5;

  shard_id shard_count() const { return shard_id{1} << settings.shard_bits; }
  /// The limit for the total size of the requests that this node has submitted and that have
  /// no response yet. It separately limits the requests that are queued here for execution. Without
  /// a loader it grows with `memory`, since the lifering-cache server promises to use at most twice
  /// that.
  std::size_t max_request_bytes() const {
    if (source == entry_source::loader) return std::size_t{256} << 20;
    return std::max<std::size_t>(settings.memory, 64 << 20) / 4;
  }
  /// How long a peer may take to acknowledge a message. An ack may queue behind a large message, so
  /// it gets more time than a pong.
  duration stall_time() const { return 2 * settings.peer_timeout; }
  duration ping_interval() const { return duration(settings.lease) / 4; }
  /// Whether time alone lets a minority start a separate cache.
  bool may_split() const { return settings.partition_timeout != std::chrono::milliseconds::max(); }
  /// How long we wait for an unresponsive node before we may give up on it.
  duration outage_limit() const {
    if (may_split()) return settings.partition_timeout;
    return std::max<duration>(std::chrono::seconds{30}, 2 * settings.lease);
  }
  /// How long connections and gossip may need to recover after an outage.
  duration reconnect_time() const { return std::min<duration>(5 * settings.lease, outage_limit()); }
};

}  // namespace lifering::cache_detail
