// The public ring: changes, one at a time, each of them published whole.
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <lifering/ring.hpp>
#include <mutex>
#include <optional>
#include <thread>

#include "base/check.hpp"
#include "base/text.hpp"
#include "ring/publication/publication.hpp"
#include "ring/snapshot.hpp"

namespace lifering {

namespace ring_detail {

class ring_writer {
 public:
  explicit ring_writer(placement_options options)
      : placement_(std::move(options)), published_(snapshot::make_empty(placement_)) {}

  ~ring_writer() { LIFERING_CHECK(process_ != ::getpid() || !stays_pinned()); }

  ring_writer(const ring_writer&) = delete;
  ring_writer& operator=(const ring_writer&) = delete;

  /// Publishes the ring of the nodes that `edit(current snapshot)` returns, unless they are the
  /// same or `edit` sets `error`.
  template <class Edit>
  ring_change change(std::error_code& error, Edit edit) {
    const std::lock_guard lock{mutex_};
    const auto current = published_.latest();
    error.clear();
    std::vector<ring_node> nodes = edit(*current);
    const auto next =
        error ? current : current->successor(std::move(nodes), current->version() + 1, error);
    const bool changed = next != current;
    if (changed) published_.publish(next);
    return {changed, next->version(), next->fingerprint(), next->nodes().size(),
            changed ? next->moved() : 0};
  }

  /// A change of the node of that name, by `edit(nodes, iterator to the node)`.
  template <class Edit>
  ring_change change_node(std::string_view name, std::error_code& error, Edit edit) {
    return change(error, [&](const snapshot& current) {
      auto nodes = current.copy_nodes();
      if (const node_number number = current.find(name); number != no_node) {
        edit(nodes, nodes.begin() + (number - 1));
      } else {
        error = name.empty() ? errc::empty_name : errc::unknown_node;
      }
      return nodes;
    });
  }

  auto acquire() const noexcept { return published_.acquire(); }
  const placement_options& placement() const noexcept { return placement_; }

 private:
  /// Whether a view outlives the ring. publication::is_pinned() can be true for a moment without a
  /// view, so only a pin that lasts for a second counts.
  bool stays_pinned() noexcept {
    for (int looks = 0; looks < 1000; ++looks) {
      if (!published_.is_pinned()) return false;
      std::this_thread::sleep_for(std::chrono::milliseconds{1});
    }
    return true;
  }

  placement_options placement_;
  std::mutex mutex_;
  publication<snapshot> published_;
  // In a child made by fork(), hazard pointers of the parent's other threads stay set for ever.
  pid_t process_ = ::getpid();
};

namespace {

placement_options checked(placement_options options) {
  throw_if(options.validate());
  return options;
}

/// Throws if the change failed, naming the call. Allocates nothing after a success, because an
/// exception promises that the ring is unchanged.
ring_change value_or_throw(const std::error_code& error, ring_change change,
                           std::string_view function, std::optional<std::string_view> node = {}) {
  if (error) {
    std::string what = "hash_ring::" + std::string{function};
    if (node) what += '(' + base::quoted(*node) + ')';
    throw std::system_error(error, what);
  }
  return change;
}

}  // namespace

}  // namespace ring_detail

using ring_detail::value_or_throw;

hash_ring::hash_ring() : hash_ring(placement_options{}) {}

hash_ring::hash_ring(placement_options options)
    : writer_(
          std::make_unique<ring_detail::ring_writer>(ring_detail::checked(std::move(options)))) {}

hash_ring::~hash_ring() = default;
hash_ring::hash_ring(hash_ring&&) noexcept = default;
hash_ring& hash_ring::operator=(hash_ring&&) noexcept = default;

ring_change hash_ring::add(ring_node node, std::error_code& error) {
  return writer_->change(error, [&node](const ring_detail::snapshot& current) {
    auto nodes = current.copy_nodes();
    nodes.push_back(std::move(node));
    return nodes;
  });
}

ring_change hash_ring::remove(std::string_view name, std::error_code& error) {
  return writer_->change_node(name, error, [](auto& nodes, auto node) { nodes.erase(node); });
}

ring_change hash_ring::set_weight(std::string_view name, lifering::weight value,
                                  std::error_code& error) {
  return writer_->change_node(name, error, [value](auto&, auto node) { node->weight = value; });
}

ring_change hash_ring::assign(std::vector<ring_node> nodes, std::error_code& error) {
  return writer_->change(error,
                         [&nodes](const ring_detail::snapshot&) { return std::move(nodes); });
}

ring_change hash_ring::reset() {
  return assign({});
}

ring_change hash_ring::add(ring_node node) {
  std::error_code error;
  const std::string name = node.name;
  const ring_change change = add(std::move(node), error);
  return value_or_throw(error, change, "add", name);
}

ring_change hash_ring::remove(std::string_view name) {
  std::error_code error;
  const ring_change change = remove(name, error);
  return value_or_throw(error, change, "remove", name);
}

ring_change hash_ring::set_weight(std::string_view name, lifering::weight value) {
  std::error_code error;
  const ring_change change = set_weight(name, value, error);
  return value_or_throw(error, change, "set_weight", name);
}

ring_change hash_ring::assign(std::vector<ring_node> nodes) {
  std::error_code error;
  const ring_change change = assign(std::move(nodes), error);
  return value_or_throw(error, change, "assign");
}

ring_view hash_ring::view() const noexcept {
  const auto pin = writer_->acquire();
  return {pin.state, pin.hazard};
}

ring_snapshot hash_ring::snapshot() const {
  return view().keep();
}

std::optional<std::string> hash_ring::owner(std::string_view key) const {
  const ring_view now = view();
  const ring_node* node = now.owner(key);
  return node == nullptr ? std::nullopt : std::optional{node->name};
}

std::vector<std::string> hash_ring::owners(std::string_view key, std::size_t n) const {
  const ring_view now = view();
  std::vector<std::string> names;
  for (const ring_node* node : now.owners(key, n)) {
    names.push_back(node->name);
  }
  return names;
}

std::vector<ring_node> hash_ring::nodes() const {
  return view().state_->copy_nodes();
}

std::size_t hash_ring::size() const noexcept {
  return view().size();
}
std::size_t hash_ring::points() const noexcept {
  return view().points();
}
std::uint64_t hash_ring::fingerprint() const noexcept {
  return view().fingerprint();
}

const placement_options& hash_ring::placement() const noexcept {
  return writer_->placement();
}

}  // namespace lifering
