#include "control/health_query.hpp"

#include <algorithm>
#include <future>
#include <iterator>
#include <lifering/cluster/transport.hpp>
#include <lifering/ring/hash.hpp>
#include <thread>

#include "base/text.hpp"
#include "control/peer_service.hpp"

namespace lifering::control {
namespace {

/// A checksum of the member list, to find out whether two members have the same list. It covers
/// each member's name and epoch, a number that changes with each restart. The ring's checksum can't
/// be used for this, because it ignores restarts and members that own no keys.
std::uint32_t view_checksum(const member_list& members) {
  std::string text;
  for (const auto& each : members)
    text += each.name + '\n' + std::to_string(each.epoch) + '\n';
  return crc32(text);
}

std::vector<endpoint> failing_configured_seeds(const cluster& local) {
  const auto failing = member_diagnostics(local).failing_seeds();
  std::vector<endpoint> found;
  for (const auto& [seed, addresses] : configured_seeds(local)) {
    for (const endpoint& address : addresses)
      if (std::ranges::contains(failing, address)) found.push_back(address);
  }
  return found;
}

/// The addresses at which the other side of a cluster that is split by its encryption key or
/// transport may be, the latest evidence first. They are those of absent or suspected members and
/// of seeds, so that a stranger can't make the cluster unhealthy. The evidence may be old, and
/// needs confirmation.
std::vector<endpoint> addresses_of_other_side(const cluster& local) {
  // A seed is tried again every few minutes, but an absent member with another transport is not.
  constexpr std::chrono::minutes max_seed_evidence_age{10};
  auto evidence = member_diagnostics(local).rejections();
  std::erase_if(evidence, [](const rejection& each) { return !each.is_over_tcp; });
  if (evidence.empty()) return {};
  std::ranges::reverse(evidence);
  auto gone = monitor(local).tombstones();
  // An isolated member only suspects its peers, and never declares them failed.
  for (const member& peer : local.members())
    if (peer.state == member_state::suspect) gone.push_back(peer);
  // A member that is alone already reports why its seeds reject it.
  const auto seeds =
      local.members().size() > 1 ? failing_configured_seeds(local) : std::vector<endpoint>();
  std::vector<endpoint> suspects;
  const auto add = [&suspects](const endpoint& address) {
    if (!std::ranges::contains(suspects, address)) suspects.push_back(address);
  };
  for (const rejection& each : evidence) {
    for (const member& absent : gone) {
      // After `lifering force-leave`, only a process that connects to us counts. Another cluster
      // that has merely got the address doesn't do that. The port of such a process is unknown.
      const bool has_connected =
          each.address.port == 0 && each.address.bytes == absent.address.bytes;
      if (has_connected || (absent.state != member_state::left && each.address == absent.address))
        add(absent.address);
    }
    const bool is_recent = std::chrono::steady_clock::now() - each.time < max_seed_evidence_age;
    if (is_recent && std::ranges::contains(seeds, each.address)) add(each.address);
  }
  return suspects;
}

/// The steps of one health query. Each adds what it finds to the results.
class health_query {
 public:
  health_query(cluster& local, member_names names, std::string depth)
      : local_(local), names_(std::move(names)), depth_(std::move(depth)) {}

  /// Blocks for up to several query timeouts.
  health_query_result run() && {
    const auto initial_state = local_state();
    query_members(names_, depth_, tests_paths());
    wait_for_agreement();
    results_.is_changing = local_state() != initial_state;

    query_conditions();
    if (tests_paths()) describe_balancers();
    confirm_other_side();
    if (results_.members.size() <= 1) find_join_problem();
    return std::move(results_);
  }

 private:
  using pending_inspection = std::future<result<inspection>>;

  /// How many absent processes a health query contacts. A member has only 16 inspections
  /// in progress, and inspecting an unreachable host takes seconds.
  static constexpr std::size_t max_inspections = 3;

  static inspection await(pending_inspection& pending,
                          std::chrono::steady_clock::time_point deadline) {
    if (pending.wait_until(deadline) != std::future_status::ready)
      return {errc::timed_out, errc::timed_out};
    const auto found = pending.get();
    return found.value_or(inspection{found.error(), found.error()});
  }

  bool tests_paths() const { return depth_ != health_query_depth::with_all_absent; }

  /// The checksum of our member list and the version of our ring.
  std::pair<std::uint32_t, std::uint64_t> local_state() const {
    return {view_checksum(local_.members()), local_.ring().version()};
  }

  /// Queries the members that differ from us again, until they agree or a change would have had
  /// time to spread.
  void wait_for_agreement() {
    using std::chrono::steady_clock;
    const auto deadline = steady_clock::now() + query_timeout(local_, 0) + default_coalescing_time;
    while (!results_.differing.empty() &&
           steady_clock::now() + time_to_query_all(local_, results_.differing.size()) < deadline) {
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
      query_members({results_.differing.begin(), results_.differing.end()},
                    tests_paths() ? "" : depth_, false);
    }
  }

  void find_join_problem() {
    auto pending = member_diagnostics(local_).inspect(local_.self().address);
    const auto deadline = std::chrono::steady_clock::now() + query_timeout(local_, 0);
    results_.join_problem = await(pending, deadline).join_problem;
  }

  void confirm_other_side() {
    auto suspects = addresses_of_other_side(local_);
    suspects.resize(std::min(suspects.size(), max_inspections - 1));  // Leave room for the peers'.
    for (const auto& [name, resp] : results_.responses) {
      const auto& address = resp.other_side_at;
      if (address && !std::ranges::contains(suspects, *address)) suspects.push_back(*address);
    }
    std::vector<std::pair<endpoint, pending_inspection>> all;
    for (const endpoint& address : suspects) {
      const auto present = std::ranges::find(results_.members, address, &member::address);
      if (present != results_.members.end() && !results_.unresponsive.contains(present->name))
        continue;
      if (all.size() < max_inspections && is_inspectable(address))
        all.emplace_back(address, member_diagnostics(local_).inspect(address));
    }
    // A rejection takes only a round trip, so there is no need to wait long for an unreachable
    // host.
    const auto deadline = std::chrono::steady_clock::now() + query_timeout(local_, 0) / 2;
    for (auto& [address, pending] : all) {
      const std::error_code error = await(pending, deadline).tcp;
      if (error == errc::wrong_key) results_.with_other_key.push_back(address);
      if (error == errc::wrong_transport) results_.with_other_transport.push_back(address);
    }
  }

  /// Members without lifering::control decline a health query, but still report their condition.
  void query_conditions() {
    for (const auto& [name, resp] : results_.responses)
      results_.conditions[name] = resp.condition;
    if (declined_.empty()) return;
    const question query{member_condition::topic, "", {declined_.begin(), declined_.end()}};
    const query_result outcome =
        messenger(local_).query(query, query_timeout(local_, declined_.size())).or_throw();
    results_.unresponsive.insert(outcome.unresponsive.begin(), outcome.unresponsive.end());
    for (const auto& [name, bytes] : outcome.responses) {
      const auto condition = member_condition::decode(bytes);
      if (condition) results_.conditions[name] = *condition;
      if (condition && condition->is_below_quorum) results_.differing.erase(name);
    }
  }

  void query_members(member_names names, const std::string& payload, bool tries_paths) {
    auto timeout = names.empty() ? query_timeout(local_) : query_timeout(local_, names.size());
    // A member that tests a blocked network path needs most of a query timeout to give up on it, so
    // we wait longer for its response.
    if (tries_paths) timeout += query_timeout(local_, 0) / 2;
    const member_list queried = local_.members();
    const query_result outcome =
        messenger(local_).query({topic::view, payload, std::move(names)}, timeout).or_throw();
    for (const auto& [name, bytes] : outcome.responses) {
      auto parsed = decode_health_response(bytes);
      if (!parsed) {
        declined_.insert(name);
        continue;
      }
      health_response& stored = results_.responses[name];
      // When we query a member again, it neither tests its network path nor queries its balancer,
      // so we keep those two results from its first response.
      if (!tries_paths) parsed->next_member = stored.next_member;
      if (!tries_paths) parsed->balancer_status = stored.balancer_status;
      stored = *std::move(parsed);
    }
    declined_.insert(outcome.declined.begin(), outcome.declined.end());
    for (const std::string& name : outcome.unresponsive) {
      results_.unresponsive.insert(name);
      results_.responses.erase(name);
    }
    // What a process has said, or failed to say, doesn't apply to its successor.
    for (const member& each : local_.members()) {
      const member* before = queried.find(each.name);
      if (!before || before->epoch == each.epoch) continue;
      results_.unresponsive.erase(each.name);
      results_.responses.erase(each.name);
    }
    compare_views();
  }

  void compare_views() {
    // Get the checksums of the peers' rings. They are up to date, because every packet carries its
    // sender's checksum, and the peers have just responded. That holds even for peers that declined
    // the query because they were built without lifering::control.
    const auto rings = monitor(local_).agreement();
    results_.members = local_.members();
    const auto our_view = view_checksum(results_.members);
    results_.differing.clear();
    for (const auto& [name, resp] : results_.responses)
      if (resp.view_checksum != our_view) results_.differing.insert(name);
    // A member that lacks its quorum empties its ring on purpose, which is no disagreement.
    if (member_diagnostics(local_).condition().is_below_quorum) return;
    for (const auto& peer : rings.peers) {
      const auto found = results_.responses.find(peer.name);
      if (found != results_.responses.end() && found->second.condition.is_below_quorum) continue;
      const bool has_responded = found != results_.responses.end() || declined_.contains(peer.name);
      const bool is_new = names_.empty() && !results_.unresponsive.contains(peer.name);
      if (has_responded ? peer.fingerprint != rings.fingerprint : is_new)
        results_.differing.insert(peer.name);
    }
  }

  void describe_balancers() {
    std::map<std::string, std::string> statuses;
    member_names without_control;
    for (const member& each : results_.members) {
      if (!each.takes_keys()) continue;
      if (declined_.contains(each.name)) without_control.push_back(each.name);
      if (results_.responses.contains(each.name))
        statuses[each.name] = results_.responses[each.name].balancer_status;
    }
    if (const std::size_t count = without_control.size()) {
      const question query{topic::balancer, "status", std::move(without_control)};
      if (auto replies = messenger(local_).query(query, query_timeout(local_, count)))
        statuses.merge(replies->responses);
    }
    std::map<std::string, member_names> names_by_status;
    for (const auto& [name, status] : statuses)
      if (!status.empty()) names_by_status[status].push_back(name);
    for (const auto& [status, names] : names_by_status)
      results_.balancers.push_back("The balancer of " + base::name_list(names) + ' ' + status +
                                   '.');
  }

  cluster& local_;
  const member_names names_;  ///< Empty for all members.
  const std::string depth_;
  health_query_result results_;
  std::set<std::string> declined_;
};

}  // namespace

health_query_result run_health_query(cluster& local, const member_names& names,
                                     const std::string& depth) {
  return health_query(local, names, depth).run();
}

std::string transport_name(const cluster& local) {
  const auto selected = monitor(local).settings().transport;
  return selected ? selected->traits().name : std::string();
}

std::optional<blocked_path> confirm_blocked(cluster& local, blocked_path path) {
  const question query{topic::reach, path.to, {path.from}};
  const auto responses =
      messenger(local).query(query, query_timeout(local, 1)).or_throw().responses;
  const auto reach =
      responses.empty() ? std::nullopt : decode_reachability(responses.begin()->second);
  if (!reach || reach->is_complete()) return std::nullopt;
  // Even with both protocols blocked, the two can remain members, because a third member relays
  // their probes.
  path.protocol = reach->tcp ? "UDP" : reach->udp ? "TCP" : "all traffic";
  if (const auto name = transport_name(local); !name.empty()) path.protocol = name;
  return path;
}

std::uint32_t absent_member_id(const member& gone) {
  return crc32(gone.name);
}

std::vector<member> absent_members(const cluster& local, absence_rule counted) {
  auto absent = member_diagnostics(local).missing();
  if (counted == absence_rule::ever_failed) {
    const auto is_failed = [](const member& each) { return each.state == member_state::failed; };
    std::erase_if(absent, is_failed);
    std::ranges::copy_if(monitor(local).tombstones(), std::back_inserter(absent), is_failed);
  }
  std::ranges::stable_sort(absent, {}, &member::state);
  return absent;
}

health_response own_absences(const cluster& local, absence_rule counted, std::size_t max_ids) {
  health_response resp;
  std::set<std::string> listed;
  const auto add = [&](std::vector<std::uint32_t>& ids, const member& gone) {
    if (listed.insert(gone.name).second && ids.size() < max_ids)
      ids.push_back(absent_member_id(gone));
  };
  for (const member& each : absent_members(local, counted))
    add(resp.absent_ids, each);
  for (const member& each : member_diagnostics(local).recently_failed())
    add(resp.keyless_ids, each);
  for (const member& each : member_diagnostics(local).unreplaced())
    if (each.state == member_state::failed) add(resp.lost_ids, each);
  return resp;
}

void peer_service::handle_view_query(const incoming_query& query) {
  const member_list members = cluster_.members();
  constexpr std::size_t max_absent_ids = 16;  // This many ids fit into any datagram.
  const bool wants_all = query.payload == health_query_depth::with_all_absent;
  health_response resp =
      own_absences(cluster_, wants_all ? absence_rule::ever_failed : absence_rule::recently_failed,
                   max_absent_ids);
  resp.view_checksum = view_checksum(members);
  resp.condition = member_diagnostics(cluster_).condition();
  if (const auto suspects = addresses_of_other_side(cluster_); !suspects.empty())
    resp.other_side_at = suspects.front();

  if (query.payload == health_query_depth::full || query.payload == health_query_depth::routine) {
    const auto now = std::chrono::steady_clock::now();
    const bool may_skip =
        query.payload == health_query_depth::routine && now < skip_path_test_until_.load();
    if (members.size() < 2 || may_skip) {
      resp.next_member = {.udp = true, .tcp = true};
    } else if (const auto reach = try_to_reach(member_after(members, cluster_.name()).name)) {
      resp.next_member = *reach;
      skip_path_test_until_ = now + std::chrono::seconds(reach->is_complete() ? 10 : 0);
    }
    // Without a balancer this query goes to the listeners, so it would wait for one that hangs.
    if (!resp.condition.is_stalled) {
      const question status{topic::balancer, "status", {cluster_.name()}};
      auto outcome = messenger(cluster_).query(status, query_timeout(cluster_, 0) / 4);
      if (outcome) resp.balancer_status = outcome->responses[cluster_.name()];
    }
  }
  query.respond(encode(std::move(resp), query.max_response_size)).or_throw();
}

}  // namespace lifering::control
