// lifering-agent: a member of a cluster as a process of its own, for operators and tests to drive.
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <latch>
#include <lifering/cluster.hpp>
#include <lifering/keyring.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "arguments.hpp"
#include "commands.hpp"
#include "json.hpp"
#include "keys.hpp"
#include "output.hpp"
#include "placement_warnings.hpp"

namespace {

constexpr int exit_ok = 0;
constexpr int exit_name_taken = 1;
constexpr int exit_failed = 1;
constexpr int exit_usage = 2;

/// Container runtimes usually wait ten seconds between SIGTERM and SIGKILL.
constexpr std::chrono::seconds leave_timeout{5};

/// Wakes the main loop from signal handlers and other threads: a pipe to itself.
std::array<int, 2> wake_pipe{-1, -1};

void wake(char why) {
  // A full pipe wakes as well as one byte more would.
  [[maybe_unused]] const auto written = ::write(wake_pipe[1], &why, 1);
}

constexpr char wake_signal = 's';
constexpr char wake_name_taken = 'x';

extern "C" void on_signal(int signal) {
  std::signal(signal, SIG_DFL);  // A second one ends the process at once.
  output::abandon();
  wake(wake_signal);
}

bool prepare_process() {
  // If stdin, stdout or stderr is closed, a socket must not get its descriptor. Writes to a closed
  // stdout keep failing.
  for (const int standard : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    const int mode = standard == STDERR_FILENO ? O_WRONLY : O_RDONLY;
    if (fcntl(standard, F_GETFD) < 0 && open("/dev/null", mode) < 0) return false;
  }
  if (pipe(wake_pipe.data()) != 0) return false;
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGTERM, on_signal);
  std::signal(SIGINT, on_signal);
  return true;
}

/// Prints one line on stderr, with control bytes escaped, and returns the exit code for wrong use.
int print_error(std::string_view sentence) {
  std::string line;
  for (const char c : sentence) {
    std::array<char, 8> escape{};
    const auto byte = static_cast<unsigned char>(c);
    std::snprintf(escape.data(), escape.size(), "\\x%02x", byte);
    line += byte < 0x20 || byte == 0x7f ? std::string(escape.data()) : std::string(1, c);
  }
  std::fprintf(stderr, "lifering-agent: %s\n", line.c_str());
  return exit_usage;
}

/// One member, driven through stdin and stdout.
class agent {
 public:
  explicit agent(const arguments& given)
      : seeds_(given.seeds),
        joins_(!given.seeds.empty() || !given.options.peers_file.empty() ||
               !given.options.serve_alone),
        quit_on_eof_(given.quit_on_eof),
        keys_(given.options.keys),
        warns_(given.options.level <= lifering::log_level::warning),
        placement_warnings_(given.options.placement),
        cluster_(given.options) {
    if (warns_ && !given.seal && !keys_->ids().empty()) {
      print_error(
          "warning: there is a key, and nothing is sealed with it; --seal accept does that, "
          "and --seal off says that it is meant so");
    }
  }

  int run();

 private:
  void on_event(const lifering::event& event);
  void on_message(const lifering::message& message);
  void print_placement_warnings();
  void print_ready();
  void join();
  int read_commands();
  /// Reads the available input and runs its complete lines. Returns an exit code if it is time to
  /// exit.
  std::optional<int> read_input();
  std::optional<int> run_lines();
  std::optional<int> end_of_input();
  int leave();

  const std::vector<std::string> seeds_;
  const bool joins_;
  const bool quit_on_eof_;
  const std::shared_ptr<lifering::keyring> keys_;
  const bool warns_;
  placement_warnings placement_warnings_;  ///< Used by event handlers alone.
  output out_;
  std::latch ready_{1};  ///< No event is printed before the line that says `ready`.
  std::string input_;
  bool input_open_ = true;
  bool skipping_ = false;  ///< In a line that is too long to be kept.
  lifering::cluster cluster_;
};

void agent::on_event(const lifering::event& event) {
  ready_.wait();
  out_.write(to_json(event));
  if (warns_ && std::holds_alternative<lifering::ring_event>(event)) print_placement_warnings();
  const auto* change = std::get_if<lifering::member_event>(&event);
  if (change == nullptr || change->kind != lifering::event_kind::superseded) return;
  print_error("the member at " + change->subject.address.to_string() + " already has the name " +
              json_string(change->subject.name) +
              "; stop that process first, or choose another --name");
  wake(wake_name_taken);
}

void agent::print_placement_warnings() {
  for (const auto& sentence : placement_warnings_.new_for(cluster_.ring()))
    print_error("warning: " + sentence);
}

void agent::on_message(const lifering::message& message) {
  ready_.wait();
  out_.write(to_json(message));
}

void agent::print_ready() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  const auto self = cluster_.self();
  json_object line;
  line.text("event", "ready");
  line.raw("t", std::to_string(std::chrono::duration<double>(now).count()));
  line.text("name", self.name).text("address", self.address.to_string());
  line.text("bind", cluster_.local_address().to_string());
  line.number("pid", static_cast<std::uint64_t>(getpid()));
  out_.write(line.line());
  ready_.count_down();
}

void agent::join() {
  if (!joins_) return;
  // The library logs why a join failed, and keeps trying.
  cluster_.async_join(seeds_, [](std::error_code, std::size_t) {});
}

int agent::run() {
  cluster_.on_event([this](const lifering::event& event) { on_event(event); });
  cluster_.on_message([this](const lifering::message& message) { on_message(message); });
  if (const auto wrong = cluster_.try_start(seeds_.empty() ? "" : seeds_.front())) {
    ready_.count_down();
    return print_error(wrong->text);
  }
  print_ready();
  join();
  const int result = read_commands();
  cluster_.stop();
  return result;
}

int agent::read_commands() {
  for (;;) {
    std::array<pollfd, 2> waits{{{wake_pipe[0], POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}}};
    if (poll(waits.data(), input_open_ ? 2 : 1, -1) < 0 && errno != EINTR) {
      return print_error("can't wait for input");
    }
    if (waits[0].revents != 0) {
      char why = 0;
      if (::read(wake_pipe[0], &why, 1) == 1) {
        return why == wake_signal ? leave() : exit_name_taken;
      }
    }
    if (waits[1].revents != 0) {
      if (const auto result = read_input()) return *result;
    }
  }
}

constexpr std::size_t line_max = std::size_t{1} << 20;

/// Answers are buffered up to this many bytes, to save system calls.
constexpr std::size_t answers_max = std::size_t{1} << 16;

std::optional<int> agent::read_input() {
  std::array<char, 65536> buffer;
  input_.reserve(line_max + buffer.size());  // So that growing leaves no copy of a key behind.
  const auto length = ::read(STDIN_FILENO, buffer.data(), buffer.size());
  if (length < 0 && (errno == EINTR || errno == EAGAIN)) return std::nullopt;
  if (length <= 0) return end_of_input();
  const auto arrived = std::span(buffer).first(static_cast<std::size_t>(length));
  input_.append(arrived.data(), arrived.size());
  lifering::wipe(arrived);  // There may be a key in it.
  return run_lines();
}

std::optional<int> agent::run_lines() {
  std::string answers;
  std::size_t begin = 0;
  auto step = next_step::go_on;
  for (auto end = input_.find('\n'); end != std::string::npos && step == next_step::go_on;
       end = input_.find('\n', begin)) {
    if (!std::exchange(skipping_, false)) {
      step = run_command(cluster_, *keys_, std::string_view(input_).substr(begin, end - begin),
                         answers);
    }
    begin = end + 1;
    if (answers.size() > answers_max) {
      out_.write(answers);
      answers.clear();
    }
  }
  lifering::wipe(std::span(input_).first(begin));
  input_.erase(0, begin);
  if (input_.size() > line_max) {
    if (!skipping_) answers += json_object().text("error", "the line is too long").line();
    skipping_ = true;
    lifering::wipe(input_);
    input_.clear();
  }
  out_.write(answers);
  if (step == next_step::leave) return leave();
  if (step == next_step::quit) {
    out_.write("{\"quit\":true}\n");
    return exit_ok;
  }
  return std::nullopt;
}

std::optional<int> agent::end_of_input() {
  input_open_ = false;
  if (!input_.empty()) {  // A last line without an end.
    input_ += '\n';
    if (const auto result = run_lines()) return result;
  }
  return quit_on_eof_ ? std::optional(exit_ok) : std::nullopt;
}

int agent::leave() {
  std::error_code error;
  lifering::cluster::member_names lagging;
  const auto acknowledged = cluster_.leave(error, leave_timeout, lagging);
  json_object line;
  const bool left = !error || error == lifering::errc::timed_out;
  line.raw("left", left ? "true" : "false").number("acknowledged", acknowledged);
  if (!lagging.empty()) line.raw("lagging", json_array(lagging, json_string));
  if (error) line.text("error", error.message());
  out_.write(line.line());
  return exit_ok;
}

}  // namespace

int main(int argc, char** argv) {
  if (!prepare_process()) return print_error("can't make a pipe");
  const auto words = std::span<const char* const>(argv, static_cast<std::size_t>(argc));
  const bool is_keygen = words.size() > 1 && std::string_view(words[1]) == "keygen";
  if (is_keygen && words.size() == 2) {
    output out;
    return generate_key_to(out) ? exit_ok : exit_failed;
  }
  if (is_keygen && std::string_view(words[2]) != "--help")
    return print_error("keygen takes no option");
  const auto given = read_arguments(words.subspan(is_keygen ? 2 : words.empty() ? 0 : 1));
  if (const auto* wrong = std::get_if<usage_error>(&given)) return print_error(wrong->sentence);
  if (const auto* text = std::get_if<help_text>(&given)) {
    output().write(text->text);
    return exit_ok;
  }
  try {
    return agent(std::get<arguments>(given)).run();
  } catch (const std::exception& error) {
    return print_error(error.what());
  }
}
