// A night of churn: agents join, leave, are killed and stopped, change their data and rotate their
// key, round after round. After each round all must agree, and no agent may have had a false event.
// The memory and file handles of permanent agents must stay flat.
//
//     lifering-soak [--minutes M] [--agents N] [--seed S] [--profile P] [--growth MIB]
//
// Prints a line each minute; exits with 1 at the first thing that is wrong.
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <deque>
#include <filesystem>
#include <fstream>
#include <optional>
#include <random>
#include <set>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "support/agent.hpp"
#include "support/resources.hpp"

namespace {

using namespace lifering_test;
using clock_type = std::chrono::steady_clock;
using words = agent::words;

struct plan {
  double minutes = 480;
  std::size_t agents = 10;
  unsigned seed = 1;
  std::string profile = "lan";  ///< `local` calls a process dead that waits a second for a core.
  double growth = 8;  ///< MiB that a member may grow, beside what it remembers of ended lives.
};

/// What an encrypted member keeps of each instance that it heard, up to 32768 of them.
constexpr double kib_per_life = 1;
constexpr std::size_t lives_max = 32768;

struct wrong : std::runtime_error {
  using std::runtime_error::runtime_error;
};

class soak {
 public:
  explicit soak(const plan& plan);
  ~soak() { std::remove(key_path_.c_str()); }
  soak(const soak&) = delete;
  soak& operator=(const soak&) = delete;

  void run();

 private:
  static constexpr const char* anywhere = "127.0.0.1:0";

  /// A name, and the agent that bears it while there is one.
  struct participant {
    std::string name;
    std::string address = anywhere;
    std::unique_ptr<agent> living;
    /// This instance was stopped once; a second time it would be held down.
    bool has_slept = false;
  };

  /// The first of them live from the beginning to the end.
  static constexpr std::size_t residents = 3;

  /// Seconds after a round in which its events may still come. A member that dies when only one
  /// peer knows it stays suspected for the longest suspicion timeout.
  static constexpr double event_delay_max = 10;

  std::size_t below(std::size_t bound) { return random_() % bound; }
  participant& anybody();
  std::optional<std::size_t> guest(bool living);
  std::size_t living() const;

  void round();
  void act();
  void start(participant& at);
  void kill();
  void leave();
  void sleep();
  void change(participant& of);
  void talk(participant& from);
  void rotate_key();
  void write_key(const std::string& key);
  void await_agreement();
  void judge_round();
  void judge_line(const participant& by, const json& event);
  void judge_resources() const;
  void report(double minute);
  void obey(participant& who, const std::string& command);
  void note(const std::string& deed);

  plan plan_;
  std::mt19937 random_;
  std::string key_path_;
  std::vector<participant> participants_;
  std::vector<resources> measured_{residents};
  std::size_t rounds_ = 0;
  std::size_t lives_ = 0;
  std::size_t rotations_ = 0;
  /// The actions of one round, by member.
  struct round_actions {
    std::set<std::string> came;
    std::set<std::string> died;
    std::set<std::string> left;
  };
  std::deque<std::string>
      diary_;  ///< The last round_actions, for who must find out what went wrong.
  round_actions now_;
  struct past_round {
    double end;  ///< Unix seconds.
    round_actions what;
  };
  std::deque<past_round> past_;  ///< The last ones: an event may be printed rounds after it was.
};

std::string new_key() {
  process keygen({LIFERING_AGENT, "keygen"});
  const auto line = keygen.wait_for_line([](const auto&) { return true; }, agent_patience);
  if (!line) throw wrong("no key was made");
  return *line;
}

soak::soak(const plan& plan)
    : plan_(plan),
      random_(plan.seed),
      key_path_(std::filesystem::temp_directory_path() /
                ("lifering-soak-key-" + std::to_string(::getpid()))) {
  write_key(new_key());
  for (std::size_t i = 0; i < plan_.agents; ++i) {
    participants_.emplace_back();
    participants_.back().name = 'n' + std::to_string(i);
  }
  for (auto& each : participants_)
    start(each);
}

void soak::write_key(const std::string& key) {
  const auto before = ::umask(077);
  std::ofstream(key_path_) << key << '\n';
  ::umask(before);
}

std::size_t soak::living() const {
  return static_cast<std::size_t>(std::ranges::count_if(
      participants_, [](const participant& each) { return each.living != nullptr; }));
}

soak::participant& soak::anybody() {
  for (;;) {
    auto& drawn = participants_[below(participants_.size())];
    if (drawn.living) return drawn;
  }
}

/// Picks a non-permanent member that is running, or one that isn't.
std::optional<std::size_t> soak::guest(bool living) {
  std::vector<std::size_t> found;
  for (std::size_t i = residents; i < participants_.size(); ++i) {
    if ((participants_[i].living != nullptr) == living) found.push_back(i);
  }
  if (found.empty()) return std::nullopt;
  return found[below(found.size())];
}

void soak::start(participant& at) {
  words seeds;
  for (std::size_t i = 0; i < residents; ++i) {
    if (participants_[i].living && participants_[i].name != at.name) {
      seeds.push_back(participants_[i].living->address());
    }
  }
  const words options{"--profile", plan_.profile,  "--quit-on-eof", "--key-file",
                      key_path_,   "--encryption", "require"};
  if (below(2) == 0) at.address = anywhere;
  try {
    at.living = std::make_unique<agent>(at.name, seeds, options, at.address);
  } catch (const std::runtime_error&) {  // Somebody else has its port by now.
    if (at.address == anywhere) throw;
    at.living = std::make_unique<agent>(at.name, seeds, options, anywhere);
  }
  at.address = at.living->address();
  at.has_slept = false;
  note("started " + at.name);
  now_.came.insert(at.name);
  ++lives_;
}

double unix_seconds() {
  const auto since = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration<double>(since).count();
}

void soak::note(const std::string& deed) {
  diary_.push_back(std::to_string(unix_seconds()) + ' ' + deed);
  if (diary_.size() > 300) diary_.pop_front();
}

void soak::kill() {
  const auto victim = guest(true);
  if (!victim) return;
  auto& at = participants_[*victim];
  note("kills " + at.name);
  at.living->kill();
  at.living.reset();
  now_.died.insert(at.name);
}

void soak::leave() {
  const auto leaver = guest(true);
  if (!leaver) return;
  auto& at = participants_[*leaver];
  note("leaves " + at.name);
  at.living->own().write("leave\n");
  const int code = at.living->exit_code();
  if (code != 0) throw wrong(at.name + " left with exit code " + std::to_string(code));
  at.living.reset();
  now_.left.insert(at.name);
}

void soak::sleep() {
  const auto sleeper = guest(true);
  if (!sleeper || participants_[*sleeper].has_slept) return;
  auto& at = participants_[*sleeper];
  at.has_slept = true;
  now_.died.insert(at.name);
  now_.came.insert(at.name);
  note("stops " + at.name);
  at.living->own().signal(SIGSTOP);
  std::this_thread::sleep_for(std::chrono::milliseconds(500 + below(4000)));
  at.living->own().signal(SIGCONT);
  note("continues " + at.name);
}

void soak::obey(participant& who, const std::string& command) {
  const json answer = who.living->ask(command);
  if (answer.has("ok")) return;
  throw wrong(who.name + " refuses " + command.substr(0, 20) + ": " + answer["error"].text());
}

void soak::change(participant& of) {
  switch (below(4)) {
    case 0:
      return obey(of, "set-meta " + std::string(below(10) == 0 ? 16383 : below(700), 'm') +
                          std::to_string(rounds_ % 10));
    case 1:
      return obey(of, "set-weight " + std::to_string(1 + below(5)));
    case 2:
      return obey(of, "set-service 10.0.0.1:" + std::to_string(1 + below(60000)));
    default:
      obey(of, "drain");
      return obey(of, "ready");
  }
}

void soak::talk(participant& from) {
  obey(from, "broadcast " + std::string(1 + below(300), 'b'));
  auto& to = anybody();
  // Its receiver may have been killed just now, or not be known yet.
  if (to.name != from.name) {
    from.living->ask("send-reliably " + to.name + ' ' + std::string(1 + below(20000), 'r'));
  }
}

void soak::rotate_key() {
  const auto next = new_key();
  std::string old_id;
  std::string next_id;
  for (auto& each : participants_) {
    if (!each.living) continue;
    obey(each, "key add " + next);
    const json keys = each.living->ask("keys")["keys"];
    old_id = keys[0].text();
    next_id = keys[1].text();
  }
  for (auto& each : participants_) {
    if (each.living) obey(each, "key use " + next_id);
  }
  write_key(next);
  std::this_thread::sleep_for(std::chrono::milliseconds(100));  // What is on its way arrives.
  for (auto& each : participants_) {
    if (each.living) obey(each, "key remove " + old_id);
  }
  ++rotations_;
}

void soak::act() {
  const auto absent = guest(false);
  switch (below(12)) {
    case 0:
    case 1:
      return kill();
    case 2:
      return leave();
    case 3:
    case 4:
    case 5:
      if (absent) start(participants_[*absent]);
      return;
    case 6:
      return below(4) == 0 ? sleep() : rotate_key();
    case 7:
    case 8:
      return talk(anybody());
    default:
      return change(anybody());
  }
}

void soak::round() {
  for (std::size_t actions = 1 + below(6); actions > 0; --actions)
    act();
  await_agreement();
  note("round " + std::to_string(rounds_) + " agrees");
  judge_round();
  ++rounds_;
}

void soak::await_agreement() {
  const auto end = clock_type::now() + agent_patience;
  for (;;) {
    std::set<std::string> fingerprints;
    bool whole = true;
    for (const auto& each : participants_) {
      if (!each.living) continue;
      fingerprints.insert(each.living->fingerprint());
      whole = whole && each.living->member_count() == living() &&
              each.living->stat("events_queued") == 0;
    }
    if (whole && fingerprints.size() == 1) return;
    if (clock_type::now() > end) {
      std::string state;
      for (const auto& each : participants_) {
        if (!each.living) continue;
        state += "\n  " + each.name + " sees " + std::to_string(each.living->member_count()) +
                 " of " + std::to_string(living()) + ", fingerprint " + each.living->fingerprint();
      }
      throw wrong("no agreement within a minute:" + state);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

void soak::judge_line(const participant& by, const json& event) {
  if (!event.has("member")) return;
  const auto kind = event["event"].text();
  const auto about = event["member"]["name"].text();
  const double when = event["t"].number();
  const auto did = [&](std::set<std::string> round_actions::*what, const std::string& who) {
    return (now_.*what).contains(who) ||
           std::any_of(past_.begin(), past_.end(), [&](const past_round& each) {
             return when <= each.end + event_delay_max && (each.what.*what).contains(who);
           });
  };
  const bool slept = did(&round_actions::died, by.name);  // It may be told of what happened before.
  const auto is_false_event = [&] {
    if (kind == "failed") return !did(&round_actions::died, about);
    if (kind == "left") return !did(&round_actions::left, about);
    if (kind == "joined")
      return !did(&round_actions::came, about) && !did(&round_actions::came, by.name);
    if (kind == "isolated" || kind == "evicted") return !slept;
    return kind == "superseded";
  };
  if (is_false_event())
    throw wrong(by.name + " was told that " + about + ' ' + kind + " at " + std::to_string(when));
}

/// All agents agree, so this round's events have come; any other event is an error.
void soak::judge_round() {
  for (const auto& each : participants_) {
    if (!each.living) continue;
    for (const auto& line : each.living->own().take_lines()) {
      if (!line.starts_with("{\"event\":")) continue;
      const json event = json::parse(line);
      judge_line(each, event);
      if (event.has("member")) {
        const auto& member = event["member"];
        note(each.name + " at " + std::to_string(event["t"].number()) + ": " +
             event["event"].text() + ' ' + member["name"].text());
      }
    }
    if (const auto said = each.living->own().errors();
        said.find("Sanitizer") != std::string::npos) {
      throw wrong(each.name + " said: " + said);
    }
  }
  past_.push_back({unix_seconds(), std::exchange(now_, {})});
  while (past_.front().end + event_delay_max + event_delay_max < past_.back().end)
    past_.pop_front();
}

void soak::report(double minute) {
  std::string text;
  for (std::size_t i = 0; i < residents; ++i) {
    const auto& seen = measured_[i].measure(participants_[i].living->own().pid());
    text += ", " + participants_[i].name + ' ' + std::to_string(seen.mib).substr(0, 5) +
            " MiB and " + std::to_string(seen.handles) + " handles";
  }
  std::printf("minute %.0f: %zu rounds, %zu lives, %zu key rotations%s\n", minute, rounds_, lives_,
              rotations_, text.c_str());
  std::fflush(stdout);
}

void soak::judge_resources() const {
  const double remembered = kib_per_life * static_cast<double>(std::min(lives_, lives_max)) / 1024;
  for (std::size_t i = 0; i < residents; ++i) {
    const auto grown = measured_[i].grown();
    if (!grown) return;
    std::printf("%s: %+.2f MiB, %+.0f handles from the second quarter to the last\n",
                participants_[i].name.c_str(), grown->mib, grown->handles);
    if (grown->mib > plan_.growth + remembered) throw wrong(participants_[i].name + " grows");
    if (grown->handles > 8) throw wrong(participants_[i].name + " collects handles");
  }
}

void soak::run() {
  const auto begin = clock_type::now();
  const auto passed = [&] {
    return std::chrono::duration<double>(clock_type::now() - begin).count() / 60;
  };
  // At least a dozen samples, at most one a minute.
  const double step = std::min(1.0, plan_.minutes / 12);
  double next = step;
  try {
    await_agreement();
    judge_round();
    while (passed() < plan_.minutes) {
      round();
      if (passed() < next) continue;
      report(passed());
      next = passed() + step;
    }
    judge_resources();
    for (auto& each : participants_) {
      if (!each.living) continue;
      each.living->own().write("leave\n");
      if (each.living->exit_code() != 0) throw wrong(each.name + " doesn't end well");
    }
  } catch (const std::exception& error) {
    std::string text;
    for (const auto& deed : diary_)
      text += "\n  " + deed;
    throw wrong("seed " + std::to_string(plan_.seed) + ", round " + std::to_string(rounds_) +
                ", minute " + std::to_string(passed()) + ": " + error.what() +
                "\nbefore it:" + text);
  }
  std::printf("fine: %zu rounds, %zu lives, %zu key rotations\n", rounds_, lives_, rotations_);
}

/// Returns false and prints the error if the arguments are wrong.
bool read_plan(int argc, char** argv, plan& to) {
  for (int i = 1; i < argc; i += 2) {
    const std::string flag = argv[i];
    const std::string value = i + 1 < argc ? argv[i + 1] : "";
    try {
      if (flag == "--minutes") {
        to.minutes = std::stod(value);
      } else if (flag == "--agents") {
        to.agents = std::stoul(value);
      } else if (flag == "--seed") {
        to.seed = static_cast<unsigned>(std::stoul(value));
      } else if (flag == "--profile") {
        to.profile = value;
      } else if (flag == "--growth") {
        to.growth = std::stod(value);
      } else {
        std::fprintf(stderr, "lifering-soak: no option is called %s\n", argv[i]);
        return false;
      }
    } catch (const std::exception&) {
      std::fprintf(stderr, "lifering-soak: %s takes a number\n", argv[i]);
      return false;
    }
  }
  if (to.agents >= 5 && to.agents <= 200) return true;
  std::fprintf(stderr, "lifering-soak: --agents takes 5 to 200\n");
  return false;
}

}  // namespace

int main(int argc, char** argv) {
  plan plan;
  if (!read_plan(argc, argv, plan)) return 2;
  try {
    soak(plan).run();
  } catch (const std::exception& error) {
    std::fprintf(stderr, "lifering-soak: %s\n", error.what());
    return 1;
  }
}
