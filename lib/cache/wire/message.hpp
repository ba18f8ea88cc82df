// The messages between nodes. `fields` lists the members of each in their order on the wire.
// lib/protocols.md says how a later version may add fields.
#pragma once

#include <algorithm>
#include <cstdint>
#include <lifering/cache/options.hpp>
#include <lifering/ring/claims.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>
#include "cache/store/store.hpp"

namespace lifering::cache_detail {

/// Identifies a node from the moment it starts empty until it stops or is removed. Never 0, and
/// never reused. It is random.
using session_id = std::uint64_t;
using session_list = std::vector<session_id>;
using call_id = std::uint64_t;
/// Keys with their shards. An empty key stands for all keys of the shard.
using key_log = std::set<std::pair<shard_id, std::string>>;
/// Keys, each with its request for memory_store::read().
using read_list = std::vector<std::pair<std::string, std::string>>;

inline constexpr std::size_t nodes_max = 1024;
inline constexpr std::size_t tombstones_max = 1024;

/// A node's pins and claims on the ring of the service.
struct node_claims : ring_claims {
  static auto fields(auto& m) { return std::tie(m.pins, m.segments, m.dedicated, m.claims_only); }
};

struct participant {
  session_id id = 0;
  std::string name{};
  std::string zone{};
  std::string address{};
  std::uint32_t weight = 0;   ///< In thousandths.
  std::uint64_t version = 0;  ///< Raised by the participant with each change.
  bool leaving = false;
  node_claims claims{};
  /// It has had a weight. Until then it holds no shard, and its death must not cost the majority.
  bool votes = false;
  std::uint8_t replicas =
      1;  ///< Its `cache_node_options::replicas`. The group keeps the most that any asks for.
  std::uint16_t lease_ms = 0;     ///< Its `cache_node_options::lease`.
  std::uint64_t fingerprint = 0;  ///< Of the secret by which it proves its id; see framing.hpp.
  /// The number of seniority(), and then the fields of later versions, which are kept and passed
  /// on.
  std::string later_fields{};

  /// Orders the members by when they came to the group, without a clock. The number is 0 for a
  /// founder, and otherwise greater than that of each member whom the node found there.
  std::pair<std::uint64_t, session_id> seniority() const {
    std::string_view bytes = later_fields;
    return {take_number(bytes), id};
  }

  static auto fields(auto& m) {
    return std::tie(m.id, m.name, m.zone, m.address, m.weight, m.version, m.leaving, m.claims,
                    m.votes, m.replicas, m.lease_ms, m.fingerprint, m.later_fields);
  }
  friend bool operator==(const participant&, const participant&) = default;
};

/// Who takes part, as one node sees it.
struct view {
  std::uint64_t origin = 0;  ///< Tells apart groups that were founded separately; 0 before that.
  /// Raised when a minority proceeds without a quorum. The upper half counts how often that has
  /// happened, and the lower half tells apart minorities that do so at the same time.
  std::uint64_t branch = 0;
  std::uint32_t round = 0;  ///< A Lamport clock, which grows with every change of the view.
  std::vector<participant> members{};  ///< Sorted by id.

  /// The member with this id, or null.
  const participant* find(session_id id) const {
    const auto found = std::ranges::lower_bound(members, id, {}, &participant::id);
    return found != members.end() && found->id == id ? &*found : nullptr;
  }
  bool has_address(const std::string& address) const {
    return std::ranges::count(members, address, &participant::address) != 0;
  }
  std::vector<const participant*> oldest_first() const {
    std::vector<const participant*> all;
    for (const participant& each : members)
      all.push_back(&each);
    std::ranges::sort(all, {}, &participant::seniority);
    return all;
  }
  std::uint64_t branchings() const { return branch >> 32; }
  static auto fields(auto& m) { return std::tie(m.origin, m.branch, m.round, m.members); }
  friend bool operator==(const view&, const view&) = default;
};

/// What is known about a removed session. It only moves down this list.
enum class removal_state : std::uint8_t {
  silent,  ///< It may still run, and serve until its lease ends.
  ended,   ///< Its process is gone.
  fenced,  ///< It has said goodbye, or a majority has decided to go on without it.
  last = fenced
};

struct tombstone {
  session_id id = 0;
  std::uint32_t round = 0;  ///< Of the last view that had it.
  removal_state state = removal_state::silent;
  std::uint16_t lease_ms = 0;  ///< For how long a silent session may still serve.

  bool fenced() const { return state == removal_state::fenced; }
  static auto fields(auto& m) { return std::tie(m.id, m.round, m.state, m.lease_ms); }
};

/// Who holds a shard. Of two assignments, the one with the greater term is valid.
struct assignment {
  shard_id shard = 0;
  std::uint64_t term = 0;
  session_list holders{};  ///< The owner, then its backups. Each has every acknowledged write.

  session_id owner() const { return holders.empty() ? 0 : holders[0]; }
  session_id first_backup() const { return holders.size() < 2 ? 0 : holders[1]; }
  static auto fields(auto& m) { return std::tie(m.shard, m.term, m.holders); }
};

enum class lease_state : std::uint8_t {
  lacking,
  held,
  rested,  ///< The node has no lease only because it has been resting, and may yet get one.
  last = rested
};

/// Sent first on each connection, and whenever the view changes.
struct report {
  view current{};
  std::vector<tombstone> tombstones{};
  std::vector<assignment> assignments{};
  lease_state lease = lease_state::lacking;
  bool written = false;  ///< Some node of the sender's group has executed a write.
  /// Asks for the receiver's report, since the sender may have ignored earlier ones.
  bool wants_reply = false;
  /// The sender has left out the assignments, because the receiver may still ignore its reports.
  /// Such a report can't settle a view.
  bool preliminary = false;
  /// The sender has no group, and wants to enter the receiver's.
  bool asks_admission = false;
  /// That of the sender's whole view if the report is *partial*, and otherwise 0. A partial report
  /// has only the members and tombstones that have changed since its receiver last reported the
  /// same view as the sender had. The receiver is still a member of the sender's view.
  std::uint64_t digest = 0;
  /// How long ago the sender's group was founded. Only a whole report has it, in the string that
  /// ends its message. It is a duration, since the clocks of two hosts can't be compared.
  duration group_age{};

  bool is_partial() const { return digest != 0; }
  bool serving() const { return lease == lease_state::held; }
  bool lists(session_id receiver) const {
    return is_partial() || current.find(receiver) != nullptr;
  }
  bool removes(session_id id) const {
    return std::ranges::count(tombstones, id, &tombstone::id) != 0;
  }
  static auto fields(auto& m) {
    return std::tie(m.current, m.tombstones, m.assignments, m.lease, m.written, m.wants_reply,
                    m.preliminary, m.asks_admission, m.digest);
  }
};

struct ping {
  std::uint64_t sent_at = 0;
  bool borrows = false;  ///< Asks the receiver to keep a lease, and to lend it to the sender.
  static auto fields(auto& m) { return std::tie(m.sent_at, m.borrows); }
};

/// A vote for a lease, which is counted from when the ping was sent.
struct pong {
  std::uint64_t sent_at = 0;
  /// The microseconds that were left of the sender's own lease, if the ping asked to borrow it.
  std::uint32_t lent = 0;
  static auto fields(auto& m) { return std::tie(m.sent_at, m.lent); }
};

/// All messages up to this sequence number have been applied.
struct ack {
  std::uint64_t sequence = 0;
  static auto fields(auto& m) { return std::tie(m.sequence); }
};

/// The owner starts to copy a shard to the receiver.
struct begin_copy {
  assignment current{};
  static auto fields(auto& m) { return std::tie(m.current); }
};

/// Keys and values in their wire format, so that a message with many allocates nothing for each.
struct entry_batch {
  struct entry {
    std::string_view key;
    std::optional<std::string_view> value;  ///< Empty for an erased entry.
  };

  void add(const entry& next);
  /// Views into `bytes`, up to the first malformed entry. decode() refuses a batch that has one.
  std::vector<entry> unpack() const;

  std::string bytes{};
};

/// Changes to a shard, from its owner: a part of a copy, or the result of a write.
struct update {
  shard_id shard = 0;
  std::uint64_t term = 0;
  /// Erases the shard, or if there is an entry, only the keys that begin with that entry's key.
  bool clear = false;
  entry_batch entries{};
  /// For the first of several backups: this many more writes have reached all of them.
  std::uint32_t committed = 0;
  /// The entries haven't changed. They are sent again so that the backup doesn't evict them.
  bool refresh = false;

  static auto fields(auto& m) {
    return std::tie(m.shard, m.term, m.clear, m.entries, m.committed, m.refresh);
  }
};

enum class operation : std::uint8_t {
  read,
  write,
  /// Erases the request's key, or for an empty key those keys of the shard that begin with the
  /// body.
  clear,
  fill,  ///< A write that is no change: it only caches what is stored elsewhere.
  last = fill
};

struct request {
  call_id id = 0;
  operation kind = operation::read;
  shard_id shard = 0;
  std::uint64_t term = 0;  ///< Of the assignment by which the sender chose the receiver.
  std::uint32_t timeout_ms = 0;
  std::string key{};
  std::string body{};
  /// Waits until its deadline for a silent node or a lease. Otherwise it fails at `peer_timeout`.
  bool waits_for_deadline = false;
  /// Further reads that travel with a read, as keys and requests. The receiver answers those that
  /// it can answer at once, which may be none; see multi_reads.hpp.
  entry_batch riders{};

  static constexpr std::size_t riders_max = 255;

  std::size_t size() const { return key.size() + body.size() + riders.bytes.size(); }
  static auto fields(auto& m) {
    return std::tie(m.id, m.kind, m.shard, m.term, m.timeout_ms, m.key, m.body,
                    m.waits_for_deadline, m.riders);
  }
};

enum class outcome : std::uint8_t {
  done,
  moved,        ///< Not executed. The newer assignment was sent ahead of the response.
  unavailable,  ///< Not executed.
  busy,         ///< Not executed.
  unknown,      ///< May have been executed, or may still be.
  threw,
  too_large,
  last = too_large
};

struct response {
  call_id id = 0;
  outcome result = outcome::done;
  std::string body{};
  /// The responses to the first riders, in their order and without their keys. A rider that was not
  /// answered has no value.
  entry_batch riders{};

  static auto fields(auto& m) { return std::tie(m.id, m.result, m.body, m.riders); }
};

/// A message that a third node passes on, because its sender has no connection to its receiver.
/// Without bytes, it is the relay's notice to `to` that messages for `from` may have been lost.
struct relayed {
  session_id from = 0;
  session_id to = 0;
  std::string bytes{};  ///< One encoded message.

  static auto fields(auto& m) { return std::tie(m.from, m.to, m.bytes); }
};

using payload = std::variant<report, ping, pong, ack, assignment, begin_copy, update, request,
                             response, relayed>;

struct message {
  /// Counts from 1 for each pair of sessions. 0 for messages that are not retransmitted: reports,
  /// pings, pongs and acks, which later ones replace, the envelopes of relayed messages, and the
  /// requests of a `forwarder` with their responses.
  std::uint64_t sequence = 0;
  payload body{};

  /// Pings and pongs may overtake other messages, so that a busy link doesn't look like a dead
  /// peer.
  bool is_heartbeat() const {
    return std::holds_alternative<ping>(body) || std::holds_alternative<pong>(body);
  }
  static auto fields(auto& m) { return std::tie(m.sequence, m.body); }
};

/// Receives what the machine decides. No function may call back into the machine.
class effects {
 public:
  /// Appends to our connection to that session. If that breaks, any suffix may be lost.
  virtual void send(session_id to, const message& what) = 0;
  virtual void complete(call_id id, outcome result, std::string body) = 0;
  /// Ends a machine::submit_many(), with one response for each of its reads.
  virtual void complete_many(call_id id, std::vector<response> responses) = 0;
  /// Answers a request that a `forwarder` has sent, on the connection that it came by.
  virtual void send_back(session_id, const response&) {}
  /// The shard's assignment is about to change. No other node has been told yet.
  virtual void reassigned(shard_id) {}

 protected:
  ~effects() = default;
};

/// What a node does when it can't keep the guarantees in examples/guide/choosing.md.
enum class entry_source : std::uint8_t {
  clients,  ///< The entries exist only here. The node waits, and its member is not ready.
  loader    ///< They can be loaded again. The member stays ready, and a lone node starts afresh.
};

/// What gossip says at the moment, about the other nodes and about this one.
struct gossip_view {
  std::set<std::string> addresses{};  ///< Of the other nodes that it takes for present.
  bool all_advertise = true;          ///< Every present member has published a node.
  bool may_found = false;             ///< See extension::may_found().
  bool isolated = false;              ///< No member answers, so it declares none failed.

  std::string own_address{};
  std::uint32_t weight = 0;  ///< In thousandths, and 0 unless the member's phase is `serving`.
  node_claims claims{};
};

/// What all parts of one machine share.
struct context {
  const cache_node_options& settings;
  memory_store& entries;
  effects& out;
  cache_node_stats& counters;
  instant now{};
  entry_source source = entry_source::clients;
  /// In a group of up to this many nodes, all ping each other all the time. The simulator varies
  /// it.
  std::size_t small_group_max = 5;

  shard_id shard_count() const { return shard_id{1} << settings.shard_bits; }
  /// The limit for the size of this node's unanswered requests, and separately for those of other
  /// nodes that wait here. lifering-cache promises to take at most twice its `memory`.
  std::size_t request_bytes_max() const {
    if (source == entry_source::loader) return std::size_t{256} << 20;
    return std::max<std::size_t>(settings.memory, 64 << 20) / 4;
  }
  /// An acknowledgement may wait behind a large message, so it gets more time than a pong.
  duration stall_time() const { return 2 * settings.peer_timeout; }
  duration ping_interval() const { return duration(settings.lease) / 4; }
  /// How long connections and gossip may need to recover after an outage.
  duration reconnect_time() const {
    return std::min<duration>(5 * settings.lease, settings.partition_timeout);
  }
};

}  // namespace lifering::cache_detail
