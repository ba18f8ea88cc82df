// The real flights and stores of a cache on each host of the shards' simulator, in front of a
// database whose rows are numbers that rise with each change.
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>

#include "cache/loading/cache_store.hpp"
#include "cache/loading/flights.hpp"
#include "cache/shards/simulator.hpp"

namespace lifering_test {

class simulated_cache {
 public:
  using outcome = lifering::result<std::string>;
  using cache_store = lifering::cache_detail::cache_store;
  using flights = lifering::cache_detail::flights;
  using load_id = lifering::cache_detail::load_id;
  using milliseconds = std::chrono::milliseconds;

  struct call final : lifering::async_detail::completion<outcome> {
    void complete(outcome ended) override { got = std::move(ended); }
    std::optional<outcome> got;
    int oldest_allowed = 0;  ///< The row's number when the last remove() before this call began.
  };

  simulated_cache(std::uint64_t seed, const lifering::cache_node_options& node, std::size_t running,
                  const lifering::cache_options& given)
      : settings(given),
        world(seed, node, running, detail::entry_source::loader, [&](shard_simulator::host& at) {
          cache_store& store =
              stores_[at.index].emplace(shard_simulator::bytes_max, node.shard_bits);
          store.replace_clock([&at] { return cache_store::clock::time_point(at.world->now); });
          at.store = &store;
        }) {
    world.work = [this](shard_simulator::host& at) { member_at(at.index).work(); };
  }

  std::shared_ptr<call> get(std::size_t index, const std::string& key,
                            std::optional<milliseconds> timeout = {}) {
    const auto made = calls.emplace_back(std::make_shared<call>());
    made->oldest_allowed = removed_[key];
    flights& machine = member_at(index).machine;
    machine.set_time(world.now);
    machine.get(key, world.now, world.now + timeout.value_or(settings.load_timeout), made);
    return made;
  }

  /// Changes the row, and then does what cache::remove() does.
  void change(std::size_t index, const std::string& key) {
    member& at = member_at(index);
    at.submit({.kind = detail::operation::write,
               .key = key,
               .body = cache_store::set({}),
               .waits_for_deadline = true},
              {}, [this, key, &at, number = ++rows_[key]](const outcome& response) {
                if (!response) return;
                at.after(settings.near_time + detail::duration{1},
                         [=, this] { removed_[key] = std::max(removed_[key], number); });
              });
  }

  void crash(std::size_t index) {
    world.crash(index);
    members_[index].reset();
  }

  /// Throws if a get has returned a row that had been removed before it began.
  void verify() const {
    for (const auto& each : calls) {
      if (each->got && *each->got && std::stoi(each->got->value) < each->oldest_allowed)
        throw std::logic_error("a removed value was returned");
    }
  }

  const lifering::cache_options settings;
  milliseconds load_time{20};
  std::size_t value_size = 10;
  std::optional<milliseconds> expiry;
  bool database_is_down = false;
  std::size_t loads = 0;
  std::size_t response_bytes = 0;
  std::deque<std::shared_ptr<call>> calls;

 private:
  struct member final : flights::effects {
    member(simulated_cache& of, std::size_t at)
        : all(of), index(at), machine(all.settings, 1000, all.world.random.next() >> 1, *this) {}

    void submit(detail::request asked, std::optional<milliseconds> timeout,
                flights::continuation then) override {
      asked.timeout_ms =
          static_cast<std::uint32_t>(timeout.value_or(all.world.settings.request_timeout).count());
      all.world.submit_with(
          index, std::move(asked), [this, then](detail::outcome ended, std::string body) {
            all.response_bytes += body.size();
            outcome response{{}, std::move(body)};
            if (ended != detail::outcome::done) {
              response = {{ended == detail::outcome::unknown ? lifering::errc::timed_out
                                                             : lifering::errc::unreachable,
                           "failed"},
                          {}};
            }
            after({}, [then, response] { then(response); });
          });
    }

    void call_loader(lifering::cache_detail::loader_call next) override {
      for (const auto& each : next.loads) {
        ++all.loads;
        outcome row{{}, std::to_string(all.rows_[each.key])};
        row.value.resize(all.value_size, ' ');
        if (all.database_is_down) row = {{std::make_error_code(std::errc::io_error), "down"}, {}};
        after(all.load_time, [this, each, row] { machine.on_loaded(each, row, all.expiry); });
      }
      after(all.load_time, [this, id = next.id] { machine.on_call_returned(id); });
    }

    void answer(const flights::reply& to, outcome found, bool) override {
      to->complete(std::move(found));
    }
    void count_failed_load() override {}
    load_id near_version(const std::string& key) override { return near[key].first; }
    std::optional<outcome> near_copy(const std::string& key, load_id version) override {
      return near[key].first == version ? std::optional(near[key].second) : std::nullopt;
    }
    void keep_near(const std::string& key, const lifering::cache_detail::record& copy) override {
      near[key] = {copy.version, copy.to_result()};
    }
    bool may_take_token() override { return true; }
    void token_settled() override {}
    detail::session_id session() override { return node().members().self(); }
    bool was_removed(detail::session_id id) override { return node().members().was_removed(id); }
    bool owns(const std::string& key) override {
      return node().owns(detail::shard_of(key, all.world.settings));
    }

    detail::machine& node() { return all.world.hosts[index].node.value(); }
    void after(detail::duration pause, std::function<void()> then) {
      inputs.emplace(all.world.now + pause, std::move(then));
    }
    void work() {
      machine.set_time(all.world.now);
      while (!inputs.empty() && inputs.begin()->first <= all.world.now)
        inputs.extract(inputs.begin()).mapped()();
      machine.advance();
    }

    simulated_cache& all;
    const std::size_t index;
    flights machine;
    std::multimap<detail::instant, std::function<void()>> inputs;
    std::map<std::string, std::pair<load_id, outcome>> near;
  };

  member& member_at(std::size_t index) {
    return members_[index] ? *members_[index] : members_[index].emplace(*this, index);
  }

  std::array<std::optional<cache_store>, shard_simulator::host_count> stores_;
  std::array<std::optional<member>, shard_simulator::host_count> members_;
  std::map<std::string, int> rows_;
  std::map<std::string, int> removed_;

 public:
  shard_simulator world;  ///< It starts its hosts on `stores_`, so it comes last.
};

}  // namespace lifering_test
