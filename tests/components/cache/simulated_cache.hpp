// The real single_flight and stores of a cache on each host of the shards' simulator, in front of a
// database whose rows are numbers that increase with each write.
#pragma once

#include <algorithm>
#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

#include "cache/loading/cache_store.hpp"
#include "cache/loading/single_flight.hpp"
#include "cache/shards/simulator.hpp"

namespace lifering_test {

class simulated_cache {
 public:
  using outcome = lifering::result<std::string>;
  using cache_store = lifering::cache_detail::cache_store;
  using single_flight = lifering::cache_detail::single_flight;
  using load_id = lifering::cache_detail::load_id;
  using milliseconds = std::chrono::milliseconds;

  struct call {
    std::optional<outcome> got;
    detail::instant began{};
    detail::duration took{};
    int oldest_allowed = 0;  ///< The row's number when the last remove() before this call began.
  };

  /// The fault in one member's access to the database.
  enum class loader_fault { none, fails, hangs, is_slow, times_out };

  simulated_cache(std::uint64_t seed, const detail::node_settings& node, std::size_t running,
                  const lifering::cache_options& given)
      : settings(given),
        world(seed, node, running, detail::entry_source::loader, [&](shard_simulator::host& at) {
          cache_store& store =
              stores_[at.index].emplace(shard_simulator::max_bytes, node.shard_bits);
          store.replace_clock([&at] { return cache_store::clock::time_point(at.world->now); });
          at.store = &store;
        }) {
    world.work = [this](shard_simulator::host& at) { member_at(at.index).work(); };
  }

  std::shared_ptr<call> get(std::size_t index, const std::string& key,
                            std::optional<milliseconds> timeout = {}) {
    return get_in(0, index, key, timeout);
  }

  /// As get_many() does with a batch loader. Each key gets an element at the end of `calls`.
  void get_many(std::size_t index, const std::vector<std::string>& keys,
                std::optional<milliseconds> timeout = {}) {
    const detail::batch_id batch = member_at(index).machine.new_batch();
    for (const std::string& key : keys)
      get_in(batch, index, key, timeout);
  }

  /// Cancels the latest get, which must be that host's for that key.
  void cancel_latest(std::size_t index, const std::string& key) {
    member_at(index).machine.cancel(key, calls.size());
  }

  /// Changes the row, and then does what cache::remove() does.
  void change(std::size_t index, const std::string& key) {
    erase(index, {.key = key}, {{key, ++rows_[key]}});
  }

  /// Changes the rows of a shard that begin with the prefix, and then does there what
  /// cache::clear() does.
  void change_all(std::size_t index, detail::shard_id shard, const std::string& prefix) {
    std::map<std::string, int> changed;
    for (auto& [key, number] : rows_) {
      if (key.starts_with(prefix) && detail::shard_of(key, world.settings) == shard)
        changed[key] = ++number;
    }
    erase(index, {.shard = shard, .body = prefix}, changed);
  }

  void crash(std::size_t index) {
    world.crash(index);
    members_[index].reset();
  }

  /// Throws if a get has returned a row that had been removed before it began.
  void verify() const {
    for (const auto& each : calls) {
      if (each->got && *each->got && std::stoi(each->got->or_throw()) < each->oldest_allowed)
        throw std::logic_error("a removed value was returned");
    }
  }

  const lifering::cache_options settings;
  milliseconds load_time{20};
  std::size_t value_size = 10;
  std::optional<milliseconds> expiry;
  bool database_is_down = false;
  /// If false, a change returns with the owner's response, which is too early.
  bool changes_wait = true;
  /// When each of the database's workers becomes free. Queries wait for a worker in the order of
  /// their arrival. If this is empty, the database's capacity is unlimited.
  std::vector<detail::instant> database_workers;
  std::array<loader_fault, shard_simulator::host_count> loader_faults{};
  std::size_t loads = 0;
  std::size_t failed_loads = 0;
  std::array<std::size_t, shard_simulator::host_count> loads_at{};
  std::size_t loader_calls = 0;
  std::size_t response_bytes = 0;
  std::deque<std::shared_ptr<call>> calls;

 private:
  struct near_copy {
    load_id version = 0;
    detail::loaded_value value{};
    detail::instant served_until{};
  };

  struct member final : single_flight::effects {
    member(simulated_cache& of, std::size_t at)
        : all(of),
          index(at),
          machine(all.settings, all.world.settings.max_requests, all.world.random.next() >> 1,
                  *this) {}

    void submit(detail::shard_request request, detail::reply then) override {
      if (request.timeout_ms == 0)
        request.timeout_ms = detail::timeout_ms_of(all.world.settings.request_timeout);
      all.world.submit_with(
          index, std::move(request), [this, then](detail::outcome ended, std::string body) {
            after({}, [then, response = result_of(ended, std::move(body))] { then(response); });
          });
    }

    void submit_many(detail::read_list reads, detail::multi_reply then) override {
      all.world.submit_with(index, std::move(reads),
                            [this, then](std::vector<detail::response> ended) {
                              std::vector<outcome> responses;
                              for (detail::response& each : ended)
                                responses.push_back(result_of(each.result, std::move(each.body)));
                              after({}, [then, responses] { then(responses); });
                            });
    }

    outcome result_of(detail::outcome ended, std::string body) {
      all.response_bytes += body.size();
      if (ended == detail::outcome::done) return body;
      const bool is_unknown = ended == detail::outcome::unknown;
      return lifering::failure(is_unknown ? lifering::errc::timed_out : lifering::errc::unreachable,
                               "failed");
    }

    void call_loader(lifering::cache_detail::loader_call next) override {
      const loader_fault fault = all.loader_faults[index];
      detail::duration time = all.queue_query();
      if (fault >= loader_fault::is_slow) time = all.settings.load_timeout * 9 / 10;
      if (fault == loader_fault::hangs) time = std::chrono::hours{1};
      ++all.loader_calls;
      all.world.trace.add(index, next.loads.size());
      for (const auto& each : next.loads) {
        ++all.loads;
        ++all.loads_at[index];
        detail::load_outcome row = detail::loaded_value{std::to_string(all.rows_[each.key])};
        row->value->resize(all.value_size, ' ');
        if (all.database_is_down || fault == loader_fault::fails ||
            fault == loader_fault::times_out)
          row = lifering::failure(std::errc::io_error, "down");
        after(time, [this, each, row]() mutable {
          if (row) row->expiry = all.expiry;
          machine.on_loaded(each, row);
        });
      }
      after(time, [this, id = next.id] { machine.on_call_returned(id); });
    }

    void complete_get(single_flight::caller_id to, outcome found, bool is_hit) override {
      all.world.trace.add(to, found.error().value(), found ? found->size() : 0, is_hit);
      call& completed = *all.calls.at(to - 1);
      if (completed.got) throw std::logic_error("a get was completed twice");
      --callers;
      completed.got = std::move(found);
      completed.took = all.world.now - completed.began;
    }
    void count_failed_load() override {
      ++all.failed_loads;
      all.world.trace.add(index);
    }
    load_id near_version(const std::string& key) override { return near[key].version; }
    std::optional<detail::loaded_value> near_value(const std::string& key,
                                                   load_id version) override {
      return near[key].version == version ? std::optional(near[key].value) : std::nullopt;
    }
    void store_near_entry(const std::string& key,
                          const lifering::cache_detail::record& copy) override {
      near[key] = {copy.version, copy.to_loaded(), copy.served_until};
    }
    std::size_t waiting_callers() override { return callers; }
    detail::node_id own_id() override { return node().group().self(); }
    bool was_removed(detail::node_id id) override { return node().group().was_removed(id); }
    detail::node_id owner_of(const std::string& key) override {
      return node().owner_of(detail::shard_of(key, all.world.settings));
    }

    detail::machine& node() { return all.world.hosts[index].node.value(); }
    detail::instant clock() const { return all.world.hosts[index].clock(); }
    void after(detail::duration pause, std::function<void()> then) {
      inputs.emplace(all.world.now + pause, std::move(then));
    }
    void work() {
      machine.set_time(clock());
      while (!inputs.empty() && inputs.begin()->first <= all.world.now)
        inputs.extract(inputs.begin()).mapped()();
      machine.advance();
      all.world.trace.add(machine.next_deadline().count());
    }

    simulated_cache& all;
    const std::size_t index;
    single_flight machine;
    std::size_t callers = 0;
    std::multimap<detail::instant, std::function<void()>> inputs;
    std::map<std::string, near_copy> near;
  };

  std::shared_ptr<call> get_in(detail::batch_id batch, std::size_t index, const std::string& key,
                               std::optional<milliseconds> timeout) {
    const auto made = calls.emplace_back(std::make_shared<call>());
    made->began = world.now;
    made->oldest_allowed = removed_[key];
    member& at = member_at(index);
    const detail::instant now = at.clock();
    if (const near_copy& copy = at.near[key]; now < copy.served_until) {
      made->got = to_get_result(copy.value);
      return made;
    }
    ++at.callers;
    at.machine.set_time(now);
    at.machine.get(key, now, now + timeout.value_or(settings.load_timeout), calls.size(), batch);
    return made;
  }

  void erase(std::size_t index, detail::shard_request request,
             const std::map<std::string, int>& changed) {
    request.kind = detail::operation::clear;
    request.waits_for_deadline = true;
    member& at = member_at(index);
    at.submit(std::move(request), [this, &at, changed](const outcome& response) {
      const auto on_return = [this, changed, has_failed = !response] {
        if (has_failed) return;
        for (const auto& [key, number] : changed)
          removed_[key] = std::max(removed_[key], number);
      };
      changes_wait ? at.machine.on_changed(response, on_return) : on_return();
    });
  }

  /// Returns how long the database takes for a query that arrives now.
  detail::duration queue_query() {
    if (database_workers.empty()) return load_time;
    detail::instant& free_at = *std::ranges::min_element(database_workers);
    free_at = std::max(free_at, world.now) + load_time;
    return free_at - world.now;
  }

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
