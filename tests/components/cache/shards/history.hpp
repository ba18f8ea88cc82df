// Checks that the operations on one key are linearizable, by the search of Wing and Gong (1993)
// with Lowe's memoization (2017).
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <tuple>
#include <vector>

namespace lifering_test {

/// A read, or an exchange that returns the previous value. The empty value means that there is no
/// entry. No other value is written twice.
struct recorded_operation {
  std::uint64_t began = 0;
  std::uint64_t ended = 0;
  std::optional<std::string> saw{};  ///< Nothing if it timed out; it may then take effect any time.
  std::optional<std::string> wrote{};
};

/// Whether the entry may be lost at any moment, as it does when all its replicas fail.
enum class loss : bool { forbidden, allowed };

class history_checker {
 public:
  history_checker(std::vector<recorded_operation> history, loss rule) : rule_(rule) {
    std::ranges::sort(history, {}, &recorded_operation::began);
    for (const recorded_operation& each : history) {
      if (each.saw) {
        operations_.push_back(each);
      } else if (each.wrote == "") {
        possible_erasures_.push_back(each.began);
      } else if (each.wrote && std::ranges::count(history, each.wrote, &recorded_operation::saw)) {
        operations_.emplace_back(each).ended = UINT64_MAX;
      }
    }
  }

  bool linearizable() const {
    std::vector<state> open{{std::string(operations_.size(), '-'), "", 0}};
    std::set<state> visited;
    while (!open.empty()) {
      const auto [done, value, erasures] = std::move(open.back());
      open.pop_back();
      std::size_t first = done.find('-');
      if (first == std::string::npos) return true;

      // Only an operation that began before every remaining one had ended can come next.
      std::uint64_t horizon = UINT64_MAX;
      std::size_t last = first;
      for (; last < done.size() && operations_[last].began <= horizon; ++last) {
        if (done[last] == '-') horizon = std::min(horizon, operations_[last].ended);
      }
      // An operation that sees the value and leaves it can't be in the way, so it needs no choice.
      for (std::size_t i = first; i < last; ++i) {
        const recorded_operation& next = operations_[i];
        if (done[i] != '-' || next.saw != value || next.wrote.value_or(value) != value) continue;
        first = i;
        last = i + 1;
      }
      if (visited.size() > max_states) throw std::length_error("the history is too concurrent");
      const bool erasable =
          erasures < possible_erasures_.size() && possible_erasures_[erasures] <= horizon;
      for (std::size_t i = first; i < last; ++i) {
        const recorded_operation& next = operations_[i];
        const std::string saw = next.saw.value_or(value);
        const bool explained = saw == value || (saw.empty() && rule_ == loss::allowed);
        if (done[i] != '-' || !(explained || (saw.empty() && erasable))) continue;
        state after{done, next.wrote.value_or(saw), explained ? erasures : erasures + 1};
        std::get<0>(after)[i] = 'x';
        if (visited.insert(after).second) open.push_back(std::move(after));
      }
    }
    return false;
  }

 private:
  /// Which operations have taken effect, the value, and how many possible erasures are used up.
  using state = std::tuple<std::string, std::string, std::size_t>;

  static constexpr std::size_t max_states = 200'000;

  loss rule_;
  std::vector<recorded_operation> operations_;
  std::vector<std::uint64_t> possible_erasures_;  ///< When each erasure that timed out began.
};

}  // namespace lifering_test
