// GET /why: collects the evidence about one process, which diagnosis.cpp judges.
//
// We inspect its address, two witnesses do the same, and it inspects us if it is a member. A
// process that never got in is found among the rejections of all members.
#include <netdb.h>

#include <algorithm>
#include <future>

#include "base/text.hpp"
#include "control/diagnosis.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

constexpr std::size_t witnesses_max = 2;
constexpr std::size_t strangers_max = 4;  ///< Unreadable senders that one answer describes.

/// A refused process keeps trying, so older rejections are history; but one whose name is in use
/// stops.
std::chrono::seconds relevance_of(const rejection& rejected) {
  return std::chrono::seconds(rejected.reason == errc::name_in_use ? 600 : 30);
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

/// The recent rejections of all members: those with a port first, and then the latest first.
std::vector<reported_rejection> collect_rejections(cluster& asker, const std::string& target) {
  std::vector<reported_rejection> all;
  const auto replies = asker.query({topic::rejections, target}, query_timeout(asker) / 2);
  for (const auto& [by, answer] : replies.answers) {
    try {
      for (const auto& row : json::parse(answer)) {
        const auto address = endpoint::parse(row.at(1).get<std::string>());
        if (!address) continue;
        all.push_back(
            {{static_cast<errc>(row.at(0).get<int>()), *address, {}, row.at(2).get<std::string>()},
             by,
             std::chrono::seconds(row.at(3).get<int>())});
      }
    } catch (const json::exception&) {
      continue;  // One malformed answer must not hide the others.
    }
  }
  std::ranges::sort(
      all, {}, [](const auto& each) { return std::pair(each.what.address.port == 0, each.age); });
  return all;
}

/// The first present member that matches, or else the first tombstone.
template <class Value>
std::optional<member> find_known(const cluster& in, Value member::*field, const Value& value) {
  for (const auto& each : in.members())
    if (each.*field == value) return each;
  for (const auto& each : in.tombstones())
    if (each.*field == value) return each;
  if (auto self = in.self(); self.*field == value) return self;  // A refused member is in neither.
  return std::nullopt;
}

/// Reads an address, HOST:PORT or a host name with a dot. Port and family default to ours.
std::optional<endpoint> resolve_target(const std::string& text, const endpoint& ours) {
  if (const auto address = endpoint::parse(text, ours.port)) return address;
  if (text.find_first_of(".:") == std::string::npos) return std::nullopt;
  const auto colon = std::min(text.find(':'), text.size());
  addrinfo hints{};
  hints.ai_family = ours.is_v4() ? AF_INET : AF_INET6;
  addrinfo* list = nullptr;
  if (::getaddrinfo(text.substr(0, colon).c_str(), nullptr, &hints, &list) != 0)
    return std::nullopt;
  char digits[NI_MAXHOST] = "";
  ::getnameinfo(list->ai_addr, list->ai_addrlen, digits, sizeof digits, nullptr, 0, NI_NUMERICHOST);
  ::freeaddrinfo(list);
  const std::string host = digits;
  return endpoint::parse((ours.is_v4() ? host : '[' + host + ']') + text.substr(colon), ours.port);
}

bool is_inspectable(const endpoint& address) {
  return address.port != 0 && !address.is_unspecified() && !address.is_multicast();
}

class investigation {
 public:
  investigation(cluster& asker, const std::string& target)
      : cluster_(asker), target_(target), rejections_(collect_rejections(asker, target)) {}

  std::vector<finding> run();

 private:
  std::future<inspection> begin_inspection(const endpoint& address);
  inspection await(std::future<inspection> pending);
  reach_by_member ask_reach(const std::string& name, std::vector<std::string> asked);
  std::vector<std::string> choose_witnesses(const std::string& subject);
  case_file examine(const endpoint& address, std::optional<member> expected);
  std::vector<finding> explain(const case_file& evidence, const std::string& name);
  finding confirm(const reported_rejection& report);
  void add_strangers(std::vector<finding>& to);

  cluster& cluster_;
  const std::string target_;
  const std::vector<reported_rejection> rejections_;
};

std::future<inspection> investigation::begin_inspection(const endpoint& address) {
  const auto result = std::make_shared<std::promise<inspection>>();
  auto pending = result->get_future();
  cluster_.inspect(address, [result](const inspection& found) { result->set_value(found); });
  return pending;
}

inspection investigation::await(std::future<inspection> pending) {
  if (pending.wait_for(2 * query_timeout(cluster_)) != std::future_status::ready)
    throw http_error(503, "a listener of this member is blocked; ask another member");
  if (!cluster_.running()) throw std::system_error(errc::stopped);
  auto found = pending.get();
  if (found.udp == errc::busy || found.udp == errc::stopped) throw std::system_error(found.udp);
  return found;
}

reach_by_member investigation::ask_reach(const std::string& name, std::vector<std::string> asked) {
  reach_by_member all;
  if (asked.empty()) return all;
  const auto replies =
      cluster_.query({topic::reach, name, std::move(asked)}, query_timeout(cluster_) * 3 / 2);
  for (const auto& [by, answer] : replies.answers)
    all[by] = {answer.starts_with("udp"), answer.ends_with("tcp")};
  return all;
}

std::vector<std::string> investigation::choose_witnesses(const std::string& subject) {
  std::vector<std::string> names;
  for (const auto& each : cluster_.members()) {
    if (each.state == member_state::alive && each.name != subject &&
        each.name != cluster_.settings().name)
      names.push_back(each.name);
    if (names.size() == witnesses_max) break;
  }
  return names;
}

case_file investigation::examine(const endpoint& address, std::optional<member> expected) {
  case_file evidence{cluster_.self(), cluster_.standing() == standing::joined, address, expected};
  auto pending = begin_inspection(address);
  if (expected) {
    auto asked = choose_witnesses(expected->name);
    if (expected->present()) asked.push_back(expected->name);
    evidence.witnesses_to_it = ask_reach(expected->name, std::move(asked));
    if (const auto own = evidence.witnesses_to_it.extract(expected->name))
      evidence.to_us = own.mapped();
  }
  const auto& found = evidence.found = await(std::move(pending));
  if (!evidence.has_answered()) return evidence;
  evidence.name_holder = cluster_.find(found.name);
  if (found.advertised != address) {
    evidence.answers_as_advertised = is_inspectable(found.advertised) &&
                                     await(begin_inspection(found.advertised)).name == found.name;
  }
  evidence.witnesses_to_us = ask_reach(evidence.self.name, choose_witnesses(found.name));
  return evidence;
}

/// Inspects a rejected sender for the details. If it doesn't show the fault, the report stands.
finding investigation::confirm(const reported_rejection& report) {
  const auto reported = diagnose(report.what, report.by, report.age);
  auto address = report.what.address;
  if (address.port == 0) address.port = cluster_.self().address.port;
  if (report.what.reason == errc::invalid_address || !is_inspectable(address)) return reported;
  const auto seen = diagnose(examine(address, std::nullopt));
  return !seen.empty() && seen.front().cause == reported.cause ? seen.front() : reported;
}

/// Senders with another key, cluster id or version have no readable name, so any may be the target.
void investigation::add_strangers(std::vector<finding>& to) {
  std::vector<endpoint> described;
  for (const auto& each : rejections_) {
    const auto is_sender = [&each](const endpoint& address) { return each.is_at(address); };
    if (!each.what.name.empty() || std::ranges::any_of(described, is_sender)) continue;
    // A member on another host than ours that was rejected has been mended since, or is not the
    // target.
    const auto is_member = [&](const member& present) {
      return is_sender(present.address) &&
             (each.what.address.port != 0 || !present.address.is_loopback());
    };
    if (std::ranges::any_of(cluster_.members(), is_member)) continue;
    to.push_back(confirm(each));
    to.back().sentence += " Its name can't be read; it may be " + base::quoted(target_) + '.';
    described.push_back(each.what.address);
    if (described.size() == strangers_max) break;
  }
}

/// `name` is empty if the target is an address.
std::vector<finding> investigation::explain(const case_file& evidence, const std::string& name) {
  const auto& found = evidence.found;
  auto all = diagnose(evidence);
  const bool is_taken_over = evidence.has_answered() && !name.empty() && found.name != name;
  if (is_taken_over) {
    all = {{"process_gone", "there",
            base::quoted(name) + " is not running at " + evidence.address.to_string() + ", where " +
                base::quoted(found.name) +
                " answers now: start it elsewhere, or give it up with lifering forget."}};
  }
  // What answers at the address speaks for itself; rejections tell about a namesake, or about a
  // process that we can't talk to.
  const bool is_gone = is_taken_over || (!evidence.has_answered() && !found.tcp_connected);
  const auto is_relevant = [&](const reported_rejection& each) {
    const bool has_name = !name.empty() && each.what.name == name;
    if (each.what.reason == errc::name_in_use) {
      if (has_name) return all.empty() && each.what.address != evidence.address;
      return name.empty() && is_gone && each.is_at(evidence.address);
    }
    if (!is_gone) return false;
    if (has_name && each.what.address.port != 0 && each.what.address != evidence.address)
      return true;
    if (each.is_at(evidence.address)) return found.udp != errc::unreachable && !evidence.expected;
    return has_name;
  };
  if (const auto report = std::ranges::find_if(rejections_, is_relevant);
      report != rejections_.end()) {
    all.insert(all.begin(), confirm(*report));
  } else if (is_gone && !name.empty()) {
    add_strangers(all);
  }
  if (!all.empty()) return all;
  return {{"none", "",
           base::quoted(found.name) + " at " + evidence.address.to_string() + " is a " +
               std::string(to_string(evidence.name_holder.value_or(evidence.self).phase)) +
               " member; UDP and TCP work " +
               (evidence.to_us ? "in both directions." : "from here to there.")}};
}

std::vector<finding> investigation::run() {
  if (const auto known = find_known(cluster_, &member::name, target_))
    return explain(examine(known->address, known), target_);
  for (const auto& each : rejections_)
    if (each.what.name == target_) return {confirm(each)};
  if (const auto address = resolve_target(target_, cluster_.self().address))
    return explain(examine(*address, find_known(cluster_, &member::address, *address)), "");
  std::vector<finding> all;
  add_strangers(all);
  if (!all.empty()) return all;
  return {{"unknown", "unknown",
           "No member has heard of " + base::quoted(target_) +
               ": it is not running, or reaches none of us; ask again with its IP:PORT."}};
}

}  // namespace

/// Inspects the named member, or the asker if the name is ours. The question can't give an address,
/// since a forged one would then direct our packets at anybody.
void peer_service::answer_reach(const incoming_query& query) {
  const auto& name = query.payload == cluster_.settings().name ? query.from : query.payload;
  const auto known = find_known(cluster_, &member::name, name);
  if (!known) return;
  cluster_.inspect(known->address, [respond = query.respond](const inspection& found) {
    if (found.udp != errc::busy)
      respond(std::string(found.udp ? "-" : "udp") + (found.tcp ? " -" : " tcp"));
  });
}

/// Rows of reason, address, name and age in seconds, as many as fit; those of the target first.
void peer_service::answer_rejections(const incoming_query& query) {
  auto all = cluster_.rejections();
  std::ranges::reverse(all);
  std::ranges::stable_partition(all, [&](const auto& each) { return each.name == query.payload; });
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
  const auto all = investigation(on.cluster, target).run();
  auto findings = json::array();
  for (const auto& each : all)
    findings.push_back({{"cause", each.cause}, {"side", each.side}, {"sentence", each.sentence}});
  return reply({{"target", target},
                {"well", all.front().cause == "none"},
                {"findings", std::move(findings)}});
}

}  // namespace lifering::control
