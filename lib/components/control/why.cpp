// GET /why: collects evidence about one process, the target. diagnosis.cpp draws the conclusions.
//
// To inspect an address means to check over both UDP and TCP which process is listening there. This
// member inspects the target's address, and has two other members, the checking peers, do the
// same. If the target is a member, it inspects us too. A process that has never been
// admitted has no known address, so we look for it among the senders that any member has recently
// rejected.
#include <algorithm>
#include <future>

#include "control/diagnosis.hpp"
#include "control/routes.hpp"
#include "net/dns/name_lookup.hpp"

namespace lifering::control {
namespace {

/// How many other members test their own network path to the examined process.
constexpr std::size_t max_checking_peers = 2;
/// One response describes at most this many senders whose packets could not be decoded.
constexpr std::size_t max_unknown_senders = 4;

/// A member's report that it has rejected a packet or a join from some process.
struct reported_rejection {
  rejection rejected;
  std::string reporter;
  std::chrono::seconds age;

  bool is_at(const endpoint& address) const {
    return rejected.address.bytes == address.bytes &&
           (rejected.address.port == 0 || rejected.address.port == address.port);
  }
};

/// Queries all members for their recent rejections. Rejections in which the port of the sender is
/// known come first, and within each group the newest come first.
std::vector<reported_rejection> collect_rejections(cluster& local, const std::string& target) {
  std::vector<reported_rejection> all;
  const auto outcome =
      messenger(local).query({topic::rejections, target}, query_timeout(local) / 2).or_throw();
  for (const auto& [reporter, bytes] : outcome.responses) {
    try {
      for (const auto& row : parse_response(bytes)) {
        const auto address = endpoint::parse(row.at(1).get<std::string>());
        if (!address) continue;
        const auto reason = static_cast<errc>(row.at(0).get<int>());
        const std::chrono::seconds age(row.at(3).get<int>());
        all.push_back({{reason, *address, {}, row.at(2).get<std::string>()}, reporter, age});
      }
    } catch (const std::exception&) {
      // One malformed response must not hide the others.
    }
  }
  std::ranges::sort(all, {}, [](const auto& each) {
    return std::pair(each.rejected.address.port == 0, each.age);
  });
  return all;
}

/// Finds the member whose `field` equals `value`. Looks among the present members first, and then
/// among those that have failed or left.
template <class Value>
std::optional<member> find_known(const cluster& local, Value member::*field, const Value& value) {
  for (const auto& each : local.members())
    if (each.*field == value) return each;
  for (const auto& each : monitor(local).tombstones())
    if (each.*field == value) return each;
  // Check this member itself too, since it is in neither list while its peers reject its join.
  if (auto self = local.self(); self.*field == value) return self;
  return std::nullopt;
}

/// Resolves an IP address, HOST:PORT, or a host name that contains a dot, as this member resolves a
/// seed. The address family, and the port if none is given, are those of our own address. Throws
/// status 503 if the lookup takes very long.
std::optional<endpoint> resolve_target(const std::string& text, const cluster& local) {
  const endpoint own = local.self().address;
  if (const auto address = endpoint::parse(text, own.port)) return address;
  auto name = net::seed::parse(text);
  if (!name || name->is_service || text.find_first_of(".:") == text.npos) return std::nullopt;
  if (!name->has_port) name->port = own.port;
  net::name_lookup lookup(
      *name, {.server = endpoint::parse(monitor(local).settings().name_server, net::dns_port),
              .family = own.is_v4() ? AF_INET : AF_INET6});
  lookup.begin();
  // Wait in steps, because stopping the member waits for the thread of this request.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  std::optional<net::lookup_result> found;
  while (!found && monitor(local).running() && std::chrono::steady_clock::now() < deadline)
    found = lookup.wait(std::chrono::milliseconds(100));
  if (!found || found->error == errc::timed_out)
    throw http_error(
        503, "DNS lookup of " + base::quoted(text) + " timed out; check the DNS configuration");
  const auto usable = std::ranges::find(found->addresses, own.is_v4(), &endpoint::is_v4);
  return usable == found->addresses.end() ? std::nullopt : std::optional(*usable);
}

/// Returns the network path to or from the examined process on which UDP or TCP has failed. The
/// caller has the health monitor test this path, because the monitor's routine tests cover only
/// a few paths and would probably miss it.
std::optional<blocked_path> path_that_failed(const process_evidence& evidence) {
  if (diagnose(evidence).empty()) return std::nullopt;
  reachability_by_member paths = evidence.peers_to_target;
  paths[evidence.self.name] = reachability_of(evidence.inspected);
  for (const auto& [from, reached] : paths)
    if (!reached.udp || !reached.tcp) return {{from, evidence.inspected.name}};
  return {{evidence.inspected.name, evidence.self.name}};
}

/// Handles one request for /why.
class investigation {
 public:
  investigation(context& shared, const std::string& target)
      : cluster_(shared.cluster), health_(shared.health), target_(target) {}

  std::vector<finding> run() {
    const auto has_target_name = [this](const auto& each) { return each.rejected.name == target_; };
    if (const auto known = find_known(cluster_, &member::name, target_)) {
      explain_member(*known);
    } else if (add_first_rejection(has_target_name)) {
      return findings_;
    } else if (const auto address = resolve_target(target_, cluster_)) {
      explain_address(*address);
    } else {
      add_unknown_senders();
      if (next_index_ == 0) findings_.insert(findings_.begin(), unknown_name_finding(target_));
    }
    return findings_;
  }

 private:
  inspection await_inspection(std::future<result<inspection>> pending) {
    if (pending.wait_for(2 * query_timeout(cluster_)) != std::future_status::ready)
      throw http_error(503,
                       "this member timed out while running the network check; try another member");
    auto found = pending.get().or_throw();
    if (found.udp == errc::busy || found.udp == errc::stopped) throw std::system_error(found.udp);
    return found;
  }

  /// Queries the members in `peers` to learn whether they can reach the member `name`.
  reachability_by_member query_peers(const std::string& name, member_names peers) {
    reachability_by_member all;
    if (peers.empty()) return all;
    const question query{topic::reach, name, std::move(peers)};
    const auto outcome =
        messenger(cluster_).query(query, query_timeout(cluster_) * 3 / 2).or_throw();
    for (const auto& [reporter, bytes] : outcome.responses)
      if (const auto reach = decode_reachability(bytes)) all[reporter] = *reach;
    return all;
  }

  std::vector<std::string> checking_peers_for(const std::string& subject) {
    std::vector<std::string> names;
    for (const auto& each : cluster_.members()) {
      if (each.name == subject || each.name == cluster_.name()) continue;
      if (each.state == member_state::alive && names.size() < max_checking_peers)
        names.push_back(each.name);
    }
    return names;
  }

  process_evidence examine(const endpoint& address, std::optional<member> listed_member) {
    const connectivity own = monitor(cluster_).connectivity();
    process_evidence evidence{cluster_.self(), own == connectivity::joined, address, listed_member};
    if (own == connectivity::isolated)
      evidence.isolation_advice = advice_when_isolated(cluster_.name(), cluster_.members());
    evidence.transport = transport_name(cluster_);
    explained_.push_back(address);
    for (const auto& each : monitor(cluster_).tombstones())
      if (each.state == member_state::failed && each.address != address) ++evidence.other_failures;
    auto pending = member_diagnostics(cluster_).inspect(address);
    if (listed_member) {
      auto peers = checking_peers_for(listed_member->name);
      if (listed_member->present()) peers.push_back(listed_member->name);
      evidence.peers_to_target = query_peers(listed_member->name, std::move(peers));
      if (const auto from_target = evidence.peers_to_target.extract(listed_member->name))
        evidence.target_to_us = from_target.mapped();
    }
    const auto& inspected = evidence.inspected = await_inspection(std::move(pending));
    if (!evidence.has_responded()) return evidence;
    const auto members = cluster_.members();
    if (const auto* namesake = members.find(inspected.name)) evidence.member_with_name = *namesake;
    if (inspected.advertised != address) {
      evidence.responds_as_advertised =
          is_inspectable(inspected.advertised) &&
          await_inspection(member_diagnostics(cluster_).inspect(inspected.advertised)).name ==
              inspected.name;
    }
    evidence.peers_to_us = query_peers(evidence.self.name, checking_peers_for(inspected.name));
    if (!evidence.member_with_name) return evidence;
    const auto path = path_that_failed(evidence);
    evidence.health = health_.query_now(health_monitor::scope::sample, inspected.name, path).health;
    return evidence;
  }

  /// Adds a finding for a process that a member has rejected. We first contact that process to see
  /// whether it still has the fault. If so, the finding goes to the front of the list, and
  /// otherwise, since the fault may have been repaired, to the end.
  void add_rejection(const reported_rejection& report, const std::string& remark) {
    auto result = diagnose(report.rejected, report.reporter, report.age);
    auto address = report.rejected.address;
    if (address.port == 0) address.port = cluster_.self().address.port;
    std::vector<finding> current;
    if (report.rejected.reason != errc::invalid_address && is_inspectable(address))
      current = diagnose(examine(address, std::nullopt));
    const bool is_confirmed = !current.empty() && current.front().cause == result.cause;
    if (is_confirmed) result = current.front();
    result.explanation += remark;
    findings_.insert(is_confirmed ? findings_.begin() + next_index_++ : findings_.end(), result);
  }

  /// Finds the first report of a rejected packet or join for which `is_relevant` is true, and adds
  /// a finding for it. Returns whether there was such a report.
  bool add_first_rejection(const auto& is_relevant) {
    const auto report = std::ranges::find_if(rejections_, is_relevant);
    if (report != rejections_.end()) add_rejection(*report, "");
    return report != rejections_.end();
  }

  /// Adds findings for rejected senders whose name is unknown. We cannot decode the packets of a
  /// sender with another encryption key, cluster id or protocol version, so any such sender may be
  /// the target.
  void add_unknown_senders() {
    for (const auto& each : cluster_.members())
      explained_.push_back(each.address);
    std::size_t added = 0;
    for (const auto& each : rejections_) {
      const auto is_sender = [&each](const endpoint& address) { return each.is_at(address); };
      if (!each.rejected.name.empty() || std::ranges::any_of(explained_, is_sender)) continue;
      add_rejection(each,
                    " The name of this process could not be decoded. The process is listed because "
                    "it may be " +
                        base::quoted(target_) + '.');
      explained_.push_back(each.rejected.address);
      if (++added == max_unknown_senders) break;
    }
  }

  void add_healthy(const process_evidence& evidence) {
    const auto ring = routing(cluster_).snapshot();
    findings_.push_back(healthy_finding(evidence, ring));
  }

  void explain_member(const member& known) {
    const auto evidence = examine(known.address, known);
    const bool is_displaced = evidence.has_responded() && evidence.inspected.name != known.name;
    findings_ = is_displaced ? std::vector{address_taken_finding(known, evidence.inspected.name)}
                             : diagnose(evidence);
    if (evidence.is_unreachable()) add_rejection_at(known.address);
    // The member is no longer at its old address. It may have been restarted on another host and be
    // unable to rejoin, so we look for its name among the processes that members have rejected.
    if (is_displaced || evidence.is_unreachable()) {
      add_first_rejection([&](const auto& each) {
        return each.rejected.name == known.name && each.rejected.reason != errc::name_in_use &&
               !each.is_at(known.address);
      });
      // Also list the rejected processes whose names we couldn't read. They come last, since they
      // may have nothing to do with this member.
      next_index_ = std::ssize(findings_);
      add_unknown_senders();
    } else if (findings_.empty()) {
      add_first_rejection([&](const auto& each) {
        // The member is healthy, but we still report a second process that was rejected for using
        // the same name. We skip that process if it has since joined under another name.
        const auto is_same_process = [&each](const member& present) {
          return each.is_at(present.address) &&
                 (each.rejected.address.port != 0 || !present.address.is_loopback());
        };
        return each.rejected.name == known.name && each.rejected.reason == errc::name_in_use &&
               std::ranges::none_of(cluster_.members(), is_same_process);
      });
      add_healthy(evidence);
    }
  }

  void explain_address(const endpoint& address) {
    const auto evidence = examine(address, find_known(cluster_, &member::address, address));
    findings_ = diagnose(evidence);
    if (findings_.empty()) add_healthy(evidence);
    if (evidence.is_unreachable()) add_rejection_at(address);
  }

  /// A process that exits when it is rejected doesn't respond between its restarts, so a recent
  /// rejection at its address is the likely cause.
  void add_rejection_at(const endpoint& address) {
    const auto report =
        std::ranges::find_if(rejections_, [&](const auto& each) { return each.is_at(address); });
    if (report != rejections_.end())
      findings_.insert(findings_.begin(),
                       diagnose(report->rejected, report->reporter, report->age));
  }

  cluster& cluster_;
  health_monitor& health_;
  const std::string target_;
  const std::vector<reported_rejection> rejections_ = collect_rejections(cluster_, target_);
  /// The addresses that need no further finding, because they are a member's or have one already.
  std::vector<endpoint> explained_;
  std::vector<finding> findings_;
  /// The index in `findings_` at which add_rejection() inserts the next fault that it has confirmed
  /// by contacting the process. Unconfirmed faults go to the end of the list.
  std::ptrdiff_t next_index_ = 0;
};

}  // namespace

/// Tests whether we reach the member that the query names over UDP and TCP, and responds with the
/// result. If the query names this member, tests the path to the query's sender instead. The query
/// carries a name and not an address, so that a forged query can't make us contact arbitrary hosts.
void peer_service::handle_reach_query(const incoming_query& query) {
  if (auto reach = try_to_reach(query.payload == cluster_.name() ? query.from : query.payload))
    query.respond(encode(*reach)).or_throw();
}

std::optional<reachability> peer_service::try_to_reach(const std::string& name) const {
  const auto known = find_known(cluster_, &member::name, name);
  if (!known) return std::nullopt;
  const auto found = member_diagnostics(cluster_).inspect(known->address).get();
  if (!found || found->udp == errc::busy) return std::nullopt;
  return found->name == name ? reachability_of(*found) : reachability{};
}

/// Responds with our recent rejections, as a JSON array of [reason, address, name, age in seconds].
/// The response has a size limit, so the rejections of the name in the query come first, and rows
/// that do not fit are left out.
void peer_service::handle_rejections_query(const incoming_query& query) {
  auto all = member_diagnostics(cluster_).rejections();
  std::ranges::reverse(all);
  std::stable_partition(all.begin(), all.end(),
                        [&](const auto& each) { return each.name == query.payload; });
  auto rows = json::array();
  for (const auto& each : all) {
    const auto age =
        std::chrono::floor<std::chrono::seconds>(std::chrono::steady_clock::now() - each.time);
    // Report only rejections of the last 30 s. A rejected process keeps retrying, so an older
    // rejection means that the problem is over.
    if (age.count() <= 30)
      rows.push_back({each.reason.value(), each.address.to_string(), each.name, age.count()});
  }
  while (!rows.empty() && json_response(rows).body.size() > query.max_response_size)
    rows.erase(rows.size() - 1);
  query.respond(json_response(rows).body).or_throw();
}

/// GET /why: explains why a process is not a healthy member.
response get_why(context& shared, const request& req) {
  accept_only(req, {"target"});
  const auto& target = parameter(req, "target");
  if (target.empty() || target.size() > 255)
    throw http_error(
        400, "invalid target " + base::quoted(target) + ": expected a member name or HOST:PORT");
  // The members ignore a process that waits for its name, which would look like a firewall.
  const auto incumbent = member_diagnostics(shared.cluster).incumbent();
  const auto all = incumbent ? std::vector{waiting_finding(shared.cluster.self(), *incumbent)}
                             : investigation(shared, target).run();
  auto findings = json::array();
  for (const auto& each : all)
    findings.push_back(
        {{"cause", each.cause}, {"side", each.side}, {"explanation", each.explanation}});
  return json_response({{"target", target},
                        {"well", all.front().cause == "none"},
                        {"findings", std::move(findings)}});
}

}  // namespace lifering::control
