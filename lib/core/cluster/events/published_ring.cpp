#include "cluster/events/published_ring.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/threads/mutex.hpp"

namespace lifering::cluster_detail {
namespace {

/// Keeps the state of a destroyed ring alive while a view still refers to it. Each call frees the
/// earlier states that no view refers to any more.
void keep_alive_for_views(std::shared_ptr<const void> state) {
  // The mutex and the list are leaked on purpose, since a cluster object may be destroyed during or
  // after the destruction of static objects, and still needs them then.
  static auto& mutex = *new base::mutex;
  static auto& states = *new std::vector<std::shared_ptr<const void>>;
  const base::unique_lock lock(mutex);
  std::erase_if(states, [](const auto& kept) {
    return !ring_detail::hazard_pointers::any_points_to(kept.get());
  });
  states.push_back(std::move(state));
}

}  // namespace

published_ring::state::state(std::shared_ptr<const ring_detail::snapshot> built,
                             present_members::list present, std::shared_ptr<const owned_keys> keys)
    : ring(std::move(built)),
      members(std::move(present)),
      owned(std::move(keys)),
      decoded(ring->nodes().size() + 1) {}

published_ring::state::~state() {
  for (const auto& each : decoded)
    delete each.load(std::memory_order_acquire);
}

const member* published_ring::state::member_of(const ring_node& node) const {
  auto& slot = decoded[ring->number_of(node)];
  const member* known = slot.load(std::memory_order_acquire);
  if (known != nullptr) [[likely]]
    return known;
  const swim::record_ptr record = find_member(*members, node.name);
  if (!record) return nullptr;
  auto created = std::make_unique<const member>(swim::to_member(*record));
  // Store the decoded member, with release order so that other readers see it fully constructed. If
  // another thread has stored its own copy first, we use that one and discard ours.
  const bool is_first =
      slot.compare_exchange_strong(known, created.get(), std::memory_order_acq_rel);
  return is_first ? created.release() : known;
}

published_ring::published_ring(std::string_view service, const placement_options& placement,
                               std::string_view own_name)
    : service_(service),
      own_name_(own_name),
      published_(std::make_shared<const state>(ring_detail::snapshot::make_empty(placement),
                                               std::make_shared<const record_list>(),
                                               std::make_shared<const owned_keys>())) {}

published_ring::~published_ring() {
  published_.for_each_pinned([](const auto& pinned) { keep_alive_for_views(pinned); });
}

member_view published_ring::owner(std::string_view key) const {
  const auto pin = published_.acquire();
  member_view result(pin.hazard);
  const ring_view ring = ring_detail::snapshot::as_view(pin.state->ring.get(), nullptr);
  if (const ring_node* node = ring.owner(key)) result.member_ = pin.state->member_of(*node);
  return result;
}

void published_ring::state::visit_owners(std::string_view key, std::size_t n, auto visit) const {
  const ring_view view = ring_detail::snapshot::as_view(ring.get(), nullptr);
  std::array<const ring_node*, ring_detail::owner_table::max_short_list> few;
  std::vector<const ring_node*> many(n > few.size() ? std::min(n, view.size()) : 0);
  const auto nodes = n > few.size() ? std::span(many) : std::span(few).first(n);
  for (const ring_node* node : nodes.first(view.owners(key, nodes)))
    if (const member* found = member_of(*node)) visit(*found);
}

std::vector<member> published_ring::owners(std::string_view key, std::size_t n) const {
  const auto pin = published_.acquire();
  const member_view releases_pin(pin.hazard);
  std::vector<member> result;
  result.reserve(std::min(n, pin.state->ring->nodes().size()));
  pin.state->visit_owners(key, n, [&](const member& found) { result.push_back(found); });
  return result;
}

std::size_t published_ring::owners(std::string_view key, std::span<member_view> out) const {
  // Each view needs its own hazard pointer to the same state, so a change of the ring restarts.
  while (true) {
    const auto pin = published_.acquire();
    const member_view releases_pin(pin.hazard);
    std::size_t count = 0;
    bool is_current = true;
    pin.state->visit_owners(key, out.size(), [&](const member& found) {
      const auto another = published_.acquire();
      out[count] = member_view(another.hazard);
      is_current = is_current && another.state == pin.state;
      if (is_current) out[count++].member_ = &found;
    });
    std::ranges::generate(out.subspan(count), [] { return member_view(); });
    if (is_current) return count;
  }
}

std::optional<std::uint64_t> published_ring::owned_since(std::string_view key,
                                                         token_state tokens) const noexcept {
  const auto pin = published_.acquire();
  const ring_view releases_pin = ring_detail::snapshot::as_view(pin.state->ring.get(), pin.hazard);
  return pin.state->owned->since(key, tokens);
}

std::optional<ring_event> published_ring::stage(const present_members::list& members,
                                                revision number) {
  const auto current = published_.latest()->ring;
  auto nodes = ring_nodes(*members, service_, current->placement());
  const auto next = current->successor(std::move(nodes), current->version() + 1);
  auto owned = published_.latest()->owned;
  if (next != current) owned = std::make_shared<const owned_keys>(*owned, next, own_name_, number);
  staged_ = std::make_shared<const state>(next, members, std::move(owned));
  if (next == current) return std::nullopt;
  return event_for(*next, ring_change{.moved = next->moved()}.moved_share());
}

void published_ring::stage_members(const present_members::list& members) {
  const state& latest = *published_.latest();
  if (!staged_ && members != latest.members)
    staged_ = std::make_shared<const state>(latest.ring, members, latest.owned);
}

void published_ring::publish() {
  if (staged_) published_.publish(std::move(staged_));
}

void published_ring::add_token_event(revision acquired_since,
                                     std::vector<ring_event>& events) const {
  const state& latest = *published_.latest();
  if (latest.owned->has_acquired_since(acquired_since) &&
      std::ranges::count(events, service_, &ring_event::service) == 0)
    events.push_back(event_for(*latest.ring, 0));
}

ring_event published_ring::event_for(const ring_detail::snapshot& next, double moved) const {
  const ring_snapshot after = next.keep();
  return {.time = std::chrono::system_clock::now(),
          .version = after.version(),
          .fingerprint = after.fingerprint(),
          .members = after.size(),
          .moved = moved,
          .before = published_.latest()->ring->keep(),
          .after = after,
          .service = service_};
}

}  // namespace lifering::cluster_detail
