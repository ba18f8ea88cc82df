// The replay window, compared with a simple reference model.
#include "wire/encryption/replay_guard.hpp"

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>

#include "base/rng.hpp"
#include "support/assertions/catch.hpp"

using lifering::base::rng;
using lifering::wire::replay_guard;
using lifering::wire::replay_window;

namespace {

/// Keeps whole numbers, sorted.
class plain_window {
 public:
  bool accept(std::uint64_t number) {
    if (number <= floor_ || seen_.contains(number)) return false;
    highest_ = std::max(highest_, number);
    if (highest_ > replay_window::width) raise_floor(highest_ - replay_window::width);
    if (seen_.size() == replay_window::max_recent) raise_floor(*seen_.begin());
    return number > floor_ && seen_.insert(number).second;
  }

 private:
  void raise_floor(std::uint64_t to) {
    floor_ = std::max(floor_, to);
    seen_.erase(seen_.begin(), seen_.upper_bound(floor_));
  }

  std::uint64_t highest_ = 0;
  std::uint64_t floor_ = 0;
  std::set<std::uint64_t> seen_;
};

}  // namespace

TEST_CASE("the replay window matches a reference model that stores full packet numbers",
          "[wire][encryption]") {
  for (std::uint64_t seed = 0; seed < 20; ++seed) {
    rng random(seed);
    replay_window window;
    plain_window model;
    std::uint64_t around = 1;
    for (int i = 0; i < 20'000; ++i) {
      // Mostly forwards, now and then far, and back over the whole window and beyond it.
      if (random.chance(1, 3)) around += random.below(5);
      if (random.chance(1, 500)) around += random.below(10'000);
      const std::uint64_t back = random.below(random.chance(1, 10) ? 6'000 : 70);
      const std::uint64_t number = around > back ? around - back : 0;
      INFO("seed " << seed << ", number " << number);
      REQUIRE(window.accept(number) == model.accept(number));
    }
  }
}

TEST_CASE("a packet that is reordered behind 15 later packets is accepted once, but not behind 16",
          "[wire][encryption]") {
  for (const std::uint64_t later : {replay_window::max_recent - 1, replay_window::max_recent}) {
    replay_window window;
    for (std::uint64_t i = 1; i <= later; ++i)
      REQUIRE(window.accept(100 + 10 * i));
    CAPTURE(later);
    CHECK(window.accept(100) == (later < replay_window::max_recent));
    CHECK_FALSE(window.accept(100));
    CHECK_FALSE(window.accept(110));
  }
}

TEST_CASE("the maximum packet number is accepted once", "[wire][encryption]") {
  replay_window window;
  CHECK(window.accept(1));
  CHECK(window.accept(UINT64_MAX));
  CHECK_FALSE(window.accept(UINT64_MAX));
  CHECK_FALSE(window.accept(1));
  CHECK(window.accept(UINT64_MAX - (replay_window::width - 1)));
  CHECK_FALSE(window.accept(UINT64_MAX - replay_window::width));
}

TEST_CASE("replays are detected separately for each sender, and for each restart of a sender",
          "[wire][encryption]") {
  replay_guard guard(10);
  CHECK(guard.accept("a", 1, 5));
  CHECK(guard.accept("a", 2, 5));
  CHECK(guard.accept("b", 1, 5));
  CHECK_FALSE(guard.accept("a", 1, 5));
  CHECK(guard.accept("a", 1, 6));
  CHECK_FALSE(guard.accept("c", 1, 0));
  CHECK(guard.size() == 3);
}

TEST_CASE("a full replay guard evicts the least recently seen sender", "[wire][encryption]") {
  replay_guard guard(3);
  guard.accept("a", 1, 1);
  guard.accept("b", 1, 1);
  guard.accept("c", 1, 1);
  CHECK_FALSE(guard.accept("a", 1, 1));  // Dropped, but it counts as recent use.
  CHECK(guard.accept("d", 1, 1));        // Evicts b.
  CHECK(guard.size() == 3);
  CHECK_FALSE(guard.accept("a", 1, 1));
  CHECK_FALSE(guard.accept("c", 1, 1));
  CHECK(guard.accept("b", 1, 1));
}

TEST_CASE("unverified senders never evict a verified sender", "[wire][encryption]") {
  replay_guard guard(3);
  guard.mark_verified("a", 1, 10);
  guard.mark_verified("b", 1, 10);
  for (std::uint64_t i = 1; i < 100; ++i) {
    guard.accept("ended", i, 1);
    REQUIRE(guard.size() == 3);
  }
  CHECK(guard.is_verified("a", 1));
  CHECK(guard.is_verified("b", 1));
  CHECK_FALSE(guard.accept("a", 1, 10));
  // A newly verified sender evicts an unverified one first, then the least recently heard.
  guard.mark_verified("ended", 99, 2);
  guard.mark_verified("c", 1, 1);
  CHECK(guard.size() == 3);
  CHECK(guard.is_verified("a", 1));
  CHECK_FALSE(guard.is_verified("b", 1));
  CHECK(guard.is_verified("ended", 99));
  CHECK(guard.is_verified("c", 1));
}

TEST_CASE(
    "the replay guard verifies a sender that a peer vouches for, but evicts no verified sender to "
    "make room",
    "[wire][encryption]") {
  replay_guard guard(3);
  CHECK(guard.last_verified("a", 1) == 0);
  guard.accept("a", 1, 20);
  CHECK(guard.last_verified("a", 1) == 0);
  guard.vouch("a", 1, 10);
  CHECK(guard.is_verified("a", 1));
  CHECK(guard.last_verified("a", 1) == 20);
  CHECK_FALSE(guard.accept("a", 1, 15));
  guard.vouch("a", 1, 1000);  // It is verified by now, and its next packet must be accepted.
  CHECK(guard.accept("a", 1, 21));

  guard.vouch("b", 1, 5);
  CHECK_FALSE(guard.accept("b", 1, 5));
  CHECK(guard.accept("b", 1, 6));
  guard.accept("c", 1, 1);
  guard.vouch("d", 1, 7);  // Evicts c, which is unverified.
  CHECK(guard.size() == 3);
  guard.vouch("e", 1, 7);
  for (const auto* name : {"a", "b", "d"})
    CHECK(guard.is_verified(name, 1));
  CHECK_FALSE(guard.is_verified("e", 1));
}

TEST_CASE("a flood of senders does not grow the replay guard beyond its limit",
          "[wire][encryption]") {
  replay_guard guard(100);
  for (std::uint64_t i = 0; i < 10'000; ++i) {
    REQUIRE(guard.accept("sender " + std::to_string(i), i, 1));
    REQUIRE(guard.size() <= 100);
  }
}

TEST_CASE("after begin_after(n), a replay window accepts only packet numbers above n, once each",
          "[wire][encryption]") {
  for (const std::uint64_t begin :
       {1ULL, 63ULL, 64ULL, 65ULL, 127ULL, 4'095ULL, 4'096ULL, 100'000ULL}) {
    replay_window window;
    window.begin_after(begin);
    CAPTURE(begin);
    for (std::uint64_t below = begin > 5'000 ? begin - 5'000 : 1; below <= begin; ++below)
      REQUIRE_FALSE(window.accept(below));
    for (std::uint64_t above = begin + 1; above < begin + 9'000; ++above) {
      REQUIRE(window.accept(above));
      REQUIRE_FALSE(window.accept(above));
    }
  }
}

TEST_CASE("begin_after() with an old number does not move the replay window back",
          "[wire][encryption]") {
  replay_window window;
  REQUIRE(window.accept(200));
  window.begin_after(150);
  CHECK_FALSE(window.accept(151));  // Dropping a valid packet is safer than accepting a replay.
  CHECK_FALSE(window.accept(200));
  CHECK(window.accept(201));
}
