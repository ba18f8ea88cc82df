// A node of the cache in a group of three, whose peers send anything that can be decoded,
// while connections come and go and time passes. It must not crash, must send only on open
// connections, and must complete each of its own requests exactly once.
#include <set>
#include <string>

#include "cache/shards/machine.hpp"
#include "cache/shards/register_store.hpp"
#include "cache/wire/codec.hpp"
#include "fuzz/fuzz_target.hpp"

namespace lifering::fuzz {
namespace {

using namespace cache_detail;

struct checked_effects final : effects {
  void send(node_id to, const message&) override { LIFERING_CHECK(connections.contains(to)); }
  void complete(call_id id, outcome, std::string) override {
    LIFERING_CHECK(pending.erase(id) == 1);
  }
  void complete_many(call_id id, std::vector<response>) override {
    LIFERING_CHECK(pending.erase(id) == 1);
  }

  std::set<node_id> connections;
  std::set<call_id> pending;
};

}  // namespace

// Each step is one byte: the action, and the node that it concerns. A message follows its step.
void run(bytes_view input) {
  using namespace std::chrono_literals;
  const lifering::cache_detail::node_settings settings{{.replicas = 2, .partition_timeout = 3s},
                                                       /*shard_bits=*/2};
  view all{1, 0, 9, {{1, "a", "", "a", 1000}, {2, "b", "", "b", 1000}, {3, "c", "", "c", 1000}}};
  for (node_record& each : all.members) {
    each.votes = true;
    each.replicas = 2;
    each.lease_ms = 1000;
  }
  lifering_test::register_store entries;
  lifering::cache_node_stats counters;
  checked_effects out;
  instant now = 1s;
  machine node({settings, entries, out, counters, now}, all.members[0]);
  cache_group& members = node.group();
  for (const node_id peer : {2U, 3U}) {
    out.connections.insert(peer);
    members.connected(peer);
    node.receive(peer, {0, report{all}});
    node.receive(peer, {0, pong{static_cast<std::uint64_t>(now.count())}});
  }
  node.advance();
  LIFERING_CHECK(node.stats().serving);

  for (std::string_view rest = as_text(input); !rest.empty() && !members.must_rejoin();
       node.advance()) {
    const auto step = static_cast<std::uint8_t>(rest.front());
    rest.remove_prefix(1);
    const unsigned number = step & 3U;
    const node_id peer = 2 + number;
    switch (step >> 2 & 7) {
      case 0:
        node.set_time(now += number * number * 150ms);
        break;
      case 1:
        out.connections.insert(peer);
        members.connected(peer);
        break;
      case 2:
        out.connections.erase(peer);
        members.disconnected(peer);
        break;
      case 3:
        node.observe(
            {.addresses = number < 2 ? std::set<std::string>{"b", "c"} : std::set<std::string>{},
             .own_address = "a",
             .weight = 1000});
        if (number % 2 == 0) members.port_closed("b", now);
        break;
      case 4:
        out.pending.insert(rest.size());
        if (step >> 6 == 1) {
          node.submit_many(rest.size(), {{"0", ""}, {"1", ""}, {"2", ""}, {"3", "throw"}});
          break;
        }
        node.submit({rest.size(), step < 128 ? operation::read : operation::write, number, 0, 500,
                     std::to_string(number), "value", step >= 128});
        break;
      default:
        if (auto incoming = decode(rest, settings)) node.receive(peer, std::move(*incoming));
    }
  }
  node.end();
  LIFERING_CHECK(out.pending.empty());
}

}  // namespace lifering::fuzz
