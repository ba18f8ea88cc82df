// The member that run_test.py starts. Usage: run_member NUMBER [VARIATION...]
//
// It prints its events, and each variation adds something that applications do around run().
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <csignal>
#include <future>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include <lifering/http.hpp>
#include <optional>
#include <set>
#include <thread>

namespace {

using namespace std::chrono_literals;
using std::this_thread::sleep_for;

auto& variations = *new std::set<std::string>;  // Listeners read it during std::exit().

bool has(const std::string& variation) {
  return variations.contains(variation);
}

/// Uses no stream, because std::exit() flushes those while other threads print.
void print(const std::string& text) {
  const std::string line = text + '\n';
  [[maybe_unused]] const auto written = ::write(STDOUT_FILENO, line.data(), line.size());
}

/// Lets the test act at this point of the program, and continues when it sends a line. Returns
/// false at the end of the input.
bool pause_at(const std::string& point) {
  print("paused " + point);
  std::string line;
  return static_cast<bool>(std::getline(std::cin, line));
}

lifering::options numbered(int number) {
  const std::string ip = "127.0.0." + std::to_string(number);
  lifering::options options{.name = 'm' + std::to_string(number),
                            .cluster = has("other-cluster") ? "other" : "test",
                            .bind = ip + ":7946",
                            .seeds = {"127.0.0.1:7946"},
                            .service = ip + ":8080"};
  options.protocol.tolerated_outage = 10min;
  options.placement.segment_bits = 12;  // A sanitizer builds a larger ring slowly.
  options.log = [](lifering::log_level, std::string_view line) { print(std::string(line)); };
  return options;
}

void print_events(lifering::cluster& cluster) {
  cluster.on_event([](const lifering::member_event& event) {
    print(event.subject.name + ' ' + std::string(to_string(event.kind)));
  });
  cluster.on_event(
      [](const lifering::ring_event& event) { print("ring of " + std::to_string(event.members)); });
  cluster.on_event([](const lifering::readiness_event& event) {
    print(event.readiness ? "is ready" : "is unready");
  });
  cluster.on_event([](const lifering::end_event&) {
    sleep_for(200ms);
    print("end event");
  });
}

void install_framework_handler() {
  std::signal(SIGTERM, [](int) {
    constexpr std::string_view line = "the framework got the signal\n";
    [[maybe_unused]] const auto written = ::write(STDOUT_FILENO, line.data(), line.size());
  });
}

void fork_and_terminate_child() {
  const pid_t child = ::fork();
  if (child == 0) {
    std::raise(SIGTERM);
    // In a forked child, ThreadSanitizer delays the handler until the next atomic operation.
    std::atomic<int>().fetch_add(1);
    std::_Exit(0);
  }
  int status = 0;
  ::waitpid(child, &status, 0);
  print(WIFSIGNALED(status) ? "the child was terminated" : "the child ignored the signal");
}

/// Stands for the application's components and threads.
class application {
 public:
  explicit application(lifering::cluster& cluster) {
    if (has("cache")) {
      node_.emplace(cluster, lifering::cache_node_options{
                                 .request_timeout = 2min, .peer_timeout = 1min, .lease = 15s});
      values_.emplace(*node_, "values", [](const std::string& key) {
        print("loaded " + key);
        return key;
      });
    }
    if (has("router")) {
      const auto tenant = [](const auto& request) { return request.header("X-Tenant"); };
      router_.emplace(cluster, lifering::http_options{.server = server_of(cluster),
                                                      .workers = 8,
                                                      .key = tenant,
                                                      .hang_timeout = 10min,
                                                      .shutdown_delay = 1s});
    }
    thread_ = std::jthread([this, &cluster](const std::stop_token& stop) {
      while (!cluster.readiness()) {
        if (stop.stop_requested()) return;
        sleep_for(10ms);
      }
      act_when_ready(cluster);
      // ThreadSanitizer would report a finished thread as leaked if a signal ends the process.
      while (!stop.stop_requested())
        sleep_for(10ms);
    });
  }

 private:
  static std::string server_of(const lifering::cluster& cluster) {
    return "127.0.0." + cluster.name().substr(1) + ":8081";
  }

  void act_when_ready(lifering::cluster& cluster) {
    if (has("exit")) std::exit(7);
    if (has("leave")) cluster.leave().or_throw();
    if (has("fork")) fork_and_terminate_child();
    for (int round = 1; has("reader") && pause_at("before reading"); ++round) {
      while (node_->stats().nodes < cluster.members().size())
        sleep_for(10ms);
      node_->wait_balanced(2min).or_throw();
      for (int key = 0; key < 100; ++key)
        values_->get(std::to_string(key)).or_throw();
      print("finished reading " + std::to_string(round));
    }
  }

  std::optional<lifering::cache_node> node_;
  std::optional<lifering::cache> values_;
  std::optional<lifering::http_router> router_;
  std::jthread thread_;
};

lifering::run_options run_settings() {
  lifering::run_options settings{.handle_signals = !has("no-signals"),
                                 .leave_timeout = has("short-leave") ? 1s : 10min,
                                 .health_timeout = 10min};
  // Like Crow, this replaces the handler on another thread, after run() has installed its own, and
  // before the server is listening.
  if (has("late-handler")) {
    settings.is_healthy = [is_listening = false]() mutable {
      if (is_listening) print("the server is listening");
      if (!std::exchange(is_listening, true)) install_framework_handler();
      return true;
    };
  }
  return settings;
}

int run_member(int number) {
  lifering::cluster cluster(numbered(number));
  print_events(cluster);
  if (has("early-handler")) install_framework_handler();
  const application app(cluster);
  if (has("slow-start")) pause_at("before run()");
  if (has("throw")) throw std::runtime_error("no database");

  std::optional<lifering::cluster> second;
  std::future<int> second_status;
  if (has("two-members")) {
    second.emplace(numbered(number + 1));
    second_status = std::async(std::launch::async, [&] { return second->run(run_settings()); });
  }
  const int status = cluster.run(run_settings());
  print("run() returned");
  if (has("slow-finish")) pause_at("after run()");
  return second ? std::max(status, second_status.get()) : status;
}

}  // namespace

int main(int argc, char** argv) try {
  variations = {argv + 2, argv + argc};
  if (has("exit")) std::atexit([] { sleep_for(100ms); });  // As a logger that flushes.
  const int status = run_member(std::stoi(argv[1]));
  if (has("slow-exit")) pause_at("after the destructor");
  return status;
} catch (const std::exception& error) {
  print(std::string("caught: ") + error.what());
  return 3;
}
