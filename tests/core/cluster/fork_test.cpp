// What a child made by fork() may do with the cluster objects of its parent.
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <memory>
#include <thread>

#include "cluster/facade_support.hpp"
#include "internal/host.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

/// Evaluates `rule` in a forked child, which is killed if it hangs. `rule` must use no test macros.
template <class Rule>
bool holds_in_child(const Rule& rule, int attempts = is_sanitized ? 3 : 1) {
  const pid_t child = fork();
  REQUIRE(child >= 0);
  if (child == 0) {
    alarm(static_cast<unsigned>(patience.count()));
    _exit(rule() ? 0 : 1);
  }
  int status = -1;
  REQUIRE(waitpid(child, &status, 0) == child);
  // A sanitizer's allocator is not made for fork(): the child hangs if another thread was inside.
  const bool has_hung = WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM;
  if (has_hung && attempts > 1) return holds_in_child(rule, attempts - 1);
  return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

bool fails_in_child(cluster& member) {
  lifering::log_of(member)(lifering::log_level::off, "The child has no thread for this.");
  member.update({.metadata = "child"});
  return thrown_by([&] { return member.run(); }) == errc::stopped &&
         member.leave().message().find("fork()") != std::string::npos &&
         member.start().error() == errc::stopped &&
         monitor(member).join({"127.0.0.1:1"}).error() == errc::stopped &&
         !monitor(member).wait_for(3, patience);
}

}  // namespace

TEST_CASE(
    "a forked child can read the ring and destroy its cluster object without affecting the parent",
    "[cluster][fork]") {
  auto first = std::make_unique<cluster>(member_options("a"));
  cluster second(member_options("b"));
  first->serve();
  second.serve();
  REQUIRE(monitor(second).join(seeds_of(*first)));
  REQUIRE(monitor(*first).wait_for(2, patience));

  CHECK(holds_in_child([&] {
    const bool known = first->ring().size() == 2 && first->owns("key") != second.owns("key");
    const bool failed = fails_in_child(*first);
    first->stop();
    first.reset();
    return known && failed;
  }));
  // The parent's member doesn't notice.
  first->update({.metadata = "parent"});
  CHECK(eventually([&] { return find_member(second, "a")->metadata == "parent"; }));
  CHECK(first->readiness());
}
