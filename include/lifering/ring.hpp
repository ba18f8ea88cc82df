// The ring: which node owns a key. Usable alone, without a cluster.
//
//     lifering::hash_ring ring;                       // 150 points a node, CRC-32
//     ring.add({"10.0.0.1:6379"});
//     ring.add({"10.0.0.2:6379"});
//
//     auto view = ring.view();                        // 2 ns, no lock
//     if (const auto* node = view.owner("user:12345")) send_to(node->name);
//
// Three classes read one immutable state: `ring_view` pins it for the moment (cheapest, for the
// path of a request), `ring_snapshot` owns it for as long as you like, and both offer the questions
// of `ring_table`. `hash_ring` publishes a new state for each change, whole, by one atomic step.
//
// Readers never wait: taking and releasing a view takes no lock, does no read-modify-write on
// shared memory and allocates nothing, but for the first view of a thread, which registers the
// thread, and for the ninth view that a thread holds at once. Taking a view tries again only when a
// publication fell between its two loads. A reader that sleeps inside a view holds up nobody and
// pins that one state; memory is bounded by one state for each view held.
//
// Threads may come and go; a thread's exit gives its registration to the next. After fork(), the
// child may read, change and destroy the ring if no other thread was inside a change when it
// forked; states that other threads had pinned stay allocated in the child as long as the ring.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <lifering/config.hpp>
#include <lifering/error.hpp>
#include <lifering/placement.hpp>
#include <lifering/weight.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering {

namespace ring_detail {
class snapshot;
class ring_writer;
}  // namespace ring_detail

/// A node of the ring. Names and weights decide the owners, zones the further replicas.
struct ring_node {
  std::string name;           ///< 1 to 255 bytes, any values; what the ring hashes.
  lifering::weight weight{};  ///< Its share against the others; 0 owns nothing.
  std::string zone{};         ///< Failure domain, up to 64 bytes, may be empty.

  /// Which instance of that name this is: in a cluster, member::epoch. A new epoch means a restart,
  /// after which the node has lost what it held in memory. It moves no key and is not part of the
  /// fingerprint, but it is published as a new state, and diff() reports it.
  std::uint64_t epoch = 0;

  friend bool operator==(const ring_node&, const ring_node&) = default;
};

/// Whether two owners, usually of one key in two states, have the same name and epoch, or are both
/// null.
inline bool same_instance(const ring_node* a, const ring_node* b) noexcept {
  return a == nullptr || b == nullptr ? a == b : a->epoch == b->epoch && a->name == b->name;
}

/// When diff() takes two owners for the same.
enum class diff_by : std::uint8_t {
  name,      ///< Equal names: a restart moves nothing. For routing, and for data on disk.
  instance,  ///< same_instance(): all ranges of a restarted node count as moved. For data in
             ///< memory.
};

/// A predicate that is true for the nodes to skip. Refers to a callable `bool(const ring_node&)`,
/// which must outlive the call that it is given to; it is called from within that call only.
class node_filter {
 public:
  template <class Skip>
  requires std::is_invocable_r_v<bool, Skip&, const ring_node&> &&
      (!std::is_same_v<std::remove_cvref_t<Skip>, node_filter>)
          node_filter(Skip&& skip) noexcept  // NOLINT: implicit, so that a lambda can be passed.
      : context_(const_cast<void*>(static_cast<const void*>(std::addressof(skip)))),
        call_([](void* context, const ring_node& node) -> bool {
          return (*static_cast<std::remove_reference_t<Skip>*>(context))(node);
        }) {}

  bool skips(const ring_node& node) const { return call_(context_, node); }

 private:
  void* context_;
  bool (*call_)(void*, const ring_node&);
};

/// The current load of a node, for `ring_table::pick`. As node_filter, with
/// `std::uint64_t(const ring_node&)`.
class node_load {
 public:
  template <class Load>
  requires std::is_invocable_r_v<std::uint64_t, Load&, const ring_node&> &&
      (!std::is_same_v<std::remove_cvref_t<Load>, node_load>)
          node_load(Load&& load) noexcept  // NOLINT: implicit, so that a lambda can be passed.
      : context_(const_cast<void*>(static_cast<const void*>(std::addressof(load)))),
        call_([](void* context, const ring_node& node) -> std::uint64_t {
          return (*static_cast<std::remove_reference_t<Load>*>(context))(node);
        }) {}

  std::uint64_t of(const ring_node& node) const { return call_(context_, node); }

 private:
  void* context_;
  std::uint64_t (*call_)(void*, const ring_node&);
};

class ring_diff;
class ring_snapshot;
class ring_table;

/// Compares two states, of one ring or of two, also with different placements. Takes time and
/// memory in proportion to the rings; keep it off the request path.
LIFERING_API ring_diff diff(const ring_table& before, const ring_table& after,
                            diff_by identity = diff_by::name);

/// The queries on one state of a ring. All answers of one object are from the
/// same state; every pointer to a node that it returns lives as long as the object (or any other
/// that holds the same state).
///
/// Const, and safe from any number of threads. Wait-free. Unless a function says otherwise it
/// allocates nothing and doesn't throw.
class LIFERING_API ring_table {
 public:
  // Owners.

  /// The owner of a key, or null: an empty key has no owner, and nobody owns anything in a ring
  /// without nodes of positive weight. Constant time, but for circles on which very many points
  /// meet: the hash of the key, two reads of a large table (classic, mixed) or one (slots), and one
  /// of the list of nodes.
  const ring_node* owner(std::string_view key) const noexcept LIFERING_LIFETIMEBOUND;

  /// The owners of many keys, `out[i]` for `keys[i]`: faster than one by one from 8 keys on, as
  /// reads overlap. `out` must be as long as `keys` (checked).
  void owner(std::span<const std::string_view> keys,
             std::span<const ring_node*> out) const noexcept;

  /// The index of the key's owner in nodes(), or nothing where owner() is null: for arrays of your
  /// own, such as a connection for each node. Indexes hold for this state only, so keep the array
  /// with the snapshot that it was made for.
  std::optional<std::size_t> owner_index(std::string_view key) const noexcept;

  /// A key's place on the circle of 2^32: its CRC-32 or custom hash, mixed in `mixed` and `slots`.
  /// In a foreign placement, the other system's hash or slot as a place; of a 64-bit hash the upper
  /// half, moved a step within this very state where that half alone doesn't tell the owner.
  std::uint32_t place(std::string_view key) const noexcept;

  /// The owner of a place, for callers that keep hashes. `owner_at(place(key)) == owner(key)` for
  /// every key but the empty one, which has no owner but, where other systems give it one, a place.
  const ring_node* owner_at(std::uint32_t place) const noexcept LIFERING_LIFETIMEBOUND;

  /// Whether the node of that name owns the key.
  bool owns(std::string_view name, std::string_view key) const noexcept;

  // Replicas.

  /// The first n distinct nodes in the key's preference order, fewer if the ring has fewer; none
  /// for an empty key. The first is `owner(key)`; the list for n is a prefix of the list for n + 1.
  ///
  /// Preference is clockwise order (classic, mixed) or order of score (slots). With zones it is
  /// taken in rounds: the first node of each zone in that order, then the second of each, and so
  /// on, so that any number of replicas is spread over the zones as evenly as can be: 4 over 2
  /// zones are 2 and 2. A zone that has no more nodes is passed over, so 4 over zones of 1 and 9
  /// nodes are 1 and 3. Nodes without a zone count as one zone. The owner follows the weights
  /// alone, but replicas follow the zones: nodes of a small zone hold more of them, and the only
  /// node of a zone holds every key once n reaches the number of zones.
  ///
  /// When a node or a zone goes, each replica that it held is taken over by one other node, and the
  /// others stay. Without zones the list just closes up: the second takes over
  /// from the first. With zones the new owner may be another node, as the first's zone becomes
  /// free. A foreign placement may move more: see <lifering/compat.hpp>.
  ///
  /// `slots` take time in proportion to the nodes; `classic` and `mixed` to the points passed; with
  /// zones, each node passed is compared with those before it. Writes to `out` and returns how
  /// many; allocates only when more than sixteen nodes must be looked at, for a long list or for
  /// rare zones.
  std::size_t owners(std::string_view key, std::span<const ring_node*> out) const;

  /// The same without the nodes that the filter skips, for a next choice that passes over members
  /// known to be bad, without another ring.
  std::size_t owners(std::string_view key, std::span<const ring_node*> out, node_filter skip) const;

  /// The same as a vector.
  std::vector<const ring_node*> owners(std::string_view key, std::size_t n) const;
  std::vector<const ring_node*> owners(std::string_view key, std::size_t n, node_filter skip) const;

  /// The preference list of a place, for callers that keep hashes or walk the ranges of a diff():
  /// `owners_at(place(key), n) == owners(key, n)` for every key but the empty one.
  std::size_t owners_at(std::uint32_t place, std::span<const ring_node*> out) const;
  std::vector<const ring_node*> owners_at(std::uint32_t place, std::size_t n) const;

  /// Consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam 2018): the first node
  /// in the order of owners() whose load is below `factor` thousandths of its fair share of
  /// `total + 1`, or null where the key has no owner. `factor` is above 1000 (checked; 1250: nobody
  /// gets more than 1.25 times its share, rounded up; lower is more even and moves more keys off
  /// their owners), and `total` is the sum of all loads. The caller supplies the loads, such as
  /// requests under way; if they change during the call, the answer is as good as what was read.
  /// When no node qualifies, as loads changed or `total` is wrong, the owner is returned. A foreign
  /// placement that has limits of its own (HAProxy's hash-balance-factor) takes those, and an order
  /// without regard to zones. Takes the time of owners() for as many nodes as are tried.
  const ring_node* pick(std::string_view key, node_load load, std::uint64_t total,
                        std::uint32_t factor) const LIFERING_LIFETIMEBOUND;

  /// The same with the total taken from the loads: calls `load` once more for each node.
  const ring_node* pick(std::string_view key, node_load load,
                        std::uint32_t factor) const LIFERING_LIFETIMEBOUND;

  // Nodes, size and identity.

  /// All nodes, sorted by name (unsigned bytes), those of weight 0 among them.
  std::span<const ring_node* const> nodes() const noexcept LIFERING_LIFETIMEBOUND;

  /// The node of that name, or null. Logarithmic.
  const ring_node* find(std::string_view name) const noexcept LIFERING_LIFETIMEBOUND;

  std::size_t size() const noexcept { return nodes().size(); }
  bool empty() const noexcept { return nodes().empty(); }

  /// Points on the circle (classic, mixed) or segments (slots).
  std::size_t points() const noexcept;

  /// Bytes that this state occupies, nodes included.
  std::size_t bytes() const noexcept;

  /// 64 bits over the placement and the set of (name, weight, zone): two rings, on whatever
  /// machines, have the same exactly when both are the same, but for a chance of 2^-64. Such rings
  /// give equal owners and equal lists of replicas for every key.
  std::uint64_t fingerprint() const noexcept;

  /// Counts the publications of its hash_ring, from 0 for the empty ring.
  std::uint64_t version() const noexcept;

  const placement_options& placement() const noexcept;

  /// Each node's exact part of the circle, of 2^32 in all, in the order of nodes(). One pass over
  /// the ring; allocates 8 bytes a point meanwhile.
  std::vector<std::uint64_t> shares() const;

  /// One node's part, 0 for an unknown name. Costs as much as shares().
  std::uint64_t share(std::string_view name) const;

  // Other states.

  /// The state that this one would become if the node joined, or replaced the node of its name: for
  /// example to fetch its keys before it is ready. Publishes nothing, and keeps this version().
  /// Costs as much as hash_ring::add(), and throws std::system_error for an invalid node likewise.
  ring_snapshot with(const ring_node& node) const;

  /// Likewise if the node of that name left; this very state if there is none.
  ring_snapshot without(std::string_view name) const;

  /// An owning handle on the same state, to keep. An atomic increment on shared memory.
  ring_snapshot keep() const;

 protected:
  friend ring_diff diff(const ring_table& before, const ring_table& after, diff_by identity);

  explicit ring_table(const ring_detail::snapshot* state) noexcept : state_(state) {}
  ~ring_table() = default;
  ring_table(const ring_table&) = default;
  ring_table& operator=(const ring_table&) = default;

  const ring_detail::snapshot* state_;
};

/// A state pinned for the moment: take it, ask, let it go. The cheapest way to read.
///
/// Give it a name for as long as you look at a node that it gave you:
///
///     if (const auto ring = cluster.ring(); const auto* owner = ring.owner(key)) ...
///
/// `const auto* owner = cluster.ring().owner(key)` would point into a state that is let go already.
///
/// Movable, also to another thread, but meant to live on the stack for the length of a request. One
/// that is held keeps its state's memory; it doesn't keep the ring from publishing newer ones. Must
/// be gone before its hash_ring is (checked).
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
  ring_view(const ring_detail::snapshot* state, std::atomic<const void*>* hazard) noexcept
      : ring_table(state), hazard_(hazard) {}

  void release() noexcept {
    if (hazard_ != nullptr) {
      // (3) Release: what this thread read of the state comes before its reuse by a writer that
      // finds the hazard pointer null. Pairs with the acquire load (4) of publication::collect.
      hazard_->store(nullptr, std::memory_order_release);
      hazard_ = nullptr;
    }
  }

  std::atomic<const void*>* hazard_;
};

/// A state with shared ownership: copyable, may outlive its hash_ring. For use off the request
/// path, such as diff() or a report. One that was moved from may only be destroyed or assigned to.
class LIFERING_API ring_snapshot : public ring_table {
 public:
  /// A ring without nodes, of the classic placement and version 0.
  ring_snapshot();

 private:
  friend class ring_table;
  explicit ring_snapshot(std::shared_ptr<const ring_detail::snapshot> state) noexcept
      : ring_table(state.get()), owner_(std::move(state)) {}

  std::shared_ptr<const ring_detail::snapshot> owner_;
};

/// A stretch of the circle that changed its owner: all places from `from` to `to`, both included,
/// `from <= to`. An owner is null where the ring had none.
struct moved_range {
  std::uint32_t from;
  std::uint32_t to;
  const ring_node* old_owner;
  const ring_node* new_owner;

  std::uint64_t size() const noexcept { return std::uint64_t{to} - from + 1; }
};

/// The ranges that changed owner between two states. Holds both states, so that the nodes in its
/// ranges live as long as it.
class LIFERING_API ring_diff {
 public:
  /// Sorted by place, not overlapping; neighbours with the same two owners are merged (but not over
  /// the end of the circle).
  std::span<const moved_range> ranges() const& noexcept { return ranges_; }
  std::span<const moved_range> ranges() && = delete;  // They would not outlive the statement.

  /// The ranges that a node gains, or loses: the data that it must fetch, or hand over.
  std::vector<moved_range> moved_to(std::string_view name) const&;
  std::vector<moved_range> moved_to(std::string_view name) && = delete;
  std::vector<moved_range> moved_from(std::string_view name) const&;
  std::vector<moved_range> moved_from(std::string_view name) && = delete;

  /// The nodes of the later state that the earlier state has with another epoch, sorted by name.
  std::span<const ring_node* const> restarted() const& noexcept { return restarted_; }
  std::span<const ring_node* const> restarted() && = delete;

  /// The sum of all ranges, of 2^32 in all.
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
  bool changed = false;       ///< False: the nodes were the same, so nothing was published.
  std::uint64_t version = 0;  ///< Of the current state, like the next two.
  std::uint64_t fingerprint = 0;
  std::size_t nodes = 0;
  std::uint64_t moved = 0;  ///< How much of the circle changed owner, exactly, of 2^32.

  /// The same as a share, 0 to 1; for display.
  double moved_share() const noexcept { return static_cast<double>(moved) / 4294967296.0; }
};

/// A consistent-hash ring that threads may change and read at once.
///
/// Any function may be called from any thread. Changes are serialised inside, by a lock that no
/// reader ever meets; each makes one publication. Readers see either the state before a change or
/// the one after it, never a part. Every change comes as a throwing function and as one that takes
/// an std::error_code; both throw std::bad_alloc where memory is short. A change that fails leaves
/// the ring as it was.
///
/// A join or leave takes time in proportion to the bytes of the ring (a copy), a batch about one
/// build at the most: put many changes into one assign(). In a foreign placement every join or
/// leave is a build. A change of zones or epochs alone copies only the nodes.
class LIFERING_API hash_ring {
 public:
  /// An empty ring with the classic placement, 150 points a node: the ring that most programs have.
  /// A cluster's default is placement_options::slots(), which spreads keys more evenly.
  hash_ring();

  /// An empty ring. Throws std::system_error (errc::invalid_placement) if `options.validate()`
  /// finds a fault.
  explicit hash_ring(placement_options options);

  /// All views of the ring must be gone (checked, but not in a child made by fork()).
  ~hash_ring();

  /// Neither ring may be in use by another thread. One that was moved from may only be destroyed or
  /// assigned to. Views stay valid; to replace a ring, all views of it must be gone (checked).
  hash_ring(hash_ring&&) noexcept;
  hash_ring& operator=(hash_ring&&) noexcept;

  // Changes. Errors of a node: empty_name, name_too_long, zone_too_long, too_many_points.

  /// Adds a node; duplicate_node if the ring has one of that name.
  ring_change add(ring_node node);
  ring_change add(ring_node node, std::error_code& error);

  /// Removes a node; unknown_node if the ring has none of that name, empty_name if it is empty.
  ring_change remove(std::string_view name);
  ring_change remove(std::string_view name, std::error_code& error);

  /// Changes a node's weight; unknown_node as for remove(). Moves keys only to it or from it.
  ring_change set_weight(std::string_view name, lifering::weight value);
  ring_change set_weight(std::string_view name, lifering::weight value, std::error_code& error);

  /// Makes the ring hold exactly these nodes, in one publication, touching what differs only.
  /// duplicate_node if two have the same name. Fastest when sorted by name.
  ring_change assign(std::vector<ring_node> nodes);
  ring_change assign(std::vector<ring_node> nodes, std::error_code& error);

  /// Removes all nodes.
  ring_change reset();

  // Reading.

  /// The current state, pinned: see ring_view. Where the first view of a thread, or its ninth at
  /// once, finds no memory to register with, some 200 bytes, the process ends.
  ring_view view() const noexcept;

  /// The current state, owned: see ring_snapshot.
  ring_snapshot snapshot() const;

  // Shortcuts that take a view each and return copies. For several queries, take one view.

  /// The name of the owner, or nothing for an empty key or ring.
  std::optional<std::string> owner(std::string_view key) const;
  std::vector<std::string> owners(std::string_view key, std::size_t n) const;
  std::vector<ring_node> nodes() const;
  std::size_t size() const noexcept;    ///< Nodes.
  std::size_t points() const noexcept;  ///< Points or segments.
  std::uint64_t fingerprint() const noexcept;

  const placement_options& placement() const noexcept;

 private:
  std::unique_ptr<ring_detail::ring_writer> writer_;
};

}  // namespace lifering
