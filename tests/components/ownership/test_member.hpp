// Members with lifering::ownership, on a network and a store in memory.
//
// A busy machine can stall a member for longer than its lease. So where another member could take
// over, the lease is longer than any likely stall.
#pragma once

#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>

#include "internal/member_diagnostics.hpp"
#include "support/members/log_recorder.hpp"

namespace lifering_test::holders {

using namespace std::chrono_literals;
using lifering::errc;
using lifering::tenure;
using lifering::testing::eventually;
using lines = std::vector<std::string>;

constexpr std::chrono::milliseconds long_timeout = 60s;
constexpr std::chrono::milliseconds long_lease = 8s;
/// What store_group() returns for the default names.
constexpr const char* group_in_store = "test-ownership-9d4fa54b";

struct world {
  world() { protocol.tolerated_outage = 30s; }

  /// Handlers that write lines such as "a acquire" into `journal`.
  lifering::ownership_handlers handlers_of(const std::string& name) {
    const auto noting = [&](const char* what) {
      return [line = name + ' ' + what, this](const tenure&) { journal.sink()(0, line); };
    };
    return {noting("acquire"), noting("release")};
  }

  lifering::testing::network network;
  std::shared_ptr<lifering::testing::memory_lease_store> store =
      std::make_shared<lifering::testing::memory_lease_store>();
  std::shared_ptr<lifering::lease_store> store_of_next = store;  ///< For the next member.
  lifering::protocol_options protocol = lifering::options::local().protocol;
  lifering::placement_options placement{.segment_bits = 10};
  std::optional<unsigned> quorum;
  log_recorder journal;
  log_recorder log;
};

struct test_member {
  test_member(world& in, const std::string& name, lifering::ownership_handlers handlers,
              lifering::ownership_options settings = {.lease = 500ms})
      : member([&] {
          auto options = in.network.options(name);
          options.protocol = in.protocol;
          options.placement = in.placement;
          options.quorum = in.quorum;
          options.log = [&in](lifering::log_level level, std::string_view line) {
            in.log.sink()(level, std::string(to_string(level)).append(" ").append(line));
          };
          options.level = lifering::log_level::info;
          return options;
        }()) {
    member.serve();
    keys.emplace(member, in.store_of_next, std::move(handlers), settings);
  }

  lifering::component_report report() const {
    return lifering::member_diagnostics(member).component_reports().at("ownership");
  }

  /// The metric "ownership_NAME". The name of a counter ends in "_total".
  std::uint64_t metric(const std::string& name) const {
    for (const lifering::metric& each : lifering::member_diagnostics(member).component_metrics()) {
      if (each.name + (each.counter ? "_total" : "") == "ownership_" + name)
        return static_cast<std::uint64_t>(each.value);
    }
    throw std::out_of_range("there is no metric " + name);
  }

  lifering::cluster member;
  std::optional<lifering::ownership> keys;
};

}  // namespace lifering_test::holders
