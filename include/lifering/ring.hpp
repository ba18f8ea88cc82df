// A consistent-hash ring, which says which node owns a key. It can be used without a cluster.
//
//     lifering::hash_ring ring;                       // places keys as a cluster does
//     ring.add({"10.0.0.1:6379"});
//     ring.add({"10.0.0.2:6379"});
//
//     auto view = ring.view();                        // takes no lock
//     if (const auto* node = view.owner("user:12345")) send_to(node->name);
//
// Every key is hashed to a 32-bit number, its token. The tokens form a circle, and the ring's
// placement (<lifering/ring/placement.hpp>) divides that circle among the nodes.
//
// A `hash_ring` holds the set of nodes. Each change builds a new immutable state, which replaces
// the previous state in one atomic step. You query a state through the functions of `ring_table`,
// and there are two ways to get one:
//   - A `ring_view` borrows the current state for a short time. It is the cheapest way, and meant
//     for handling a request.
//   - A `ring_snapshot` shares ownership of a state, and can be copied and kept as long as you
//     like.
//
// What you can rely on:
//   - Rings with the same nodes and placement name the same owner for every key, on any machine,
//     and in whatever order the nodes came.
//   - When a node is added or removed, only the keys that it gains or had change their owner. The
//     placements of <lifering/compat.hpp> may move more.
//   - Readers never wait, and a reader that sleeps while it holds a view blocks nobody.
//
// "Checked" in the comments below means that a violation ends the process with a message, in
// release builds too.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <lifering/ring/claims.hpp>
#include <lifering/ring/placement.hpp>
#include <lifering/ring/weight.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering {

namespace ring_detail {
class snapshot;
class ring_writer;
}  // namespace ring_detail

/// A node of the ring. The names, weights and claims of the nodes decide who owns a key. Their
/// zones only influence which nodes hold the key's other replicas.
struct ring_node {
  std::string name;           ///< Any 1 to 255 bytes. The ring hashes this name.
  lifering::weight weight{};  ///< Its relative share of the keys. With 0 it owns none.
  std::string zone{};         ///< A failure domain, such as a rack. 0 to 64 bytes.

  /// Tells the instances of one node apart; in a cluster it is member::epoch. With a new epoch, the
  /// node may have restarted and lost what it held in memory. Changing the epoch moves no key and
  /// leaves the fingerprint as it is, but it does make a new state, and diff() reports the restart.
  std::uint64_t epoch = 0;

  ring_claims claims{};  ///< Its exceptions to the hash; see <lifering/ring/claims.hpp>.

  friend bool operator==(const ring_node&, const ring_node&) = default;
};

/// A segment whose owner is decided by a pin or by claims instead of the hash.
struct claimed_segment {
  std::uint32_t segment = 0;  ///< Its number; see ring_table::segment().
  bool pinned = false;        ///< Whether a pin decides it. It then has exactly one claimant.

  /// The nodes that serve it, the owner first. If there are several, the segment is *shared*.
  std::span<const ring_node* const> claimants{};
};

/// Decides whether diff() counts a node that has restarted as the same owner as before.
enum class diff_by : std::uint8_t {
  /// Nodes with the same name are the same owner, so a restart moves nothing. Choose this for
  /// routing, and for data on disk.
  name,

  /// Nodes must also have the same epoch, so all ranges of a restarted node count as moved. Choose
  /// this for data in memory.
  instance,
};

/// Refers to a callable of yours that takes a node, without copying the callable or allocating.
/// Pass a lambda wherever one is expected. It is called only during the call that you pass it to.
template <class Result>
class node_function {
 public:
  /// Refers to `callable`, which must outlive this object.
  template <class Callable>
  requires std::is_invocable_r_v<Result, Callable&, const ring_node&> &&
      (!std::is_same_v<std::remove_cvref_t<Callable>, node_function>)
          node_function(Callable&& callable) noexcept  // NOLINT: implicit on purpose.
      : context_(const_cast<void*>(static_cast<const void*>(std::addressof(callable)))),
        call_([](void* context, const ring_node& node) -> Result {
          return (*static_cast<std::remove_reference_t<Callable>*>(context))(node);
        }) {}

  /// Calls the callable.
  Result operator()(const ring_node& node) const { return call_(context_, node); }

 private:
  void* context_;
  Result (*call_)(void*, const ring_node&);
};

/// Returns true for the nodes that ring_table::owners() should skip.
using node_filter = node_function<bool>;

/// Returns a node's current load, for ring_table::pick().
using node_load = node_function<std::uint64_t>;

class ring_diff;
class ring_snapshot;
class ring_table;

/// Finds the ranges of tokens whose owner differs between two states. The states may belong to
/// different rings and have different placements. Time and memory grow with the size of the rings,
/// so don't call this for every request.
LIFERING_API ring_diff diff(const ring_table& before, const ring_table& after,
                            diff_by identity = diff_by::name);

/// The queries on one state of a ring: the common base of ring_view and ring_snapshot.
///
/// All answers of one object come from the same state, even if the hash_ring changes meanwhile. A
/// pointer to a node stays valid as long as this object, or another that holds the same state,
/// exists.
///
/// Any number of threads may call these functions at once, and none of them waits. Unless its
/// comment says otherwise, a function allocates nothing and doesn't throw.
class LIFERING_API ring_table {
 public:
  // Owners.

  /// Returns the owner of a key. Returns null if the key is empty, or if the ring has no node of
  /// positive weight.
  ///
  /// Takes constant time: it hashes the key and reads from two or three arrays. Only where
  /// very many points lie close together is a binary search needed.
  const ring_node* owner(std::string_view key) const noexcept LIFERING_LIFETIMEBOUND;

  /// Looks up many keys at once, and writes the owner of `keys[i]` to `out[i]`. For eight keys or
  /// more this is faster than single lookups, because the memory reads overlap. `out` must be as
  /// long as `keys` (checked).
  void owner(std::span<const std::string_view> keys,
             std::span<const ring_node*> out) const noexcept;

  /// Returns the key's token: its position on the circle, from 0 to 2^32 - 1.
  ///   - `classic`: the CRC-32 of the key, or your custom hash of it.
  ///   - `mixed` and `slots`: mix32() of that hash.
  ///   - A foreign placement: the other system's hash or slot number, scaled to 32 bits. For a
  ///     64-bit hash, the token is the upper 32 bits. In the rare case that those bits alone would
  ///     give the wrong owner, the token is adjusted slightly, and is then valid for this state
  ///     only.
  std::uint32_t token(std::string_view key) const noexcept;

  /// Returns the owner of a token, or null. This is for callers that store tokens instead of keys.
  /// `owner_at(token(key)) == owner(key)` holds for every key except the empty one, which has a
  /// token but no owner.
  const ring_node* owner_at(std::uint32_t token) const noexcept LIFERING_LIFETIMEBOUND;

  /// Whether the node of that name owns the key.
  bool owns(std::string_view name, std::string_view key) const noexcept;

  // Pins and claims; see <lifering/ring/claims.hpp>. All other functions take them into account
  // too.

  /// Returns the node to which a request for this key should go. That is owner(), unless several
  /// nodes share the key's segment. Then it is the claimant at position `request_number` modulo
  /// their count, so pass a random number, or a counter of this key's requests. Takes logarithmic
  /// time in the number of claimed segments.
  const ring_node* route(std::string_view key,
                         std::uint64_t request_number) const noexcept LIFERING_LIFETIMEBOUND;

  /// Returns the number of the key's segment, which is the top `placement().segments` bits of its
  /// token. Only the placement `slots` has segments (checked).
  std::uint32_t segment(std::string_view key) const noexcept;

  /// All pinned and claimed segments, in ascending order.
  std::span<const claimed_segment> claims() const noexcept LIFERING_LIFETIMEBOUND;

  /// Returns the entry of claims() for that segment, or null. Takes logarithmic time.
  const claimed_segment* claim_of(std::uint32_t segment) const noexcept LIFERING_LIFETIMEBOUND;

  // Replicas.

  /// Writes the key's preference list to `out`: the distinct nodes that should hold its replicas,
  /// starting with `owner(key)`. Returns how many nodes were written. That is `out.size()` unless
  /// the ring has fewer nodes of positive weight, and 0 for an empty key. A shorter list is always
  /// a prefix of a longer one.
  ///
  /// Without zones, the nodes are listed in the order in which they follow the key on the circle
  /// (`classic`, `mixed`), or in the order of their scores (`slots`). The claimants of the key's
  /// segment come before all others. A node that takes only its pins or claims is in no other list.
  ///
  /// With zones, that order is rearranged so that the replicas are spread over the zones as evenly
  /// as possible: first comes the best node of every zone, then the second best of every zone, and
  /// so on. Four replicas in two zones are thus two in each, unless one zone has only a single
  /// node. All nodes without a zone count as one zone. Zones never change a key's owner, but the
  /// nodes of a small zone hold more replicas than others. The only node of a zone holds every key
  /// as soon as there are as many replicas as zones.
  ///
  /// When a node or a whole zone is removed, each replica that it held goes to one other node, and
  /// all other replicas stay where they are. Without zones, the second node of the list becomes the
  /// owner. With zones, the new owner may be a node that was not in the list, because it is in the
  /// same zone as the removed owner. A foreign placement may move more; see <lifering/compat.hpp>.
  ///
  /// The time grows with the number of nodes (`slots`) or with the number of points passed
  /// (`classic`, `mixed`). With zones, every node passed is also compared with those before it.
  /// Allocates only if more than sixteen nodes must be examined, which happens for long lists and
  /// for very small zones.
  std::size_t owners(std::string_view key, std::span<const ring_node*> out) const;

  /// Like the function above, but leaves out the nodes for which `skip` returns true. Use it to
  /// pass over nodes that you know to be unhealthy, without building another ring.
  std::size_t owners(std::string_view key, std::span<const ring_node*> out, node_filter skip) const;

  /// Like the two functions above, but return the first `n` nodes as a vector.
  std::vector<const ring_node*> owners(std::string_view key, std::size_t n) const;
  std::vector<const ring_node*> owners(std::string_view key, std::size_t n, node_filter skip) const;

  /// The preference list of a token, for callers that store tokens or go through the ranges of a
  /// diff(). `owners_at(token(key), n) == owners(key, n)` holds for every key except the empty one.
  std::size_t owners_at(std::uint32_t token, std::span<const ring_node*> out) const;
  std::vector<const ring_node*> owners_at(std::uint32_t token, std::size_t n) const;

  /// Consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam 2018). Returns the
  /// key's owner, unless that is overloaded, and otherwise the first node in the order of owners()
  /// that is not. A pinned key always gets its owner. Returns null if the key has no owner.
  ///
  /// `load` returns a node's current load, such as its requests in progress, and `total` is the sum
  /// of all loads. A node is overloaded when its load has reached `factor` / 1000 times its fair
  /// share, by weight, of `total + 1`. `factor` must be above 1000 (checked). With 1250, no node
  /// gets more than 1.25 times its share, rounded up. A lower factor spreads the load more evenly,
  /// and sends more keys to nodes other than their owners.
  ///
  /// The loads may change during the call. If all nodes seem overloaded, because of that or because
  /// `total` is wrong, the owner is returned. The `haproxy` placement uses HAProxy's own formula
  /// for the limits (hash-balance-factor), and ignores zones. The time is that of owners() for as
  /// many nodes as are tried.
  const ring_node* pick(std::string_view key, node_load load, std::uint64_t total,
                        std::uint32_t factor) const LIFERING_LIFETIMEBOUND;

  /// Like the function above, but computes `total` by calling `load` once for every node.
  const ring_node* pick(std::string_view key, node_load load,
                        std::uint32_t factor) const LIFERING_LIFETIMEBOUND;

  // Nodes, size and identity.

  /// All nodes, including those of weight 0, sorted by name. Names are compared as unsigned bytes.
  std::span<const ring_node* const> nodes() const noexcept LIFERING_LIFETIMEBOUND;

  /// Returns the node of that name, or null. Takes logarithmic time.
  const ring_node* find(std::string_view name) const noexcept LIFERING_LIFETIMEBOUND;

  /// The number of nodes, including those of weight 0, and whether there is none.
  std::size_t size() const noexcept { return nodes().size(); }
  bool empty() const noexcept { return nodes().empty(); }

  /// The number of points on the circle (`classic`, `mixed`) or of segments (`slots`).
  std::size_t points() const noexcept;

  /// The memory that this state occupies, in bytes, including its nodes.
  std::size_t bytes() const noexcept;

  /// A 64-bit hash of the placement and of every node's name, weight, zone and claims. It is the
  /// same on every machine. Two rings with equal fingerprints give the same owner and the same
  /// replicas for every key, unless the hashes collide, which has a probability of 2^-64.
  std::uint64_t fingerprint() const noexcept;

  /// The number of changes that the hash_ring had gone through when this state was made. A new ring
  /// has version 0.
  std::uint64_t version() const noexcept;

  /// The algorithm and the parameters with which the ring is computed.
  const placement_options& placement() const noexcept;

  /// For each node, in the order of nodes(), the exact number of tokens that it owns. There are
  /// 2^32 tokens in all. Goes through the whole ring once, and temporarily allocates 8 bytes for
  /// each point.
  std::vector<std::uint64_t> shares() const;

  /// The number of tokens that one node owns, or 0 for an unknown name. Costs as much as shares().
  std::uint64_t share(std::string_view name) const;

  // Other states.

  /// Returns the state that would result if `node` were added, or replaced the node of the same
  /// name. Use it, for example, to fetch a node's keys before it starts to serve. The hash_ring is
  /// not changed, and the result has the version() of this state. Costs as much as
  /// hash_ring::add(), and throws the same errors for an invalid node.
  ring_snapshot with(const ring_node& node) const;

  /// Returns the state that would result if the node of that name were removed. If there is no such
  /// node, the result is this state.
  ring_snapshot without(std::string_view name) const;

  /// Returns a snapshot of this state, which you can keep. Costs one atomic increment.
  ring_snapshot keep() const;

 protected:
  friend ring_diff diff(const ring_table& before, const ring_table& after, diff_by identity);

  explicit ring_table(const ring_detail::snapshot* state) noexcept : state_(state) {}
  ~ring_table() = default;
  ring_table(const ring_table&) = default;
  ring_table& operator=(const ring_table&) = default;

  const ring_detail::snapshot* state_;
};

/// A state of a ring, borrowed for a short time. This is the cheapest way to read a ring.
///
/// Keep the view in a variable for as long as you use a node that it has returned:
///
///     if (const auto ring = cluster.ring(); const auto* owner = ring.owner(key)) ...
///
/// Don't write `const auto* owner = cluster.ring().owner(key);`. That view ends at the semicolon,
/// and leaves the pointer dangling.
///
/// A view is meant to live on the stack while one request is handled, but it can be moved, also to
/// another thread. It keeps its state in memory, and doesn't prevent changes of the ring. It must
/// be destroyed before its hash_ring (checked).
class LIFERING_API ring_view : public ring_table {
 public:
  ring_view(ring_view&& other) noexcept
      : ring_table(other), hazard_(std::exchange(other.hazard_, nullptr)) {}
  ring_view& operator=(ring_view&& other) noexcept {
    if (this != &other) {
      release();
      state_ = other.state_;
      hazard_ = std::exchange(other.hazard_, nullptr);
    }
    return *this;
  }
  ~ring_view() { release(); }

 private:
  friend class hash_ring;
  friend class ring_detail::snapshot;
  ring_view(const ring_detail::snapshot* state, std::atomic<const void*>* hazard) noexcept
      : ring_table(state), hazard_(hazard) {}

  void release() noexcept {
    if (hazard_ != nullptr) {
      // (3) This release store pairs with the acquire load (4) in hazard_pointers::collect(). It
      // ensures that our reads of the state are complete before a writer frees the state.
      hazard_->store(nullptr, std::memory_order_release);
      hazard_ = nullptr;
    }
  }

  std::atomic<const void*>* hazard_;
};

/// A state of a ring, with shared ownership. It can be copied, and may outlive its hash_ring. Use
/// it where you need a state for longer than one request, as for diff() or a report. A snapshot
/// that was moved from may only be destroyed or assigned to.
class LIFERING_API ring_snapshot : public ring_table {
 public:
  /// A ring without nodes, of the classic placement and version 0.
  ring_snapshot();

 private:
  friend class ring_table;
  friend class ring_detail::snapshot;
  explicit ring_snapshot(std::shared_ptr<const ring_detail::snapshot> state) noexcept
      : ring_table(state.get()), owner_(std::move(state)) {}

  std::shared_ptr<const ring_detail::snapshot> owner_;
};

/// A range of tokens that has changed its owner: from `from` to `to`, both included, with `from <=
/// to`. `old_owner` or `new_owner` is null if the range had no owner in that state.
struct moved_range {
  std::uint32_t from;          ///< The first token.
  std::uint32_t to;            ///< The last token.
  const ring_node* old_owner;  ///< The owner in the earlier state.
  const ring_node* new_owner;  ///< The owner in the later state.

  /// The number of tokens in the range.
  std::uint64_t size() const noexcept { return std::uint64_t{to} - from + 1; }
};

/// The result of diff(): the ranges of tokens that changed their owner. It holds both states, so
/// the pointers to nodes in its ranges stay valid as long as it exists.
class LIFERING_API ring_diff {
 public:
  /// All ranges, sorted by token and without overlap. Adjacent ranges with the same old and new
  /// owner are merged, except that no range wraps around from the last token to 0.
  std::span<const moved_range> ranges() const& noexcept { return ranges_; }
  std::span<const moved_range> ranges() && = delete;  // It would dangle.

  /// moved_to() returns the ranges that a node gains, whose data it must fetch. moved_from()
  /// returns the ranges that it loses, whose data it must hand over.
  std::vector<moved_range> moved_to(std::string_view name) const&;
  std::vector<moved_range> moved_to(std::string_view name) && = delete;
  std::vector<moved_range> moved_from(std::string_view name) const&;
  std::vector<moved_range> moved_from(std::string_view name) && = delete;

  /// The nodes that have restarted: both states have them, but with different epochs. The pointers
  /// are into the later state, and sorted by name.
  std::span<const ring_node* const> restarted() const& noexcept { return restarted_; }
  std::span<const ring_node* const> restarted() && = delete;

  /// The number of tokens in all ranges together, out of 2^32.
  std::uint64_t moved() const noexcept;

 private:
  friend ring_diff diff(const ring_table& before, const ring_table& after, diff_by identity);
  ring_diff(ring_snapshot before, ring_snapshot after) noexcept
      : before_(std::move(before)), after_(std::move(after)) {}

  ring_snapshot before_;
  ring_snapshot after_;
  std::vector<moved_range> ranges_;
  std::vector<const ring_node*> restarted_;
};

/// The result of a change of a hash_ring.
struct ring_change {
  bool changed = false;           ///< False if the call left the nodes as they were.
  std::uint64_t version = 0;      ///< ring_table::version() after the change.
  std::uint64_t fingerprint = 0;  ///< ring_table::fingerprint() after the change.
  std::size_t nodes = 0;          ///< The number of nodes after the change.
  std::uint64_t moved = 0;        ///< The number of tokens that changed owner, out of 2^32.

  /// `moved` as a fraction from 0 to 1, for display.
  double moved_share() const noexcept { return static_cast<double>(moved) / 4294967296.0; }
};

/// A consistent-hash ring that several threads may change and read at the same time.
///
/// Every function may be called from any thread. Changes take a lock, so that they happen one at a
/// time, but readers never take it. A reader sees either the state before a change or the state
/// after it, and never a mixture.
///
/// A change with an invalid argument throws std::system_error, whose code is named at the function
/// and whose message names the node. A change may also throw std::bad_alloc. After an exception the
/// ring is as it was before.
///
/// Adding or removing one node copies the ring's table, so it takes time in proportion to
/// ring_table::bytes(). Many changes in one assign() cost at most as much as building the ring
/// once. With a foreign placement, every added or removed node causes a full build. A change of
/// zones or epochs alone copies only the list of nodes.
///
/// Reading threads may start and end at any time. After fork(), the child may read, change and
/// destroy the ring, provided that no other thread was changing the ring during the fork. States
/// that the parent's other threads were viewing stay allocated in the child until the ring is
/// destroyed.
class LIFERING_API hash_ring {
 public:
  /// An empty ring with the default placement of a cluster, placement_options::slots(). So it names
  /// the same owners as a cluster whose members have the same names and weights. For the ring of
  /// most other programs, pass placement_options::classic().
  hash_ring();

  /// An empty ring with that placement. Throws std::system_error with errc::invalid_placement if
  /// `options.validate()` finds a problem.
  explicit hash_ring(placement_options options);

  /// All views of the ring must have been destroyed. This is checked, except in a child process
  /// made by fork().
  ~hash_ring();

  /// No other thread may be using either ring during a move. Views of the source ring stay valid.
  /// The target of an assignment must have no views (checked). A ring that was moved from may only
  /// be destroyed or assigned to.
  hash_ring(hash_ring&&) noexcept;
  hash_ring& operator=(hash_ring&&) noexcept;

  // Changes. An invalid node is refused with errc::empty_name, name_too_long, zone_too_long
  // or invalid_claim, and claims under a placement other than `slots` with invalid_placement.
  // Weights that would need more points than a ring can have are refused with too_many_points.

  /// Adds a node. Throws errc::duplicate_node if the ring already has a node of that name.
  ring_change add(ring_node node);

  /// Removes a node. Throws errc::unknown_node if the ring has no node of that name, and
  /// errc::empty_name if the name is empty.
  ring_change remove(std::string_view name);

  /// Changes a node's weight. Keys move only to that node or away from it. Throws as remove() does.
  ring_change set_weight(std::string_view name, lifering::weight value);

  /// Replaces all nodes by these, in a single change. Work is done only for the nodes that differ,
  /// and least if they are sorted by name. Throws errc::duplicate_node if two have the same name.
  ring_change assign(std::vector<ring_node> nodes);

  /// Removes all nodes.
  ring_change reset();

  // Reading.

  /// Borrows the current state; see ring_view. Taking or releasing a view takes no lock and does no
  /// atomic read-modify-write on shared memory. If the ring changes at that very moment, the call
  /// tries again. It allocates nothing, except that a thread's first view, and the ninth that it
  /// holds at the same time, may allocate about 200 bytes. If that fails, the process ends.
  ring_view view() const noexcept;

  /// Returns the current state as a snapshot that you can keep; see ring_snapshot.
  ring_snapshot snapshot() const;

  // Shortcuts for the functions of ring_table with the same names. Each takes a view of its own and
  // returns copies. If several answers must come from the same state, take one view instead.

  /// The name of the key's owner, or nothing if the key has no owner.
  std::optional<std::string> owner(std::string_view key) const;
  std::vector<std::string> owners(std::string_view key, std::size_t n) const;
  std::vector<ring_node> nodes() const;
  std::size_t size() const noexcept;
  std::size_t points() const noexcept;
  std::uint64_t fingerprint() const noexcept;

  /// The algorithm and the parameters with which the ring is computed.
  const placement_options& placement() const noexcept;

 private:
  std::unique_ptr<ring_detail::ring_writer> writer_;
};

/// Short descriptions for logs and test reports. `std::cout << value` prints the same text.
LIFERING_API std::string to_string(const ring_node& node);
LIFERING_API std::string to_string(const claimed_segment& claimed);
LIFERING_API std::string to_string(const ring_table& ring);
LIFERING_API std::string to_string(const moved_range& range);
LIFERING_API std::string to_string(const ring_diff& difference);
LIFERING_API std::string to_string(const ring_change& change);
LIFERING_API std::string_view to_string(diff_by identity) noexcept;

}  // namespace lifering
