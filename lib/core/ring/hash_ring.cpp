// The public class hash_ring. Each change takes the writer's lock, builds a new snapshot from the
// new list of nodes, and publishes that snapshot to the readers in one step.
#include <unistd.h>

#include <chrono>
#include <lifering/detail/throw_if.hpp>
#include <lifering/ring.hpp>
#include <optional>
#include <thread>

#include "base/check.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "ring/publication/publication.hpp"
#include "ring/snapshot.hpp"

namespace lifering {

namespace ring_detail {

/// The implementation of hash_ring: it serializes changes, and publishes each new snapshot.
class ring_writer {
 public:
  explicit ring_writer(placement_options options)
      : placement_(std::move(options)), published_(snapshot::make_empty(placement_)) {}

  ~ring_writer() { LIFERING_CHECK(process_ != ::getpid() || !has_remaining_view()); }

  ring_writer(const ring_writer&) = delete;
  ring_writer& operator=(const ring_writer&) = delete;

  /// Applies one change to the ring. `edit(current snapshot)` returns the new list of nodes. If
  /// that differs from the old list, we build and publish a new snapshot. If anything throws, the
  /// ring is unchanged.
  template <class Edit>
  ring_change change(Edit edit) {
    const base::unique_lock lock(mutex_);
    const auto current = published_.latest();
    const auto next = current->successor(edit(*current), current->version() + 1);
    const bool changed = next != current;
    if (changed) published_.publish(next);
    return {changed, next->version(), next->fingerprint(), next->nodes().size(),
            changed ? next->moved() : 0};
  }

  /// Changes the node of that name by calling `edit(nodes, iterator to the node)`.
  template <class Edit>
  ring_change change_node(std::string_view name, Edit edit) {
    return change([&](const snapshot& current) {
      const node_number number = current.find(name);
      if (number == no_node) {
        throw_if(problem{name.empty() ? errc::empty_name : errc::unknown_node,
                         "the ring has no node named " + base::quoted(name)});
      }
      auto nodes = current.copy_nodes();
      edit(nodes, nodes.begin() + (number - 1));
      return nodes;
    });
  }

  auto acquire() const noexcept { return published_.acquire(); }
  const placement_options& placement() const noexcept { return placement_; }

 private:
  /// Whether a ring_view of this ring still exists, which is an error when the ring is destroyed.
  /// publication::is_pinned() can briefly be true without any view, so we poll it, and return true
  /// only if it stays true for a second.
  bool has_remaining_view() noexcept {
    for (int attempt = 0; attempt < 1000; ++attempt) {
      if (!published_.is_pinned()) return false;
      std::this_thread::sleep_for(std::chrono::milliseconds{1});
    }
    return true;
  }

  placement_options placement_;
  /// Serializes the writers of `published_`. Readers take no lock.
  base::mutex mutex_;
  publication<snapshot> published_;
  // The process that made the ring. The destructor skips its check in a child made by fork(), where
  // the hazard pointers of the parent's other threads are never cleared.
  pid_t process_ = ::getpid();
};

}  // namespace ring_detail

hash_ring::hash_ring() : hash_ring(placement_options::slots()) {}

hash_ring::hash_ring(placement_options options) {
  throw_if(options.validate());
  writer_ = std::make_unique<ring_detail::ring_writer>(std::move(options));
}

hash_ring::~hash_ring() = default;
hash_ring::hash_ring(hash_ring&&) noexcept = default;
hash_ring& hash_ring::operator=(hash_ring&&) noexcept = default;

ring_change hash_ring::add(ring_node node) {
  return writer_->change([&node](const ring_detail::snapshot& current) {
    auto nodes = current.copy_nodes();
    nodes.push_back(std::move(node));
    return nodes;
  });
}

ring_change hash_ring::remove(std::string_view name) {
  return writer_->change_node(name, [](auto& nodes, auto node) { nodes.erase(node); });
}

ring_change hash_ring::set_weight(std::string_view name, lifering::weight value) {
  return writer_->change_node(name, [value](auto&, auto node) { node->weight = value; });
}

ring_change hash_ring::assign(std::vector<ring_node> nodes) {
  return writer_->change([&nodes](const ring_detail::snapshot&) { return std::move(nodes); });
}

ring_change hash_ring::reset() {
  return assign({});
}

ring_view hash_ring::view() const noexcept {
  const auto pin = writer_->acquire();
  return {pin.state, pin.hazard};
}

ring_snapshot hash_ring::snapshot() const {
  return view().keep();
}

std::optional<std::string> hash_ring::owner(std::string_view key) const {
  const ring_view current = view();
  const ring_node* node = current.owner(key);
  return node == nullptr ? std::nullopt : std::optional{node->name};
}

std::vector<std::string> hash_ring::owners(std::string_view key, std::size_t n) const {
  const ring_view current = view();
  std::vector<std::string> names;
  for (const ring_node* node : current.owners(key, n)) {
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
