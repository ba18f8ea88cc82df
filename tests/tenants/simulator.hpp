// Three members run the real `caller` and `holder` in virtual time, between a hostile transport, a
// state store whose failed writes may land later and whose clock jumps, and clocks that are hours
// apart. Members crash and pause, and the tenant moves. One seed replays a run.
//
// The tenant is a log to which each change appends its number. So the stored log is the only order
// that a linearization could have, and check() needs no search.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "model_store.hpp"
#include "support/trace.hpp"
#include "tenants/caller.hpp"
#include "tenants/holder.hpp"

namespace lifering_test::tenancy {

using namespace lifering;
using namespace lifering::tenants_detail;

/// The rules of lib/protocols.md. The simulator breaks one by lying to the machines.
enum class rule {
  none,
  conditional_save,
  load_after_failure,
  stored_answers,
  unique_answers,
  expiry,
  deadline,
  lease_after_save,
  lease_for_reads,
  reply_names_request
};

struct story {
  std::uint64_t seed = 1;
  rule broken = rule::none;
  bool has_two_holders = false;  ///< As after a wipe of the lease store. Reads may then be stale.
  bool has_erasures = false;     ///< The log then shows no order, so less is checked.
};

/// What a client has seen.
struct observation {
  operation type = operation::read;
  std::uint64_t began = 0;
  std::uint64_t ended = UINT64_MAX;
  std::error_code error = errc::stopped;
  std::string answer{};  ///< The length of the log after a change; the log for a read.
};

/// Returns the first broken guarantee, or nothing. The number of a change is its index in
/// `history`.
std::string check(const std::vector<observation>& history, const std::string& log,
                  const story& scenario);

class simulator {
 public:
  explicit simulator(story scenario);
  /// Runs for five minutes of virtual time, and returns the verdict of check().
  std::string run();
  std::size_t successes() const;

  trace_checksum trace;  ///< Of all attempts, replies, results and saves.

 private:
  using respond = std::function<void(reply)>;
  struct tenure {
    holder machine;
    bool is_valid = true;
    std::vector<std::pair<request, respond>> queue{}, batch{};
  };
  struct member {
    std::unique_ptr<caller> calls;
    std::map<std::uint64_t, std::function<void(result<std::string>)>> open;
    std::shared_ptr<tenure> held;
    std::uint64_t id = 0, steady_offset = 0, paused_until = 0, life = 0;
    store_time store_start{};  ///< What it takes for the store's time at the start of the run.
  };

  void after(std::uint64_t delay, std::function<void()> event);
  void at_member(member& where, std::uint64_t delay, std::function<void()> event);
  std::uint64_t some_delay();
  void restart(member& which);
  void disturb();
  void begin_operation();
  void ask(std::size_t index, bool has_key, unsigned tries);
  void drive(member& from);
  void transmit(member& from, caller::attempt made);
  void serve(member& at, request asked, respond send);
  void proceed(member& at, const std::shared_ptr<tenure>& held, holder::need next);
  void call_store(member& at, const std::shared_ptr<tenure>& held, bool is_save);
  member_snapshot seen_by(const member& at, bool is_held) const;
  time_point time_at(const member& at) const;

  const story scenario_;
  base::rng rng_;
  tenants_options options_;
  tenant_factory make_;
  std::uint64_t now_ = 1;
  std::multimap<std::uint64_t, std::function<void()>> events_;
  std::array<member, 3> members_;
  std::size_t lease_at_ = 0;
  model_store store_;
  reply last_reply_;
  std::vector<observation> history_;
};

}  // namespace lifering_test::tenancy
