// lifering-agent: a member of a cluster as a process of its own, for operators and tests to drive.
#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <csignal>
#include <latch>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "arguments.hpp"
#include "common/escape.hpp"
#include "common/exit_codes.hpp"
#include "common/log.hpp"
#include "common/service.hpp"
#include "console.hpp"
#include "json.hpp"
#include "keys.hpp"
#include "output.hpp"

namespace {

using lifering::log_level;
using namespace programs;
using namespace std::chrono_literals;

/// The process ends within 5 s; container runtimes usually wait 10 s between SIGTERM and SIGKILL.
constexpr auto leave_timeout = 4500ms;

/// Bounds the time from SIGTERM to the exit even if a thread or a disk is stuck.
constexpr auto exit_timeout = 8s;

enum class wakeup : char { none, terminate, reload, leave, quit };

/// Wakes the main loop from signal handlers and other threads: a pipe to itself.
std::array<int, 2> wake_pipe{-1, -1};

void wake(wakeup why) {
  [[maybe_unused]] const auto written = ::write(wake_pipe[1], &why, 1);
}

/// Waits for the next call of wake(). A signal may end the wait before that.
wakeup await_wakeup() {
  pollfd readable{wake_pipe[0], POLLIN, 0};
  auto why = wakeup::none;
  if (poll(&readable, 1, -1) <= 0) return why;
  return ::read(wake_pipe[0], &why, 1) == 1 ? why : wakeup::none;
}

extern "C" void on_signal(int signal) {
  if (signal == SIGHUP) return wake(wakeup::reload);
  std::signal(signal, SIG_DFL);  // A second one ends the process at once.
  exit_at_the_latest_in(exit_timeout);
  output::abandon();
  wake(wakeup::terminate);
}

bool prepare_process() {
  // If stdin, stdout or stderr is closed, /dev/null takes its descriptor before a socket can. For
  // stdout it is opened read-only, so that writes still fail.
  for (const int standard : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    const int mode = standard == STDERR_FILENO ? O_WRONLY : O_RDONLY;
    if (fcntl(standard, F_GETFD) < 0 && open("/dev/null", mode) < 0) return false;
  }
  if (pipe2(wake_pipe.data(), O_NONBLOCK) != 0) return false;
  // The limit of descriptors decides how many clients may follow the ring table.
  if (rlimit files{}; getrlimit(RLIMIT_NOFILE, &files) == 0) {
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
  }
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGTERM, on_signal);
  std::signal(SIGINT, on_signal);
  std::signal(SIGHUP, on_signal);
  return true;
}

/// Prints the reason for an exit, through `sink` if the user has chosen a format for the log.
int fail(int exit_code, std::string_view explanation, const lifering::log_sink& sink = {}) {
  sink ? sink(log_level::error, explanation)
       : write_line(STDERR_FILENO, "lifering-agent: " + escape(explanation));
  return exit_code;
}

/// One member, driven through stdin, signals and its control address.
class agent {
 public:
  explicit agent(const arguments& given)
      : seeds_(given.seeds),
        joins_(given.joins()),
        quit_on_eof_(given.quit_on_eof),
        keys_(given.options.keys),
        cluster_(given.options) {}

  int run();

 private:
  void on_event(const lifering::event& event);
  void on_message(const lifering::message& message);
  void print_placement_warnings();
  void print_ready();
  void join();
  void serve(console& input);
  void reload_keys();
  void leave(std::string_view id);
  void log(log_level level, std::string_view line) const {
    lifering::extension(cluster_).log(level, line);
  }
  bool has_left() const { return cluster_.self().state == lifering::member_state::left; }

  const std::vector<std::string> seeds_;
  const bool joins_;
  const bool quit_on_eof_;
  const std::shared_ptr<lifering::keyring> keys_;
  std::vector<std::string> placement_warnings_;  ///< Of the last ring. Only listeners use them.
  output out_;
  std::atomic<bool> name_taken_ = false;
  std::latch ready_{1};  ///< No event is printed before the line that says `ready`.
  lifering::cluster cluster_;
};

void agent::on_event(const lifering::event& event) {
  if (const auto* now = std::get_if<lifering::connectivity_event>(&event)) {
    const std::string ready =
        now->connectivity == lifering::connectivity::joined ? "READY=1\n" : "";
    notify_service_manager(ready + "STATUS=" + std::string(to_string(now->connectivity)));
  }
  // A member that takes keys while it is alone has founded a cluster, perhaps long after its join.
  // The ring may also consist of one other member, while our first probe of it is under way.
  if (const auto* ring = std::get_if<lifering::ring_event>(&event)) {
    const lifering::monitor member(cluster_);
    if (!member.settings().serve_alone && ring->members == 1 &&
        ring->after.find(member.settings().name) != nullptr && cluster_.members().size() == 1)
      notify_service_manager("READY=1");
  }
  ready_.wait();
  out_.write(json_line(event));
  if (std::holds_alternative<lifering::ring_event>(event)) print_placement_warnings();
  if (const auto* end = std::get_if<lifering::end_event>(&event))
    wake(end->cause == lifering::end_cause::left ? wakeup::terminate : wakeup::quit);
  const auto* change = std::get_if<lifering::member_event>(&event);
  if (change == nullptr || change->kind != lifering::event_kind::superseded) return;
  log(log_level::error, "the member at " + change->subject.address.to_string() +
                            " already has the name " + json_text(change->subject.name) +
                            "; stop that process first, or choose another --name");
  name_taken_ = true;
}

/// Warns of members that the placement handles badly, for example of two servers on one address,
/// which a placement by addresses can't tell apart. Repeats no warning about the previous ring.
void agent::print_placement_warnings() {
  const auto ring = cluster_.ring().keep();
  if (ring.empty()) return;  // We have left, or no member serves.
  std::vector<lifering::ring_node> nodes;
  for (const auto* node : ring.nodes())
    nodes.push_back(*node);
  auto found = ring.placement().warnings(nodes);
  if (const auto unfit = ring.placement().validate(nodes)) found.push_back(unfit->text);
  std::ranges::sort(found);
  for (const auto& warning : found)
    if (std::ranges::count(placement_warnings_, warning) == 0) log(log_level::warning, warning);
  placement_warnings_ = std::move(found);
}

void agent::on_message(const lifering::message& message) {
  ready_.wait();
  out_.write(event_line(message));
}

void agent::print_ready() {
  const auto self = cluster_.self();
  json event = event_object("ready", std::chrono::system_clock::now());
  event["name"] = self.name;
  event["address"] = self.address.to_string();
  event["bind"] = lifering::monitor(cluster_).local_address().to_string();
  event["pid"] = getpid();
  out_.write(json_line(event));
  ready_.count_down();
}

void agent::join() {
  if (!joins_) return notify_service_manager("READY=1");
  // The library logs why a join failed, and keeps trying.
  cluster_.join(seeds_, [alone = lifering::monitor(cluster_).settings().serve_alone](
                            const lifering::result<std::size_t>& joined) {
    // The first member of a cluster finds nobody to join, and must start all
    // the same. Any other member is ready when its connectivity is `joined`.
    const bool first =
        joined ? joined.value == 0 : alone && joined.error == lifering::errc::no_seed_answered;
    if (first) notify_service_manager("READY=1");
  });
}

int agent::run() {
  cluster_.on_event([this](const lifering::event& event) { on_event(event); });
  lifering::messenger(cluster_).on_message(
      [this](const lifering::message& message) { on_message(message); });
  try {
    cluster_.start(seeds_.empty() ? "" : seeds_.front());
  } catch (const std::system_error& wrong) {
    ready_.count_down();
    // The options are valid, so an address that doesn't work may do so once the network is up.
    return fail(wrong.code() == lifering::errc::invalid_option ? exit_usage : exit_try_again,
                wrong.what(), lifering::monitor(cluster_).settings().log);
  }
  const watchdog liveness(cluster_);
  print_ready();
  join();
  console input(cluster_, out_, quit_on_eof_, [](next_step step) {
    wake(step == next_step::leave ? wakeup::leave : wakeup::quit);
  });
  serve(input);
  cluster_.stop();  // Delivers the last events.
  return name_taken_ ? exit_name_taken : exit_ok;
}

void agent::serve(console& input) {
  for (;;) {
    switch (await_wakeup()) {
      case wakeup::reload:
        reload_keys();
        break;
      case wakeup::none:
        break;
      case wakeup::terminate:
        input.close();
        return leave({});
      case wakeup::leave:
        return leave(input.last_id());
      case wakeup::quit:
        return;
    }
  }
}

void agent::reload_keys() {
  if (const auto reloaded = keys_->reload(); !reloaded)
    return log(log_level::warning, "the keys stay as they were: " + reloaded.message);
  log(log_level::info, "read the keys again: " + json_text(keys_->ids()));
}

void agent::leave(std::string_view id) {
  notify_service_manager("STOPPING=1");
  const auto outcome = cluster_.leave(leave_timeout);
  const auto& [acknowledged, lagging] = outcome.value;
  auto error = outcome.error;
  const bool left = has_left();
  // A leave that came through the control address may have been first.
  if (left && error == lifering::errc::stopped) error.clear();
  json answer{{"left", left}, {"acknowledged", acknowledged}};
  if (!lagging.empty()) answer["lagging"] = lagging;
  if (error) answer["error"] = error.message();
  out_.write(answer_line(id, answer));
}

}  // namespace

int main(int argc, char** argv) {
  if (!prepare_process()) return fail(exit_failed, "can't make a pipe");
  const auto words = std::span<const char* const>(argv, static_cast<std::size_t>(argc));
  const bool is_keygen = words.size() > 1 && std::string_view(words[1]) == "keygen";
  if (is_keygen && words.size() == 2) {
    output out;
    return generate_key_to(out) ? exit_ok : exit_failed;
  }
  if (is_keygen && std::string_view(words[2]) != "--help")
    return fail(exit_usage, "keygen takes no option");
  try {
    const auto given = read_arguments(words.subspan(is_keygen ? 2 : words.empty() ? 0 : 1));
    if (!given) return exit_ok;
    if (given->missing_secret.empty()) return agent(*given).run();
    return fail(exit_try_again, given->missing_secret, given->options.log);
  } catch (const usage_error& error) {
    return fail(exit_usage, error.what());
  } catch (const std::exception& error) {
    return fail(exit_failed, error.what());
  }
}
