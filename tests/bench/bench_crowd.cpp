// What changes cost in a large cluster of simulated members; see tests/sim/crowd.hpp. All times are
// virtual, so a busy machine changes no figure. 10,000 members need 8 GiB.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "sim/crowd.hpp"

using namespace lifering::sim;
using namespace std::chrono_literals;

namespace {

constexpr char usage[] = R"(bench_crowd MEMBERS SEED STEP...

  idle                      three quiet seconds
  crash, power-off, leave   one member goes, until all know
  join                      the member that has gone last comes back, until all have it in their ring
  rollout:RATE:SECONDS[:N]  RATE members in a second leave and restart; every Nth crashes instead
)";

constexpr member_id first_to_go = 10;

/// Up to this many members send extra pings after a change, which find a crash sooner than usual.
constexpr member_id max_size_with_extra_pings = 257;

double seconds(duration time) {
  return std::chrono::duration<double>(time).count();
}

/// Plays one step, and prints how long it took. Returns false if the members never came to agree.
bool play(crowd& in, const std::string& step, member_id& next_to_go) {
  double rate = 0;
  unsigned length = 0;
  unsigned crash_every = 0;
  if (step == "idle") {
    in.run(3s);
    return true;
  }
  if (std::sscanf(step.c_str(), "rollout:%lf:%u:%u", &rate, &length, &crash_every) >= 2) {
    in.roll(rate, std::chrono::seconds(length), crash_every);
    return true;
  }
  if (step == "crash" || step == "power-off") {
    in.all.stop(next_to_go++, step == "crash" ? presence::port_closed : presence::unreachable);
  } else if (step == "leave") {
    in.leave(next_to_go++, false);
  } else if (step == "join" && next_to_go > first_to_go) {
    in.all.start(--next_to_go, true);
  } else {
    std::fputs(usage, stderr);
    std::exit(2);
  }
  const auto took = in.run_until(
      [&] { return step == "join" ? in.rings_agree() : in.leaving() == 0 && in.views_agree(); });
  if (took) std::printf(" known to all after %.2f s;", seconds(*took));
  in.run(1s);  // The rest of its gossip.
  return took.has_value();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 4 || std::atoi(argv[1]) < 20) return std::fputs(usage, stderr), 2;
  const auto size = static_cast<member_id>(std::atoi(argv[1]));
  crowd in(size, std::strtoull(argv[2], nullptr, 10));
  in.run(1s);
  member_id next_to_go = first_to_go;
  bool is_right = true;
  for (int i = 3; i < argc; ++i) {
    if (size <= max_size_with_extra_pings) in.run(14s);
    in.counted = {};
    const time_point began = in.all.world.now();
    std::printf("%u members, %s:", size, argv[i]);
    const bool agreed = play(in, argv[i], next_to_go);
    auto& [leaves, timed_out, too_early, false_failures, whole_views, bytes] = in.counted;
    std::ranges::sort(leaves);
    if (!leaves.empty()) {
      std::printf(" %zu leaves, median %.2f s, longest %.2f s, %zu timed out, %zu too early;",
                  leaves.size(), seconds(leaves[leaves.size() / 2]), seconds(leaves.back()),
                  timed_out, too_early);
    }
    std::printf(" %zu whole views, %zu false failures; a member sent %.1f kB in %.1f s%s\n",
                whole_views, false_failures, static_cast<double>(bytes) / size / 1000,
                seconds(in.all.world.now() - began), agreed ? "" : "; NO AGREEMENT");
    std::fflush(stdout);
    is_right = is_right && agreed && timed_out + too_early + false_failures == 0;
  }
  std::_Exit(is_right ? 0 : 1);  // Freeing 10,000 views would take long.
}
