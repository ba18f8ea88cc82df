// The library's cache, on two members.
#include <lifering/cache.hpp>

#include "members.hpp"

namespace survey {
namespace {

using namespace std::chrono_literals;

void calls(std::deque<lifering::cache_node>& nodes, std::size_t size, const std::string& how) {
  const std::string value(size, 'v');
  const std::string of = with(size, "B") + how;
  const auto load = [&](const std::string&) -> lifering::loaded { return value; };
  lifering::cache ours(nodes[0], of, load, {.near_time = 0ms});
  lifering::cache theirs(nodes[1], of, load, {.near_time = 0ms});
  const bool is_large = size > 100'000;
  const std::size_t count = is_large ? 16 : 200;
  const std::vector<std::string> values(count, value);
  const job copy{"copying the value", 10 * count,
                 [&](std::size_t i) { use(std::string(values[i % count])); }};
  const job other = is_large ? copy : thread_call();
  const lifering::loaded given(value);

  for (const bool is_local : {true, false}) {
    std::vector<std::string> all;
    std::ranges::copy_if(keys, std::back_inserter(all), [&](const std::string& each) {
      return (ours.owner(each) == "member-0") == is_local;
    });
    const std::vector<std::string> hot(all.data(), all.data() + count);
    use(ours.get_many(hot));
    const std::string where = (is_local ? " on the owner" : " on another member") + of;
    row({"cache hit" + where, is_local ? 10 * count : count,
         [&](std::size_t i) { ours.get(hot[i % count]).or_throw(); }},
        is_local ? copy : other);
    row({"cache get_many(), each of " + std::to_string(count) + " keys" + where, 2 * count,
         [&](std::size_t i) { i % count == 0 ? use(ours.get_many(hot)) : void(); }},
        other);
    row({"cache miss" + where, count, [&](std::size_t i) { ours.get(all[count + i]).or_throw(); }},
        other);
    row({"cache set()" + where, count,
         [&](std::size_t i) { ours.set(hot[i % count], given).or_throw(); }},
        other);
    if (is_local) continue;
    const job set{"its set()", count,
                  [&](std::size_t i) { ours.set(hot[i % count], given).or_throw(); }};
    // For a large value that has not changed, only its version travels.
    job changed{"cache hit of a changed value" + where, count,
                [&](std::size_t i) { ours.get(hot[i % count]).or_throw(); }};
    changed.round = [&, read = changed.round] {
      for (const std::string& each : hot)
        theirs.set(each, given).or_throw();
      return read();
    };
    row(changed, set);
  }
}

void on_nodes(unsigned replicas, bool is_encrypted) {
  members group(2, [&](lifering::options& options) {
    if (is_encrypted) encrypt(options);
  });
  lifering::cache_node_options options{
      .memory = std::size_t{512} << 20, .request_timeout = 30s, .peer_timeout = 5s, .lease = 10s};
  options.replicas = replicas;
  std::deque<lifering::cache_node> nodes;
  for (lifering::cluster& each : group.all)
    nodes.emplace_back(each, options);
  group.start();
  for (lifering::cache_node& each : nodes)
    each.wait_balanced(60s).or_throw();
  const std::string how = replicas > 1 ? with(replicas, "replicas") : "";
  for (const std::size_t size : {100U, 1'000'000U})
    calls(nodes, size, is_encrypted ? how + ", encrypted" : how);
}

}  // namespace

void caches() {
  on_nodes(1, /*is_encrypted=*/false);
  on_nodes(1, /*is_encrypted=*/true);
  on_nodes(2, /*is_encrypted=*/true);
}

}  // namespace survey
