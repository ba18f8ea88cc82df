// The publication protocol under real threads, with states that are poisoned instead of freed. It
// also runs with single steps disabled, which must fail. tests/model checks the memory ordering.
#include <array>
#include <atomic>
#include <chrono>
#include <deque>
#include <latch>
#include <memory>
#include <set>
#include <thread>
#include <vector>

#include "ring/publication/publication.hpp"
#include "support/assertions/catch.hpp"

namespace {

using namespace lifering::ring_detail;

constexpr std::uint64_t poison = 0xdddd'dddd'dddd'ddddU;

/// A state of eight words that all hold its serial number. The words are atomic, so that reading a
/// poisoned state is a test failure and not undefined behaviour.
struct canary {
  std::array<std::atomic<std::uint64_t>, 8> words{};
};

/// Allocates canaries. A released canary is poisoned, and reused only after some others.
class canary_pool {
 public:
  std::shared_ptr<const canary> make(std::uint64_t number) {
    if (released_.size() < 16) {
      all_.push_back(std::make_unique<canary>());
      released_.push_back(all_.back().get());
    }
    canary* state = released_.front();
    released_.pop_front();
    fill(*state, number);
    ++alive_;
    return {state, [this](canary* returned) {
              fill(*returned, poison);
              released_.push_back(returned);
              --alive_;
            }};
  }

  std::size_t alive() const { return alive_; }

 private:
  static void fill(canary& state, std::uint64_t value) {
    for (auto& word : state.words) {
      word.store(value, std::memory_order_relaxed);
    }
  }

  std::vector<std::unique_ptr<canary>> all_;
  std::deque<canary*> released_;
  std::size_t alive_ = 0;
};

/// Whether all words hold the same number, which is neither the poison nor below `last`. Updates
/// `last`.
bool is_valid(const canary& state, std::uint64_t& last) {
  const std::uint64_t number = state.words[0].load(std::memory_order_relaxed);
  for (int round = 0; round < 4; ++round) {
    for (const auto& word : state.words) {
      if (word.load(std::memory_order_relaxed) != number) {
        return false;
      }
    }
  }
  if (number == poison || number < last) {
    return false;
  }
  last = number;
  return true;
}

struct outcome {
  std::uint64_t reads = 0;
  std::uint64_t invalid_reads = 0;
  std::size_t most_retired = 0;
};

/// The writer's scan takes time. Meanwhile each of the three readers may move its hazard pointer to
/// a state that it loaded before the publication, and so be found at two replaced states.
constexpr std::size_t max_retired = 2 * 3;

/// Runs three readers and a writer that publishes as fast as it can. Stops after that many
/// publications, or at the first invalid read.
template <class Rules>
outcome run(std::uint64_t publications) {
  canary_pool pool;
  outcome result;
  {
    publication<canary, Rules> published{pool.make(0)};
    std::atomic<std::uint64_t> reads{0};
    std::atomic<std::uint64_t> invalid_reads{0};
    std::atomic<bool> stop{false};
    std::latch begun(3);
    std::vector<std::jthread> readers;
    for (int r = 0; r < 3; ++r) {
      readers.emplace_back([&] {
        std::uint64_t last = 0;
        std::uint64_t count = 0;
        while (!stop.load(std::memory_order_relaxed)) {
          const auto pin = published.acquire();
          if (!is_valid(*pin.state, last)) {
            invalid_reads.fetch_add(1, std::memory_order_relaxed);
          }
          pin.hazard->store(nullptr, std::memory_order_release);
          if (++count == 1) begun.count_down();
        }
        reads += count;
      });
    }
    begun.wait();  // On a busy machine the writer could be done before a reader has run.
    for (std::uint64_t n = 1;
         n <= publications && invalid_reads.load(std::memory_order_relaxed) == 0; ++n) {
      published.publish(pool.make(n));
      result.most_retired = std::max(result.most_retired, published.retired());
    }
    stop = true;
    readers.clear();
    result.reads = reads;
    result.invalid_reads = invalid_reads;
  }
  CHECK(pool.alive() == 0);
  return result;
}

/// Sometimes lets the writer run between a reader's load and its pin. This widens the race that the
/// reader's second load guards against.
struct with_delays : publication_rules {
  static void before_pin() noexcept {
    thread_local unsigned count = 0;
    if (++count % 16 == 0) {
      std::this_thread::yield();
    }
  }
};

struct without_recheck : with_delays {
  static constexpr bool reader_rechecks = false;
};

struct without_scan : publication_rules {
  static constexpr bool writer_checks_hazards = false;
};

/// The rules on a system without membarrier: readers and writer both execute a full fence.
struct with_full_fences : publication_rules {
  static void reader_fence() noexcept { asymmetric_fence::full(); }
  static void writer_fence() noexcept { asymmetric_fence::full(); }
};

#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
constexpr std::uint64_t publications = 20'000;
#else
constexpr std::uint64_t publications = 200'000;
#endif

}  // namespace

TEST_CASE("no reader sees a freed state while a writer publishes continuously", "[ring][stress]") {
  const outcome seen = run<publication_rules>(publications);
  CHECK(seen.invalid_reads == 0);
  CHECK(seen.reads > 0);
  CHECK(seen.most_retired <= max_retired);
}

TEST_CASE("no reader sees a freed state, even if it is delayed before it sets its hazard pointer",
          "[ring][stress]") {
  const outcome seen = run<with_delays>(publications);
  CHECK(seen.invalid_reads == 0);
  CHECK(seen.most_retired <= max_retired);
}

TEST_CASE("no reader sees a freed state with full fences in place of membarrier",
          "[ring][stress]") {
  const outcome seen = run<with_full_fences>(publications);
  CHECK(seen.invalid_reads == 0);
  CHECK(seen.most_retired <= max_retired);
}

TEST_CASE("a reader sees a freed state if it skips the recheck after setting its hazard pointer",
          "[ring][stress]") {
  CHECK(run<without_recheck>(100'000'000).invalid_reads > 0);
}

TEST_CASE("without the writer's scan of hazard pointers, a reader sees a freed state",
          "[ring][stress]") {
  CHECK(run<without_scan>(100'000'000).invalid_reads > 0);
}

TEST_CASE("a stalled reader pins only one state, and doesn't block the writer", "[ring][stress]") {
  canary_pool pool;
  publication<canary> published{pool.make(0)};
  const auto pin = published.acquire();
  for (std::uint64_t n = 1; n <= 10'000; ++n) {
    published.publish(pool.make(n));
    REQUIRE(published.retired() == 1);
    REQUIRE(pool.alive() == 2);
  }
  std::uint64_t last = 0;
  CHECK(is_valid(*pin.state, last));
  CHECK(last == 0);
  CHECK(published.is_pinned());
  pin.hazard->store(nullptr, std::memory_order_release);
  CHECK(!published.is_pinned());
  CHECK(pool.alive() == 1);
}

TEST_CASE("the hazard pointer of a thread that has exited is reused", "[ring][stress]") {
  canary_pool pool;
  publication<canary> published{pool.make(0)};
  std::set<const hazard_pointer*> used;
  const auto read_once = [&] {
    const auto pin = published.acquire();
    std::uint64_t last = 0;
    CHECK(is_valid(*pin.state, last));
    pin.hazard->store(nullptr, std::memory_order_release);
    used.insert(pin.hazard);
  };
  for (int i = 0; i < 300; ++i) {
    std::thread{read_once}.join();
  }
  CHECK(used.size() == 1);
  CHECK(!published.is_pinned());
}

TEST_CASE(
    "a state that a hazard pointer protects is not freed, even after the thread that acquired it "
    "exits",
    "[ring][stress]") {
  canary_pool pool;
  publication<canary> published{pool.make(0)};
  publication<canary>::pin pin{};
  std::thread{[&] { pin = published.acquire(); }}.join();
  published.publish(pool.make(1));
  // The hazard pointer isn't given to another thread as long as it is set.
  std::thread{[&] {
    const auto other = published.acquire();
    CHECK(other.hazard != pin.hazard);
    other.hazard->store(nullptr, std::memory_order_release);
  }}.join();
  std::uint64_t last = 0;
  CHECK(is_valid(*pin.state, last));
  CHECK(published.retired() == 1);
  pin.hazard->store(nullptr, std::memory_order_release);
  CHECK(!published.is_pinned());
}
