#include "sim/balancing/balanced_cluster.hpp"

#include <algorithm>
#include <cmath>
#include <iterator>
#include <utility>

#include "ring/hashing/mix64.hpp"

namespace lifering::sim {
namespace {

cluster_options cluster_options_of(const balancing_setup& setup) {
  cluster_options made{setup.members + 2, setup.seed,
                       *find_profile(setup.spans_continents ? "wan" : "lan")};
  if (setup.spans_continents)
    made.profile.network = {.min_latency = std::chrono::milliseconds{300},
                            .max_latency = std::chrono::milliseconds{500}};
  made.profile.network.loss = setup.loss;
  made.seeds = member_set(setup.members + 1, setup.members + 2);
  return made;
}

placement_options placement_of(const balancing_setup& setup) {
  auto placement = placement_options::slots();
  placement.segment_bits = setup.segment_bits;
  return placement;
}

double seconds_of(duration time) {
  return std::chrono::duration<double>(time).count();
}

}  // namespace

balanced_cluster::balanced_cluster(const balancing_setup& setup)
    : net(cluster_options_of(setup)),
      setup_(setup),
      builder_(placement_of(setup)),
      workload_(empty_ring_, setup.tenants, setup.skew, setup.rate * setup.members, setup.seed),
      random_(setup.seed + 1000),
      members_(setup.members + std::size_t{1}) {
  for (member_id at = 1; at <= net.size(); ++at) {
    const int units = setup.weights.empty() ? 1 : setup.weights[(at - 1) % setup.weights.size()];
    net.initial(at).weight = *weight::from_thousandths(
        at > setup.members ? 0 : 1000 * static_cast<std::uint32_t>(units));
    if (!setup.zones.empty()) net.initial(at).zone = setup.zones[(at - 1) % setup.zones.size()];
  }
  for (std::size_t i = 0; i < tenants().size(); ++i) {
    tenant_at_[tenants()[i].segment] = i;
    total_rate_ += tenants()[i].rate();
  }
  net.watch(*this);
  net.start_formed();
  for (router& each : routers_) {
    each.assignees.resize(tenants().size());
    follow_ring(each);
  }
  load_moved = tenants_moved = 0;
}

// The members.

ring_snapshot balanced_cluster::ring_of(member_id at) {
  const auto for_each_present = [&](auto visit) {
    net.at(at).machine().for_each_member(
        [&](const swim::record_ptr& record, std::uint64_t, member_state state) {
          if (state == member_state::alive || state == member_state::suspect) visit(*record);
        });
  };
  std::uint64_t view = 0;
  for_each_present([&](const swim::record& each) {
    view += ring_detail::hash64(each.epoch).add(each.name()).add(each.incarnation).value();
  });
  if (const auto found = rings_.find(view); found != rings_.end()) return found->second;
  std::vector<ring_node> nodes;
  for_each_present([&](const swim::record& each) {
    nodes.push_back(ring_node_of(each));
    nodes.back().claims = swim::to_member(each).claims;
  });
  std::ranges::sort(nodes, {}, &ring_node::name);
  builder_.assign(std::move(nodes));
  if (rings_.size() == 16) rings_.clear();
  return rings_[view] = builder_.snapshot();
}

void balanced_cluster::later(member_id at, duration wait, world::action action) {
  net.world.after(
      wait, [this, at, process_number = net.hosts.process_number(at), action = std::move(action)] {
        if (net.running(at) && net.hosts.process_number(at) == process_number) action();
      });
}

void balanced_cluster::on_started(member_id at) {
  if (at > setup_.members || !setup_.options) return;
  member& self = members_[at];
  self.machine.emplace(name_of(at), *setup_.options, base::rng(random_.next()));
  self.published = {};
  self.claims = {};
  const auto interval = static_cast<std::uint64_t>(duration(setup_.options->interval).count());
  later(at, duration(random_.below(interval)), [this, at] { round(at); });
}

void balanced_cluster::round(member_id at) {
  later(at, setup_.options->interval, [this, at] { round(at); });
  member& self = members_[at];
  std::vector<balancer_detail::segment_load> loads;
  for (flow& each : self.flows) {
    const double mean =
        std::exchange(each.requests, 0) + each.rate * seconds_of(net.world.now() - each.since);
    each.since = net.world.now();
    // Add the noise of independent arrivals, unless requests are so rare that it could go negative.
    const double count = mean < 4 ? mean : mean + std::sqrt(mean) * normal(random_);
    const double load = count * self.cost / seconds_of(setup_.options->interval);
    if (load > 0) loads.push_back({each.segment, load});
  }
  std::erase_if(self.flows, [](const flow& each) { return each.rate < 1e-9; });
  self.machine->set_warming_up(net.at(at).lifecycle().status().is_warming_up);
  apply_effects(at, self.machine->begin_round(ring_of(at), loads));
}

void balanced_cluster::apply_effects(member_id at, std::optional<question> query) {
  member& self = members_[at];
  if (auto wanted = self.machine->claims(); wanted != self.published) {
    self.published = std::move(wanted);
    set_claims(at, self.claims);
  }
  if (!query) return;
  const auto probe_timeout = cluster_options_of(setup_).profile.machine.timing.probe_timeout;
  net.at(at).handle(swim::query_command{net.at(at).next_command(), *std::move(query),
                                        balancer_detail::query_timeout(probe_timeout)});
}

void balanced_cluster::set_claims(member_id at, const ring_claims& claims) {
  member& self = members_[at];
  self.claims = claims;
  self.claims.segments = self.published.segments;
  self.claims.claims_only = self.published.claims_only;
  swim::update_command change{};
  change.id = net.at(at).next_command();
  change.claims = self.claims;
  net.at(at).handle(change);
}

void balanced_cluster::restart(member_id at, int warm_up_seconds) {
  net.leave(at);
  net.world.after(std::chrono::seconds(1), [this, at, warm_up_seconds] {
    if (net.running(at)) net.stop(at, presence::port_closed);
    net.initial(at).warm_up = std::chrono::seconds(warm_up_seconds);
    net.start(at);
    net.initial(at).warm_up = {};
  });
}

// The protocol's state machine must not be called from its own effects, so the next three functions
// defer their work.

void balanced_cluster::on_event(member_id at, const swim::member_changed&) {
  if (at > setup_.members || !members_[at].machine || !machine(at).awaits_ring()) return;
  later(at, std::chrono::milliseconds(300), [this, at] {
    machine(at).ring_changed(ring_of(at));
    apply_effects(at, std::nullopt);
  });
}

void balanced_cluster::on_query(member_id at, const swim::query_received& query) {
  later(at, {}, [this, at, query] {
    // A query for the load needs no ring, and building rings is most of our work.
    const ring_snapshot ring = query.payload.empty() ? empty_ring_ : ring_of(at);
    auto reply = machine(at).handle_query(ring, query.from, query.payload);
    apply_effects(at, std::nullopt);
    net.at(at).handle(swim::respond_command{query.query_id, std::move(reply)});
  });
}

void balanced_cluster::on_query_ended(member_id at, const swim::query_ended& ended) {
  later(at, {}, [this, at, replies = ended.result] {
    apply_effects(at, machine(at).resume(ring_of(at), replies));
  });
}

// The requests.

void balanced_cluster::add_rate(const std::vector<member_id>& assignees, std::size_t tenant,
                                double rate) {
  for (const member_id at : assignees) {
    const double rate_per_assignee = rate / static_cast<double>(routers_.size() * assignees.size());
    std::vector<flow>& flows = members_[at].flows;
    auto found = std::ranges::lower_bound(flows, tenant, {}, &flow::tenant);
    if (found == flows.end() || found->tenant != tenant)
      found = flows.insert(found, {tenant, tenants()[tenant].segment});
    flow& each = *found;
    each.requests += each.rate * seconds_of(net.world.now() - each.since);
    each.since = net.world.now();
    each.rate += rate_per_assignee;
    members_[at].rate += rate_per_assignee;
  }
}

/// Adds one second's extra cost of the member's cold tenants to their counts, and returns the sum.
double balanced_cluster::charge_cold_flows(member& at) {
  if (setup_.cold_seconds == 0) return 0;
  double sum = 0;
  for (flow& each : at.flows) {
    if (net.world.now() >= each.cold_until) continue;
    each.requests += (setup_.cold_cost - 1) * each.rate;
    sum += (setup_.cold_cost - 1) * each.rate;
  }
  return sum;
}

void balanced_cluster::rate_changed(std::size_t tenant, double before) {
  const double change = tenants()[tenant].rate() - before;
  total_rate_ += change;
  if (routers_[0].assignees[tenant] == routers_[1].assignees[tenant])
    return add_rate(assignees(tenant), tenant, 2 * change);
  for (const router& each : routers_)
    add_rate(each.assignees[tenant], tenant, change);
}

void balanced_cluster::jump(std::size_t tenant, double members) {
  const double before = tenants()[tenant].rate();
  workload_.tenants[tenant].added = members * setup_.rate;
  rate_changed(tenant, before);
}

void balanced_cluster::scale(double factor) {
  for (std::size_t tenant = 0; tenant < tenants().size(); ++tenant) {
    const double before = tenants()[tenant].rate();
    workload_.tenants[tenant].base *= factor;
    rate_changed(tenant, before);
  }
}

void balanced_cluster::reroute(router& which, std::size_t tenant) {
  const workload::tenant& rerouted = tenants()[tenant];
  std::vector<member_id>& before = which.assignees[tenant];
  std::vector<member_id> now;
  if (const claimed_segment* claim = which.ring.claim_of(rerouted.segment)) {
    for (const ring_node* each : claim->claimants)
      now.push_back(id_of_name(each->name));
  } else if (const ring_node* owner = which.ring.owner(rerouted.key)) {
    if (before.size() == 1 && before[0] == id_of_name(owner->name)) return;
    now.push_back(id_of_name(owner->name));
  }
  if (now == before) return;
  add_rate(before, tenant, -rerouted.rate());
  add_rate(now, tenant, rerouted.rate());
  for (const member_id at : now) {
    if (setup_.cold_seconds == 0 || before.empty() || std::ranges::count(before, at) != 0) continue;
    std::ranges::lower_bound(members_[at].flows, tenant, {}, &flow::tenant)->cold_until =
        net.world.now() + std::chrono::seconds(setup_.cold_seconds);
  }
  if (&which == &routers_[0]) {
    const auto stayed = std::ranges::count_if(
        now, [&](member_id at) { return std::ranges::count(before, at) != 0; });
    const double moved =
        1 - static_cast<double>(stayed) / static_cast<double>(std::max(now.size(), before.size()));
    load_moved += moved * rerouted.rate() / total_rate_;
    tenants_moved += moved / static_cast<double>(tenants().size());
  }
  before = std::move(now);
}

void balanced_cluster::follow_ring(router& which) {
  const member_id at = setup_.members + (&which == &routers_[0] ? 1 : 2);
  const ring_snapshot before = std::exchange(which.ring, ring_of(at));
  if (before.fingerprint() == which.ring.fingerprint()) return;

  // Mostly only claimed segments differ, and then we needn't look at every tenant.
  const auto hashes_alike = [](const ring_node* a, const ring_node* b) {
    return a->name == b->name && a->weight == b->weight && a->claims.pins == b->claims.pins &&
           a->claims.claims_only == b->claims.claims_only &&
           a->claims.dedicated == b->claims.dedicated;
  };
  if (!std::ranges::equal(before.nodes(), which.ring.nodes(), hashes_alike)) {
    for (std::size_t tenant = 0; tenant < tenants().size(); ++tenant)
      reroute(which, tenant);
    return;
  }
  for (std::size_t i = 0; i < before.size(); ++i) {
    std::vector<std::uint32_t> changed;
    std::ranges::set_symmetric_difference(before.nodes()[i]->claims.segments,
                                          which.ring.nodes()[i]->claims.segments,
                                          std::back_inserter(changed));
    for (const std::uint32_t segment : changed)
      reroute(which, tenant_at_.at(segment));
  }
}

balanced_cluster::figures balanced_cluster::run(int seconds) {
  std::vector<double> served(members_.size()), fair(members_.size());
  // Only a tenant that was large from the start, or has jumped, can be the largest.
  std::map<std::size_t, double> sent;
  for (std::size_t i = 0; i < tenants().size(); ++i) {
    if (i < 50 || tenants()[i].added > 0) sent[i] = 0;
  }
  for (int i = 0; i < seconds; ++i, ++second_) {
    if (setup_.drifts)
      workload_.drift(second_, [this](std::size_t at, double was) { rate_changed(at, was); });
    for (int half = 0; half < 2; ++half) {
      net.world.run_until(net.world.now() + std::chrono::milliseconds(500));
      for (router& each : routers_)
        follow_ring(each);
    }
    // A member that warms up counts with its full weight, since its machine has the full size.
    const auto weight_of = [this](member_id at) {
      const bool serves =
          net.running(at) && !ring_node_of(*net.at(at).machine().self()).weight.owns_nothing();
      return serves ? net.initial(at).weight.thousandths() : 0;
    };
    double weights = 0;
    for (member_id at = 1; at <= setup_.members; ++at)
      weights += weight_of(at);
    for (member_id at = 1; at <= setup_.members; ++at) {
      fair[at] += total_rate_ / weights * net.initial(at).weight.thousandths();
      if (weight_of(at) != 0) served[at] += members_[at].rate + charge_cold_flows(members_[at]);
    }
    for (auto& [tenant, sum] : sent)
      sum += tenants()[tenant].rate();
  }
  figures result;
  for (member_id at = 1; at <= setup_.members; ++at)
    result.busiest = std::max(result.busiest, served[at] / fair[at]);
  for (const auto& each : sent)
    result.bound = std::max(result.bound, each.second / std::ranges::max(fair));
  return result;
}

int balanced_cluster::seconds_until_balanced(int seconds) {
  const bool shares = setup_.options && setup_.options->max_width > 1;
  int last = 0;
  for (int second = 1; second <= seconds; ++second) {
    const figures now = run(1);
    if (now.busiest > 1.2 * (shares ? 1 : now.bound)) last = second;
  }
  return last;
}

}  // namespace lifering::sim
