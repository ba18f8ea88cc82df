#include "sim/world/network.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::sim {

network::network(world& clock, faults& state, hosts& where, network_options options,
                 base::rng random)
    : clock_(clock), faults_(state), hosts_(where), options_(options), random_(random) {
  LIFERING_CHECK(options_.min_latency <= options_.max_latency);
  LIFERING_CHECK(options_.min_latency.count() >= 0);
}

void network::connect(receiver on_receive, port_closed_handler on_port_closed) {
  on_receive_ = std::move(on_receive);
  on_port_closed_ = std::move(on_port_closed);
}

void network::send(member_id from, const endpoint& to, std::span<const std::uint8_t> datagram) {
  ++counters_.sent;
  const member_id target = hosts_.owner(to).value_or(0);
  const bool is_dropped = target != 0 && lost(from, target);
  const bool is_double = random_.chance(options_.duplicate, certain);
  const bool is_late = random_.chance(options_.reorder, certain);
  duration first = draw_latency();
  const duration second = draw_latency();
  const auto held_back = static_cast<std::int64_t>(1 + random_.below(10));
  if (datagram.size() > options_.datagram) {
    ++counters_.too_large;
    return;
  }
  if (backlog(from) > send_queue) {
    ++counters_.congested;
    return;
  }
  duration line = occupy(from, datagram.size());
  if (target == 0) {
    ++counters_.nobody;
    return;
  }
  const passage path = faults_.path(from, target, protocol::datagrams);
  if (is_lost(path) || follows_stale_flow(from, target)) {
    ++counters_.cut;
    return;
  }
  if (is_dropped) {
    ++counters_.lost;
    return;
  }
  if (path == passage::rejected) return report_port_closed(from, hosts_.address(from), to);
  const auto on_link = cross_link(from, target, datagram.size());
  if (!on_link) return;
  line += *on_link;
  if (is_late) {
    ++counters_.held_back;
    first += options_.max_latency * held_back;
  }
  transmit(from, to, datagram, line + first);
  if (is_double) {
    ++counters_.duplicated;
    transmit(from, to, datagram, line + second);
  }
}

void network::add_link(const member_set& one, const member_set& other,
                       const link_options& options) {
  links_.insert(links_.begin(), {{one, other, options}, {other, one, options}});
}

std::optional<duration> network::cross_link(member_id from, member_id to, std::size_t bytes) {
  const auto link = std::find_if(links_.begin(), links_.end(), [&](const one_way_link& each) {
    return each.from.contains(from) && each.to.contains(to);
  });
  if (link == links_.end()) return duration::zero();
  ++counters_.on_links;
  const auto& [shortest, longest, bandwidth] = link->options;
  link->busy_until = std::max(link->busy_until, clock_.now());
  if (link->busy_until - clock_.now() > link_queue) {
    ++counters_.congested;
    return std::nullopt;
  }
  constexpr std::uint64_t headers = 42;  // Ethernet, IP and UDP.
  if (bandwidth != 0)
    link->busy_until +=
        duration{static_cast<std::int64_t>((bytes + headers) * 1'000'000'000 / bandwidth)};
  const auto spread = static_cast<std::uint64_t>((longest - shortest).count());
  return link->busy_until - clock_.now() + shortest +
         duration{static_cast<std::int64_t>(random_.below(spread + 1))};
}

void network::make_flows_stale(member_id to, member_id members) {
  for (member_id from = 1; from <= members; ++from)
    stale_flows_[{from, to}] = clock_.now();
}

bool network::follows_stale_flow(member_id from, member_id to) {
  const auto flow = stale_flows_.find({from, to});
  if (flow == stale_flows_.end() || clock_.now() - flow->second >= std::chrono::seconds(30))
    return false;
  flow->second = clock_.now();
  return true;
}

bool network::lost(member_id from, member_id to) {
  // One draw against the product of the three delivery probabilities, in exact integers.
  const auto survives = [](ppm loss) { return std::uint64_t{certain} - loss; };
  const std::uint64_t all = std::uint64_t{certain} * certain * certain;
  const std::uint64_t good =
      survives(options_.loss) * survives(faults_.loss_out(from)) * survives(faults_.loss_in(to));
  return random_.below(all) >= good;
}

bool network::passes(member_id from, member_id to) {
  const bool is_dropped = lost(from, to);
  return !is_dropped && !is_lost(faults_.path(from, to, protocol::streams));
}

duration network::draw_latency() {
  const auto spread =
      static_cast<std::uint64_t>((options_.max_latency - options_.min_latency).count());
  return options_.min_latency + duration{static_cast<std::int64_t>(random_.below(spread + 1))};
}

duration network::backlog(member_id from) const noexcept {
  if (from >= busy_until_.size()) return duration::zero();
  return std::max(busy_until_[from] - clock_.now(), duration::zero());
}

duration network::occupy(member_id from, std::size_t bytes) {
  if (options_.bandwidth == 0) return duration::zero();
  if (busy_until_.size() <= from) busy_until_.resize(from + std::size_t{1}, clock_.now());
  const auto time = duration{
      static_cast<std::int64_t>(std::uint64_t{bytes} * 1'000'000'000 / options_.bandwidth)};
  busy_until_[from] = std::max(busy_until_[from], clock_.now()) + time;
  return busy_until_[from] - clock_.now();
}

void network::transmit(member_id from, const endpoint& to, std::span<const std::uint8_t> datagram,
                       duration time) {
  std::uint32_t slot = 0;
  if (free_slots_.empty()) {
    slot = static_cast<std::uint32_t>(in_transit_.size());
    in_transit_.emplace_back();
  } else {
    slot = free_slots_.back();
    free_slots_.pop_back();
  }
  packet_in_transit& item = in_transit_[slot];
  item.from = from;
  item.sender = hosts_.address(from);
  item.to = to;
  item.bytes.assign(datagram.begin(), datagram.end());
  clock_.after(time, [this, slot] { arrive(slot); });
}

void network::arrive(std::uint32_t slot) {
  const member_id target = *hosts_.owner(in_transit_[slot].to);
  const packet_in_transit& arrived = in_transit_[slot];
  switch (hosts_.at(arrived.to)) {
    case presence::unreachable:
      ++counters_.nobody;
      return release(slot);
    case presence::port_closed:
      report_port_closed(arrived.from, arrived.sender, arrived.to);
      return release(slot);
    case presence::running:
      break;
  }
  const bool fits = hosts_.deliver(target, std::max<std::size_t>(in_transit_[slot].bytes.size(), 1),
                                   [this, slot] {
                                     // The datagram leaves its slot meanwhile: what the receiver
                                     // sends may move the slots.
                                     ++counters_.delivered;
                                     packet_in_transit item = std::move(in_transit_[slot]);
                                     on_receive_(*hosts_.owner(item.to), item.sender, item.bytes);
                                     in_transit_[slot] = std::move(item);
                                     release(slot);
                                   });
  if (!fits) {
    ++counters_.overrun;
    release(slot);
  }
}

void network::report_port_closed(member_id sender, const endpoint& back_to,
                                 const endpoint& closed_port) {
  // The host's ICMP message travels back, and may be lost as any packet.
  const member_id by = *hosts_.owner(closed_port);
  const duration time = draw_latency();
  const bool is_dropped = lost(by, sender);
  if (is_dropped || is_lost(faults_.path(by, sender, protocol::datagrams))) return;
  const auto on_link = cross_link(by, sender, 0);
  if (!on_link) return;
  clock_.after(time + *on_link, [this, sender, closed_port, back_to] {
    if (hosts_.at(back_to) != presence::running) return;
    ++counters_.port_closed;
    hosts_.deliver(sender, 0,
                   [this, sender, closed_port] { on_port_closed_(sender, closed_port); });
  });
}

void network::release(std::uint32_t slot) {
  free_slots_.push_back(slot);
}

}  // namespace lifering::sim
