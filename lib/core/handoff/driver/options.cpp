#include <lifering/handoff_map.hpp>

#include "base/option_checks.hpp"
#include "base/run_catching.hpp"
#include "internal/segments.hpp"

namespace lifering {

std::optional<problem> handoff_map_options::validate() const {
  base::option_checks check;
  check.require(!name.empty(), errc::invalid_option, [] {
    return "handoff_map_options::name is required, and must be the same on all members";
  });
  check.length("handoff map's name", name, 64, errc::invalid_option);
  check.range("handoff_map_options::capacity", capacity, 1, 100'000'000);
  check.range("handoff_map_options::idle_time", idle_time, std::chrono::milliseconds(1),
              std::chrono::milliseconds::max());
  check.range("handoff_map_options::max_waiters", max_waiters, 1, SIZE_MAX);
  check.range("handoff_map_options::backups", backups, 0, 1);
  check.range("handoff_map_options::backup_wait", backup_wait, std::chrono::milliseconds(0),
              std::chrono::milliseconds::max());
  return check.result();
}

std::string handoff_detail::attempt(const std::function<void()>& work) {
  const result<> ended = base::run_catching(work);
  return ended ? std::string() : ended.message();
}

std::size_t handoff_detail::count_segments(const cluster& member,
                                           const handoff_map_options& options) {
  constexpr unsigned max_bits = 18;
  throw_if(options.validate());
  static_cast<void>(member.ring(options.service));  // Throws too_many_rings.
  return std::size_t{1} << count_shard_bits(member, "a handoff map", max_bits);
}

std::string_view to_string(handoff_departure reason) noexcept {
  constexpr std::string_view names[] = {"erased", "expired", "moved", "merged", "suspended"};
  return names[static_cast<std::size_t>(reason)];
}

}  // namespace lifering
