// Hundreds of members in one process, on one thread: all must soon see each other, without
// failures.
#include <atomic>
#include <chrono>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "cluster/facade_support.hpp"
#include "cluster/test_hooks.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using namespace std::chrono_literals;

namespace {

// Three hundred take two to five seconds, depending on the machine.
constexpr std::size_t count = 300;
constexpr std::chrono::duration<double> bound = 15s;
// Load on the machine may spoil one attempt, but a defect spoils all.
constexpr int tries = 3;

/// Members on one thread, with counts of their events.
class many_members {
 public:
  explicit many_members(const std::shared_ptr<lifering::keyring>& keys) {
    for (std::size_t i = 0; i < count; ++i) {
      lifering::options options;
      options.name = "n" + std::to_string(i);
      options.cluster = "test";
      options.bind = "127.0.0.1:0";
      options.level = lifering::log_level::off;
      options.limits.streams_per_source = options.limits.streams;  // All come from one address.
      options.keyring = keys;
      members_.push_back(threads_.make_member(options));
      members_.back()->on_event([this](const lifering::event& event) {
        if (const auto* change = std::get_if<lifering::member_event>(&event)) note(change->kind);
      });
      members_.back()->serve();
    }
  }

  ~many_members() {
    for (auto& each : members_)
      each->stop();
  }
  many_members(const many_members&) = delete;
  many_members& operator=(const many_members&) = delete;

  void join() {
    const std::vector<std::string> seeds{
        lifering::monitor(*members_[0]).local_address().to_string()};
    for (std::size_t i = 1; i < count; ++i)
      monitor(*members_[i]).join(seeds, 60s, [](const lifering::result<>&) {});
  }

  bool all_see_all() const { return joined_ >= count * (count - 1); }
  std::size_t joined() const { return joined_; }
  std::size_t others() const { return others_; }

 private:
  void note(lifering::event_kind kind) {
    using lifering::event_kind;
    if (kind == event_kind::joined) ++joined_;
    // Suspicions, which a busy machine may cause, move no key.
    if (kind == event_kind::failed || kind == event_kind::left || kind == event_kind::updated)
      ++others_;
  }

  std::atomic<std::size_t> joined_{0};
  std::atomic<std::size_t> others_{0};
  lifering::cluster_detail::shared_threads threads_;
  std::vector<std::unique_ptr<lifering::cluster>> members_;
};

}  // namespace

TEST_CASE("hundreds of members that join one seed concurrently all see each other within seconds",
          "[many]") {
  const bool encrypted = GENERATE(false, true);
  CAPTURE(encrypted);
  auto took = bound;
  for (int i = 0; i < tries && took >= bound; ++i) {
    many_members all(encrypted ? one_key() : nullptr);
    const auto begin = std::chrono::steady_clock::now();
    all.join();
    CHECK(eventually([&] { return all.all_see_all(); }));
    took = std::chrono::steady_clock::now() - begin;
    std::cout << count << (encrypted ? " encrypted" : "") << " members saw each other after "
              << took.count() << " s\n";
    std::this_thread::sleep_for(3s);  // A false failure from the mass join would show by now.
    CHECK(all.joined() == count * (count - 1));
    CHECK(all.others() == count);  // Each member reports that it has begun to serve.
  }
  CHECK(took < bound);
}
