#include "sim/checks/disagreement.hpp"

#include <algorithm>
#include <lifering/ring.hpp>
#include <utility>

namespace lifering::sim {
namespace {

constexpr std::size_t rings_kept = 256;

placement_options placement() {
  // Few points: how evenly keys spread doesn't matter here, how fast rings are built does.
  auto result = placement_options::mixed();
  result.vnodes = 16;
  return result;
}

double seconds(duration time) {
  return std::chrono::duration<double>(time).count();
}

}  // namespace

disagreement::disagreement(cluster& of)
    : cluster_(of), place_of_(of.size() + std::size_t{1}, max_watched) {
  const std::size_t count = std::min<std::size_t>(of.size(), max_watched);
  for (std::size_t i = 0; i < count; ++i) {
    const auto which = static_cast<member_id>(1 + i * of.size() / count);
    place_of_[which] = i;
    watched_.push_back(which);
  }
  rings_.resize(count);
  seen_.resize(count);
}

double disagreement::integral() const {
  return total_ + present_ * seconds(cluster_.world.now() - since_);
}

void disagreement::on_stopped(member_id which) {
  const std::size_t place = place_of_[which];
  if (place == max_watched) return;
  rings_[place].reset();
  measure_soon();
}

void disagreement::update_ring(member_id at) {
  const std::size_t place = place_of_[at];
  if (place == max_watched) return;
  const std::uint64_t ring = cluster_.at(at).published().ring;
  if (std::exchange(seen_[place], ring) == ring && rings_[place]) return;
  rings_[place] = ring_of(at);
  measure_soon();
}

disagreement::ring_pointer disagreement::ring_of(member_id at) {
  const std::uint64_t set = cluster_.at(at).published().ring;
  if (const auto found = known_.find(set); found != known_.end()) return found->second;
  std::vector<ring_node> nodes;
  for (const swim::record_ptr& each : *cluster_.at(at).published().ring_members)
    if (share_of(*each) != 0) nodes.push_back(ring_node_of(*each));
  hash_ring ring(placement());
  ring.assign(std::move(nodes));
  ++built_;
  auto result = std::make_shared<shared_ring>();
  result->fingerprint = ring.fingerprint();
  const auto view = ring.view();
  for (std::size_t i = 0; i < sample_hashes; ++i) {
    const ring_node* owner = view.owner_at(static_cast<std::uint32_t>(i << 24));
    result->owners[i] = owner == nullptr ? 0 : static_cast<std::uint16_t>(id_of_name(owner->name));
  }
  const auto [entry, is_new] = by_fingerprint_.try_emplace(result->fingerprint, set);
  if (!is_new && entry->second != set) {
    cluster_.broken.add(at, "two different member sets have the same ring checksum");
  }
  if (known_.size() >= rings_kept) {
    std::erase_if(known_, [](const auto& item) { return item.second.use_count() == 1; });
  }
  known_[set] = result;
  return result;
}

void disagreement::measure_soon() {
  if (due_) return;
  due_ = true;
  cluster_.world.after(resolution, [this] {
    due_ = false;
    measure();
  });
}

void disagreement::measure() {
  total_ = integral();
  since_ = cluster_.world.now();
  std::vector<const shared_ring*> running;
  for (const auto& ring : rings_)
    if (ring) running.push_back(ring.get());
  present_ = 0;
  if (running.size() < 2) return;
  const bool same = std::all_of(running.begin(), running.end(), [&](const shared_ring* ring) {
    return ring->fingerprint == running.front()->fingerprint;
  });
  if (same) return;
  // Of n members, those that name one owner form groups; pairs within a group agree.
  std::uint64_t agreeing = 0;
  std::vector<std::uint32_t> votes(cluster_.size() + std::size_t{1});
  for (std::size_t i = 0; i < sample_hashes; ++i) {
    for (const auto* ring : running)
      agreeing += votes[ring->owners[i]]++;
    for (const auto* ring : running)
      votes[ring->owners[i]] = 0;
  }
  const double pairs = static_cast<double>(running.size()) *
                       static_cast<double>(running.size() - 1) / 2 * sample_hashes;
  present_ = 1 - static_cast<double>(agreeing) / pairs;
}

}  // namespace lifering::sim
