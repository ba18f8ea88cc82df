// GET /why: collects evidence about one process, from which diagnosis.cpp draws the conclusions.
//
// To inspect an address means to ask over both UDP and TCP who is listening there. This member
// inspects the address of the process, and asks two other members, the witnesses, to do the same.
// If the process is a member, it is asked to inspect us in turn. A process that has never been
// admitted has no known address, so we look for it among the senders that any member has recently
// rejected.
#include <algorithm>
#include <future>

#include "base/system/socket_address.hpp"
#include "base/threads/thread.hpp"
#include "control/diagnosis.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

constexpr std::size_t witnesses_max = 2;
/// The most senders with undecodable packets that one response describes.
constexpr std::size_t unknown_senders_max = 4;

/// How long a rejection stays relevant. A refused process keeps trying, so an old rejection means
/// that the problem is over. The exception is a process whose name was in use: it stops after one
/// attempt.
std::chrono::seconds relevance_of(const rejection& rejected) {
  return std::chrono::seconds(rejected.reason == errc::name_in_use ? 300 : 30);
}

struct reported_rejection {
  rejection what;
  std::string by;
  std::chrono::seconds age;

  bool is_at(const endpoint& address) const {
    return what.address.bytes == address.bytes &&
           (what.address.port == 0 || what.address.port == address.port);
  }
};

/// Asks all members whom they have rejected recently. Rejections in which the port of the sender is
/// known come first, and within each group the newest come first.
std::vector<reported_rejection> collect_rejections(cluster& asker, const std::string& target) {
  std::vector<reported_rejection> all;
  const auto replies =
      messenger(asker).query({topic::rejections, target}, query_timeout(asker) / 2).or_throw();
  for (const auto& [by, answer] : replies.answers) {
    try {
      for (const auto& row : parse_answer(answer)) {
        const auto address = endpoint::parse(row.at(1).get<std::string>());
        if (!address) continue;
        const auto reason = static_cast<errc>(row.at(0).get<int>());
        const std::chrono::seconds age(row.at(3).get<int>());
        all.push_back({{reason, *address, {}, row.at(2).get<std::string>()}, by, age});
      }
    } catch (const std::exception&) {
      // One malformed answer must not hide the others.
    }
  }
  std::ranges::sort(
      all, {}, [](const auto& each) { return std::pair(each.what.address.port == 0, each.age); });
  return all;
}

/// Finds the member whose `field` equals `value`. Present members take precedence over tombstones.
template <class Value>
std::optional<member> find_known(const cluster& in, Value member::*field, const Value& value) {
  for (const auto& each : in.members())
    if (each.*field == value) return each;
  for (const auto& each : monitor(in).tombstones())
    if (each.*field == value) return each;
  // If our peers refuse us, we are in neither of the two lists ourselves.
  if (auto self = in.self(); self.*field == value) return self;
  return std::nullopt;
}

/// Resolves an IP address, HOST:PORT, or a host name that contains a dot. The address family, and
/// the port if none is given, are those of our own address.
std::optional<endpoint> resolve_target(const std::string& text, const cluster& asker) {
  const endpoint ours = asker.self().address;
  if (const auto address = endpoint::parse(text, ours.port)) return address;
  if (text.find_first_of(".:") == std::string::npos) return std::nullopt;
  const auto colon = text.find(':');
  std::uint16_t port = ours.port;
  if (colon != text.npos && !base::parse_number(std::string_view(text).substr(colon + 1), port))
    return std::nullopt;
  // The lookup has a thread that nobody waits for, since stopping the member waits for this one.
  std::packaged_task<base::resolved_host()> lookup([host = text.substr(0, colon), port, ours] {
    return base::resolve_host(host, port, ours.is_v4() ? AF_INET : AF_INET6);
  });
  auto pending = lookup.get_future();
  base::start_thread("lifering-dns", std::move(lookup)).detach();
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  while (pending.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (monitor(asker).running() && std::chrono::steady_clock::now() < deadline) continue;
    throw http_error(503,
                     "looking up " + base::quoted(text) + " takes too long; ask with its IP:PORT");
  }
  const base::resolved_host found = pending.get();
  return found.addresses.empty() ? std::nullopt : std::optional(found.addresses.front());
}

bool is_inspectable(const endpoint& address) {
  return address.port != 0 && !address.is_unspecified() && !address.is_multicast();
}

/// A survey tries only the paths between neighbours. So it is told of the one that has failed here,
/// and keeps trying that for as long as it is blocked.
std::optional<blocked_path> failed_path(const case_file& evidence) {
  if (diagnose(evidence).empty()) return std::nullopt;
  reach_by_member paths = evidence.witnesses_to_it;
  paths[evidence.self.name] = reach_of(evidence.found);
  for (const auto& [from, reached] : paths)
    if (!reached.udp || !reached.tcp) return {{from, evidence.found.name}};
  return {{evidence.found.name, evidence.self.name}};
}

class investigation {
 public:
  investigation(context& on, const std::string& target)
      : cluster_(on.cluster),
        health_(on.health),
        target_(target),
        rejections_(collect_rejections(on.cluster, target)) {}

  std::vector<finding> run() {
    if (const auto known = find_known(cluster_, &member::name, target_)) {
      explain_member(*known);
    } else if (add_first_report([this](const auto& each) { return each.what.name == target_; })) {
      return findings_;
    } else if (const auto address = resolve_target(target_, cluster_)) {
      explain_address(*address);
    } else {
      add_unknown_senders();
      if (next_confirmed_ == 0) findings_.insert(findings_.begin(), unheard_of(target_));
    }
    return findings_;
  }

 private:
  inspection await(std::future<result<inspection>> pending) {
    if (pending.wait_for(2 * query_timeout(cluster_)) != std::future_status::ready)
      throw http_error(503, "a callback of this member is blocked; ask another member");
    auto found = pending.get().or_throw();
    if (found.udp == errc::busy || found.udp == errc::stopped) throw std::system_error(found.udp);
    return found;
  }

  reach_by_member ask_reach(const std::string& name, std::vector<std::string> asked) {
    reach_by_member all;
    if (asked.empty()) return all;
    const question query{topic::reach, name, std::move(asked)};
    const auto replies =
        messenger(cluster_).query(query, query_timeout(cluster_) * 3 / 2).or_throw();
    for (const auto& [by, answer] : replies.answers)
      all[by] = {answer.starts_with("udp"), answer.ends_with("tcp")};
    return all;
  }

  std::vector<std::string> choose_witnesses(const std::string& subject) {
    std::vector<std::string> names;
    for (const auto& each : cluster_.members()) {
      if (each.name == subject || each.name == cluster_.name()) continue;
      if (each.state == member_state::alive && names.size() < witnesses_max)
        names.push_back(each.name);
    }
    return names;
  }

  case_file examine(const endpoint& address, std::optional<member> expected) {
    case_file evidence{cluster_.self(), monitor(cluster_).connectivity() == connectivity::joined,
                       address, expected};
    examined_.push_back(address);
    for (const auto& each : monitor(cluster_).tombstones())
      if (each.state == member_state::failed && each.address != address) ++evidence.other_failures;
    auto pending = begin_inspection(cluster_, address);
    if (expected) {
      auto asked = choose_witnesses(expected->name);
      if (expected->present()) asked.push_back(expected->name);
      evidence.witnesses_to_it = ask_reach(expected->name, std::move(asked));
      if (const auto own = evidence.witnesses_to_it.extract(expected->name))
        evidence.to_us = own.mapped();
    }
    const auto& found = evidence.found = await(std::move(pending));
    if (!evidence.has_answered()) return evidence;
    // A restarted process of that name is not held down, and has another epoch.
    const auto hold_downs = extension(cluster_).hold_downs();
    const auto known = find_known(cluster_, &member::name, found.name);
    if (hold_downs.contains(found.name) && known && known->epoch == found.epoch)
      evidence.hold_down = hold_downs.at(found.name);
    const auto members = cluster_.members();
    if (const auto* holder = members.find(found.name)) evidence.name_holder = *holder;
    if (found.advertised != address) {
      evidence.answers_as_advertised =
          is_inspectable(found.advertised) &&
          await(begin_inspection(cluster_, found.advertised)).name == found.name;
    }
    evidence.witnesses_to_us = ask_reach(evidence.self.name, choose_witnesses(found.name));
    if (evidence.name_holder) {
      evidence.health =
          health_.examine(health_monitor::scope::sample, found.name, failed_path(evidence)).found;
    }
    return evidence;
  }

  /// Adds a finding for a rejected sender, after inspecting it. If the inspection shows the same
  /// fault, the finding goes to the front. Otherwise the fault may have been repaired since, and
  /// the finding goes to the end.
  void add_report(const reported_rejection& report, const std::string& remark) {
    auto result = diagnose(report.what, report.by, report.age);
    auto address = report.what.address;
    if (address.port == 0) address.port = cluster_.self().address.port;
    std::vector<finding> seen;
    if (report.what.reason != errc::invalid_address && is_inspectable(address))
      seen = diagnose(examine(address, std::nullopt));
    const bool is_confirmed = !seen.empty() && seen.front().cause == result.cause;
    if (is_confirmed) result = seen.front();
    result.explanation += remark;
    findings_.insert(is_confirmed ? findings_.begin() + next_confirmed_++ : findings_.end(),
                     result);
  }

  bool add_first_report(const auto& is_relevant) {
    const auto report = std::ranges::find_if(rejections_, is_relevant);
    if (report != rejections_.end()) add_report(*report, "");
    return report != rejections_.end();
  }

  /// Adds findings for rejected senders whose name is unknown. We cannot decode the packets of a
  /// sender with another key, cluster id or protocol version, so any such sender may be the target.
  void add_unknown_senders() {
    std::vector<endpoint> excluded = examined_;
    for (const auto& each : cluster_.members())
      excluded.push_back(each.address);
    std::size_t added = 0;
    for (const auto& each : rejections_) {
      const auto is_sender = [&each](const endpoint& address) { return each.is_at(address); };
      if (!each.what.name.empty() || std::ranges::any_of(excluded, is_sender)) continue;
      add_report(each, " Its name can't be read; it may be " + base::quoted(target_) + '.');
      excluded.push_back(each.what.address);
      if (++added == unknown_senders_max) break;
    }
  }

  void add_healthy(const case_file& evidence) {
    findings_.push_back(healthy(evidence, routing(cluster_, evidence.health.ring).snapshot()));
  }

  void explain_member(const member& known) {
    const auto evidence = examine(known.address, known);
    const bool is_displaced = evidence.has_answered() && evidence.found.name != known.name;
    findings_ =
        is_displaced ? std::vector{displaced(known, evidence.found.name)} : diagnose(evidence);
    // The member may have been restarted on another host, and be rejected there.
    if (is_displaced || evidence.is_silent()) {
      add_first_report([&](const auto& each) {
        return each.what.name == known.name && each.what.reason != errc::name_in_use &&
               !each.is_at(known.address);
      });
      // Senders without a name are listed last, since they may have nothing to do with this member.
      next_confirmed_ = std::ssize(findings_);
      add_unknown_senders();
    } else if (findings_.empty()) {
      add_first_report([&](const auto& each) {
        // The member is healthy, but a second process may have tried to use its name. That is not
        // reported if the second process has since joined under another name.
        const auto is_there = [&each](const member& present) {
          return each.is_at(present.address) &&
                 (each.what.address.port != 0 || !present.address.is_loopback());
        };
        return each.what.name == known.name && each.what.reason == errc::name_in_use &&
               std::ranges::none_of(cluster_.members(), is_there);
      });
      add_healthy(evidence);
    }
  }

  void explain_address(const endpoint& address) {
    const auto evidence = examine(address, find_known(cluster_, &member::address, address));
    findings_ = diagnose(evidence);
    if (findings_.empty()) add_healthy(evidence);
    const auto report =
        std::ranges::find_if(rejections_, [&](const auto& each) { return each.is_at(address); });
    if (!evidence.is_silent() || report == rejections_.end()) return;
    // A process stops when its name is in use. If its port is now closed, that rejection is the
    // cause, and is listed first.
    const bool is_cause =
        report->what.reason == errc::name_in_use && evidence.found.udp == errc::unreachable;
    findings_.insert(is_cause ? findings_.begin() : findings_.end(),
                     diagnose(report->what, report->by, report->age));
  }

  cluster& cluster_;
  health_monitor& health_;
  const std::string target_;
  const std::vector<reported_rejection> rejections_;
  std::vector<endpoint> examined_;
  std::vector<finding> findings_;
  /// The index in `findings_` at which add_report() inserts the next rejection that an inspection
  /// has confirmed.
  std::ptrdiff_t next_confirmed_ = 0;
};

}  // namespace

/// Inspects the member that the query names, and answers whether UDP and TCP reach it. If the query
/// names this member, inspects the sender of the query instead. The query carries a name and not an
/// address, because a forged query could otherwise make us send packets to any host.
void peer_service::answer_reach(const incoming_query& query) {
  try_to_reach(query.payload == cluster_.name() ? query.from : query.payload, query.respond);
}

void peer_service::try_to_reach(const std::string& name, std::function<void(std::string)> done) {
  const auto known = find_known(cluster_, &member::name, name);
  if (!known) return;
  extension(cluster_).inspect(known->address, [name, done](const result<inspection>& found) {
    if (!found || found.value.udp == errc::busy) return;
    const auto reached = found.value.name == name ? reach_of(found.value) : reach{};
    done(std::string(reached.udp ? "udp" : "-") + (reached.tcp ? " tcp" : " -"));
  });
}

/// Answers with our recent rejections, as a JSON array of [reason, address, name, age in seconds].
/// The answer has a size limit, so the rejections of the name in the query come first, and rows
/// that do not fit are left out.
void peer_service::answer_rejections(const incoming_query& query) {
  auto all = extension(cluster_).rejections();
  std::ranges::reverse(all);
  std::stable_partition(all.begin(), all.end(),
                        [&](const auto& each) { return each.name == query.payload; });
  auto rows = json::array();
  for (const auto& each : all) {
    const auto age =
        std::chrono::floor<std::chrono::seconds>(std::chrono::steady_clock::now() - each.time);
    if (age <= relevance_of(each))
      rows.push_back({each.reason.value(), each.address.to_string(), each.name, age.count()});
  }
  while (!rows.empty() && reply(rows).body.size() > query.answer_max)
    rows.erase(rows.size() - 1);
  query.respond(reply(rows).body);
}

response get_why(context& on, const request& asked) {
  accept_only(asked, {"target"});
  const auto& target = parameter(asked, "target");
  if (target.empty() || target.size() > 255)
    throw http_error(400,
                     "the target is a member's name or HOST:PORT, not " + base::quoted(target));
  const auto all = investigation(on, target).run();
  auto findings = json::array();
  for (const auto& each : all)
    findings.push_back(
        {{"cause", each.cause}, {"side", each.side}, {"explanation", each.explanation}});
  return reply({{"target", target},
                {"well", all.front().cause == "none"},
                {"findings", std::move(findings)}});
}

}  // namespace lifering::control
