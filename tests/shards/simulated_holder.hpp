// An application of lifering::ownership in the simulator: a keeper with handlers and requests that
// take random times. It throws std::logic_error if the keeper calls them out of order.
#pragma once

#include <map>
#include <stdexcept>
#include <vector>

#include "base/rng.hpp"
#include "shards/ownership/keeper.hpp"

namespace lifering_test {

namespace detail = lifering::shards::detail;

/// What all simulated applications of one run share.
struct holder_rules {
  detail::keeper::timing limits{std::chrono::seconds{5}, {}};
  detail::duration handler_time_max = std::chrono::milliseconds{50};
  detail::duration guard_time_max = std::chrono::milliseconds{20};
  std::uint64_t failures_per_hundred = 0;  ///< Of handlers.
  bool trusts_refusals = false;
  bool waits_for_releases = true;  ///< False breaks the protocol, to show that the check notices.
};

class simulated_holder final : public detail::keeper::listener {
 public:
  using kind = detail::handler_kind;

  /// A key from the call of its `acquire` until its last handler has finished.
  struct active_key {
    detail::holding_ptr held;
    kind last = kind::acquire;
    std::optional<detail::instant> runs_until;

    /// Whether the application has reason to think that it holds the key. It can't be told
    /// otherwise while a handler runs, except by its tenure.
    bool is_believed(detail::instant now) const {
      return last != kind::lose && (!runs_until || held->valid(now));
    }
  };

  simulated_holder(const lifering::shards::options& settings, const holder_rules& rules,
                   lifering::base::rng& random, const detail::instant& now)
      : keeper(settings, rules.limits, *this), rules_(rules), random_(random), now_(now) {}

  void request(const std::string& key) {
    if (auto held = keeper.try_enter(key, now_)) return admit(0, std::move(held));
    keeper.enter(0, key, now_ + std::chrono::seconds{3});
    deadline = {};
  }

  /// Ends the guards and handlers whose time is up.
  void work() {
    std::erase_if(guards_, [&](const auto& each) {
      if (now_ >= each.first) --each.second->guards;
      return now_ >= each.first;
    });
    for (auto each = keys.begin(); each != keys.end();) {
      const auto position = each++;
      active_key& key = position->second;
      if (!key.runs_until || now_ < *key.runs_until) continue;
      key.runs_until.reset();
      const bool fails = random_.chance(rules_.failures_per_hundred, 100);
      const kind ended = key.last;
      keeper.finished(
          *key.held, fails ? lifering::result<>{lifering::errc::busy} : lifering::result<>{}, now_);
      if (!key.runs_until && (fails || ended != kind::acquire)) keys.erase(position);
      deadline = {};
    }
  }

  detail::keeper keeper;
  detail::instant deadline{};
  std::map<std::string, active_key> keys;
  std::size_t admitted = 0;
  std::size_t refused = 0;

 private:
  static void expect(bool holds, const char* broken) {
    if (!holds) throw std::logic_error(broken);
  }

  detail::instant within(detail::duration time) {
    return now_ + detail::duration(random_.below(static_cast<std::uint64_t>(time.count())));
  }

  void run(kind next, detail::holding_ptr held) override {
    expect(keys.contains(held->key) == (next != kind::acquire),
           "a key is acquired twice, or never");
    active_key& key = keys[held->key];
    expect(!key.runs_until, "two handlers of a key run at once");
    expect(held->valid(now_) == (next != kind::lose), "a handler gets the wrong kind of tenure");
    expect(next != kind::release || held->guards == 0, "a key is released under a guard");
    key = {std::move(held), next, within(rules_.handler_time_max)};
  }

  void admit(detail::call_id, detail::holding_ptr held) override {
    const active_key& key = keys.at(held->key);
    expect(key.last == kind::acquire && !key.runs_until && held->valid(now_),
           "a request enters a key that is not active");
    guards_.emplace_back(within(rules_.guard_time_max), std::move(held));
    ++admitted;
  }

  bool forward(detail::call_id, const std::string&) override { return true; }
  void refuse(detail::call_id, const lifering::result<>&) override { ++refused; }
  void overdue(const std::string&) override {}

  const holder_rules& rules_;
  lifering::base::rng& random_;
  const detail::instant& now_;
  std::vector<std::pair<detail::instant, detail::holding_ptr>> guards_;  ///< With their ends.
};

}  // namespace lifering_test
