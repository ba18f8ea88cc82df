// Floods on loopback, at up to 100,000 packets a second. During a flood, the members must ack each
// other's pings, report no false events, keep their keys, admit a newcomer, and deliver reliable
// messages, with bounded memory.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <map>
#include <sstream>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/resources.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

namespace {

using words = agent::words;

std::map<std::string, std::string> owners(agent& by) {
  std::map<std::string, std::string> found;
  for (int i = 0; i < 50; ++i) {
    const auto key = "key-" + std::to_string(i);
    found[key] = by.owner(key);
  }
  return found;
}

resources::sample resources_of(agent& of) {
  return resources().measure(of.child().pid());
}

/// The minimum number of packets or connections in a flood, however busy the machine is.
struct flood_minimum {
  double number;
  double per_second;  ///< Members send each other four packets.
};

flood_minimum minimum_for(const std::string& kind) {
  if (kind == "silent" || kind == "unfinished") return {2000, 200};
  if (kind.starts_with("invented")) return {100'000, 1000};  // A million members, ten in each.
  return {20'000, 1000};
}

/// A running flood against the given agents.
class flood {
 public:
  flood(agents& targets, const std::string& kind)
      : kind_(kind), targets_(targets), flooder_(command(targets, kind)) {
    for (const auto& each : targets) {
      before_.push_back(resources_of(*each));
      probes_ -= each->stat("probes");
      failed_probes_ -= each->stat("probes_failed");
    }
  }

  /// Keeps the flood running for LIFERING_FLOOD_SECONDS (2 s by default), and until enough was
  /// sent.
  void sustain() {
    const char* const configured = std::getenv("LIFERING_FLOOD_SECONDS");
    const std::chrono::duration<double> time(
        configured != nullptr ? std::strtod(configured, nullptr) : 2);
    const auto end = process::clock::now() + time;
    while (process::clock::now() < end && !flooder_.wait(std::chrono::milliseconds(100)))
      watch();
    CHECK(eventually([&] {
      watch();
      return sent() >= minimum_for(kind_).number;
    }));
  }

  /// Whether the flooder is still running.
  bool is_running() { return !flooder_.wait(std::chrono::milliseconds(0)); }

  /// Ends the flood, and checks that the agents acked probes and closed its connections.
  void end() {
    finish();
    CHECK(probes_ > 0);
    CHECK(failed_probes_ * 5 <= probes_);
    for (std::size_t i = 0; i < before_.size(); ++i)
      await_handles(*targets_[i], before_[i].handles);
  }

  /// Ends a flood that has added invented members, and returns growth().
  double end_and_get_growth() {
    finish();
    return growth_;
  }

  /// The largest growth of an agent's memory during the flood, in MiB.
  double growth() const { return growth_; }

 private:
  void finish() {
    watch();
    flooder_.close_input();
    const auto code = flooder_.wait(agent_patience);
    INFO(flooder_.errors());
    REQUIRE(code == 0);
    const double rate = sent() / progress()["seconds"].number();
    for (std::size_t i = 0; i < before_.size(); ++i) {
      probes_ += targets_[i]->stat("probes");
      failed_probes_ += targets_[i]->stat("probes_failed");
    }
    std::printf("%s: %.0f, %.0f a second, memory +%.1f MiB, %.0f of %.0f probes unanswered\n",
                kind_.c_str(), sent(), rate, growth_, failed_probes_, probes_);
    CHECK(rate >= minimum_for(kind_).per_second);
  }

  /// The flooder's latest report.
  json progress() {
    const auto& lines = flooder_.lines();
    return json::parse(lines.empty() ? R"({"sent":0,"seconds":1})" : lines.back());
  }

  double sent() { return progress()["sent"].number(); }

  static words command(const agents& targets, const std::string& kind) {
    words all{LIFERING_FLOODER, kind, "100000", "600"};
    for (const auto& each : targets)
      all.push_back(each->address());
    return all;
  }

  void watch() {
    for (std::size_t i = 0; i < before_.size(); ++i)
      growth_ = std::max(growth_, resources_of(*targets_[i]).mib - before_[i].mib);
  }

  /// Connections that the flooder leaves open are closed after the stream timeout.
  static void await_handles(agent& of, std::size_t count) {
    INFO(of.name());
    constexpr std::size_t watches = 2;  // A young member may not have had them yet.
    CHECK(eventually([&] { return resources_of(of).handles <= count + watches; }));
  }

  std::string kind_;
  agents& targets_;
  std::vector<resources::sample> before_;
  double growth_ = 0;
  double probes_ = 0;
  double failed_probes_ = 0;
  process flooder_;
};

words with_profile(words more = {}) {
  more.insert(more.begin(), {"--profile", "lan"});
  return more;
}

/// Floods a cluster, checks that it keeps working, and returns its growth in MiB.
double run_flood(const std::string& kind, const words& more, const std::string& counter) {
  auto all = form_cluster(4, more);
  const auto fingerprint = all[0]->fingerprint();
  const auto owned = owners(*all[0]);
  flood attack(all, kind);
  attack.sustain();
  for (const auto& each : all) {
    CHECK(each->fingerprint() == fingerprint);
    CHECK(owners(*each) == owned);
  }
  CHECK(all[1]->run_command("send-reliably n0 hello").has("ok"));
  all.push_back(std::make_unique<agent>("newcomer", words{all[0]->address()}, more));
  await_agreement(all, all.size());
  CHECK(attack.is_running());
  attack.end();
  check_only_joins(all);
  for (const auto& each : all)
    CHECK(each->member_count() == all.size());
  // The flood arrived and was counted for the right reason. Counters lag a moment.
  const auto is_counted = [&](const auto& each) { return each->stat(counter) > 0; };
  CHECK(eventually([&] { return std::any_of(all.begin(), all.end(), is_counted); }));
  return attack.growth();
}

/// A TCP counter of this network namespace.
double tcp_count(const std::string& name) {
  std::ifstream file("/proc/self/net/netstat");
  std::string names;
  std::string values;
  while (std::getline(file, names) && std::getline(file, values)) {
    std::istringstream of_names(names);
    std::istringstream of_values(values);
    std::string each;
    std::string value;
    while (of_names >> each && of_values >> value) {
      if (each == name) return std::stod(value);
    }
  }
  return 0;
}

}  // namespace

TEST_CASE("a flood of random bytes is dropped without disrupting the cluster", "[flood][noise]") {
  CHECK(run_flood("noise", with_profile(), "dropped_not_ours") < 8);
}

TEST_CASE("a flood of packets from another cluster is dropped without disrupting the cluster",
          "[flood][foreign]") {
  CHECK(run_flood("foreign", with_profile(), "dropped_wrong_cluster") < 8);
}

TEST_CASE("an encrypted cluster drops a flood of unencrypted packets about fake members",
          "[flood][invented-encrypted]") {
  const key_file keys;
  CHECK(run_flood("invented", with_profile(keys.required()), "dropped_not_encrypted") < 8);
}

TEST_CASE("a flood of fake members from an unknown sender admits none of them",
          "[flood][invented]") {
  CHECK(run_flood("invented", with_profile(), "dropped_bad_sender") < 8);
}

TEST_CASE("a flood of fake members in the name of a real member admits none of them",
          "[flood][invented]") {
  auto all = form_cluster(4, with_profile());
  const auto epoch = all[0]->run_command("members")["members"][0]["epoch"].number();
  // Without encryption any sender can use a member's name. But it doesn't send from that member's
  // address, so the members that it invents would have to ack a ping, and never do.
  flood attack(all, "invented-by:n0:" + std::to_string(static_cast<std::uint64_t>(epoch)));
  attack.sustain();
  CHECK(all[1]->run_command("send-reliably n2 hello").has("ok"));
  CHECK(attack.is_running());
  CHECK(attack.end_and_get_growth() < 64);
  CHECK(eventually([&] { return all[1]->stat("dropped_unanswered") > 0; }));
  for (const auto& each : all)
    CHECK(each->member_count() == 4);
  for (const auto& each : all)
    check_events(all, each->name(), {"joined"});
}

TEST_CASE("a flood of idle connections does not block the members' streams", "[flood][silent]") {
  CHECK(run_flood("silent", with_profile(), "streams_rejected") < 32);
}

TEST_CASE("a flood of connections with incomplete frames does not block the members' streams",
          "[flood][unfinished]") {
  CHECK(run_flood("unfinished", with_profile(), "streams_rejected") < 32);
}

namespace {

/// Moves this process permanently into a private network namespace, in which it is root. The tests
/// that call this therefore come last.
bool enter_network_namespace() {
  if (!can_make_hosts()) return false;
  run({"ip", "link", "set", "lo", "up"});
  return true;
}

}  // namespace

TEST_CASE("an encrypted cluster drops a flood of replayed packets", "[flood][raw][replay]") {
  if (!enter_network_namespace()) return;
  const key_file keys;
  CHECK(run_flood("replay", with_profile(keys.required()), "dropped_repeated") < 8);
}

TEST_CASE("a SYN flood does not block the members' streams", "[flood][raw][half-open]") {
  if (!enter_network_namespace()) return;
  // Drop the SYN-ACKs, as if the sources did not exist. Otherwise this host would reset the
  // connections.
  run({"nft", "-f", "-"},
      "table inet nowhere { chain lost { type filter hook input priority 0\n"
      "tcp flags & (syn | ack) == syn | ack ip daddr 127.1.0.0-127.255.255.255 drop\n}\n}\n");
  CHECK(run_flood("half-open", with_profile(), "streams_accepted") < 8);
  // The queues overflowed: the kernel sent SYN cookies, or dropped SYNs if cookies are disabled.
  CHECK(tcp_count("TCPReqQFullDoCookies") + tcp_count("TCPReqQFullDrop") > 1000);
}
