// lifering-agent as a service manager sees it.
#include <fcntl.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>

#include <csignal>
#include <fstream>
#include <thread>

#include "base/system/descriptor.hpp"
#include "control/server/listening_socket.hpp"
#include "support.hpp"
#include "support/assertions/skipped.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

namespace {

/// The socket on which systemd receives the states of a service.
class service_manager {
 public:
  service_manager() {
    sockaddr_un address{AF_UNIX, {}};
    (directory_ / "notify").copy(address.sun_path, sizeof address.sun_path - 1);
    REQUIRE(::bind(socket_.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
  }

  std::string variable() const { return "NOTIFY_SOCKET=" + directory_ / "notify"; }

  /// The oldest state that has not been read yet, or an empty string.
  std::string take_state() const {
    char text[64] = {};
    ::recv(socket_.get(), text, sizeof text - 1, 0);
    return text;
  }

  std::string next_state() const {
    std::string state;
    eventually([&] { return !(state = take_state()).empty(); });
    return state;
  }

 private:
  const scratch_directory directory_;
  const lifering::base::descriptor socket_{::socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0)};
};

/// The id of the thread of that name, or 0.
pid_t thread_of(pid_t process, const std::string& name) {
  const auto threads = "/proc/" + std::to_string(process) + "/task";
  for (const auto& each : std::filesystem::directory_iterator(threads)) {
    std::string found;
    std::ifstream(each.path() / "comm") >> found;
    if (found == name) return std::stoi(each.path().filename());
  }
  return 0;
}

}  // namespace

TEST_CASE("SIGHUP reloads the encryption keys from the key file, unless the file is invalid") {
  const key_file file;
  agent member("a", {}, file.required());
  const auto primary_key = [&] { return member.run_command("keys")["keys"][0].text(); };
  const auto before = primary_key();
  std::ofstream(file.path()) << "half a k";
  member.child().signal(SIGHUP);
  CHECK(eventually_logs(member, "Failed to reload the encryption keys"));
  CHECK(primary_key() == before);
  std::ofstream(file.path()) << new_key();
  member.child().signal(SIGHUP);
  CHECK(eventually([&] { return primary_key() != before; }));
  CHECK(member.run_command("keys")["keys"].size() == 1);

  // Reloading an unchanged key file doesn't restore a key that was removed.
  const auto revoked = primary_key();
  member.run_command("key add " + key_file().path());
  member.run_command("key use " + member.run_command("keys")["keys"][1].text());
  member.run_command("key remove " + revoked);
  member.child().signal(SIGHUP);
  CHECK(eventually_logs(member, revoked + " was removed"));
}

TEST_CASE("the agent exits with 75 for a missing key file, and with 2 for an invalid option") {
  agent::words words{LIFERING_AGENT,         "--name=a",
                     "--cluster=c",          "--bind=127.0.0.1:0",
                     "--encryption=require", "--key-file=/nonexistent/key"};
  CHECK(run_to_end(words).code == 75);
  words.push_back("--log-format=xml");
  CHECK(run_to_end(words).code == 2);
}

TEST_CASE("if an agent command starts with @ID, the response contains that id") {
  agent member("a");
  CHECK(member.run_command("@7 owner key")["id"].text() == "7");
  CHECK(member.run_command("@\" nonsense")["id"].text() == "\"");
  CHECK_FALSE(member.run_command("owner @key").has("id"));
  CHECK(member.run_command("@last leave")["id"].text() == "last");
}

TEST_CASE("SIGTERM doesn't wait for a command that waits for the network", "[long]") {
  auto all = form_cluster(2, {"--profile", "lan", "--tolerated-outage", "600000"});
  all[1]->child().signal(SIGSTOP);
  all[0]->child().write("drain\nsend-reliably n1 hello\n");
  all[0]->wait_for_event("updated", "n0");
  all[0]->child().signal(SIGTERM);
  CHECK(all[0]->child().wait(std::chrono::seconds(8)) == 0);  // The message alone would take 10 s.
}

TEST_CASE("the service manager receives READY when the agent has joined, and not before") {
  const service_manager manager;
  agent seed("a");
  seed.child().signal(SIGSTOP);
  agent second("b", {seed.address()}, {}, any_port(), {"/usr/bin/env", manager.variable()});
  CHECK(manager.next_state() == "STATUS=alone");
  seed.child().signal(SIGCONT);
  CHECK(manager.next_state().starts_with("READY=1"));
}

TEST_CASE("a peer's drain, restart and crash each leave a line of JSON in the log") {
  agent first("a", {}, {"--log", "info", "--log-format", "json", "--tolerated-outage", "60000"});
  agent second("b", {first.address()});
  second.wait_for_event("joined", "a");
  first.wait_for_event("joined", "b");
  second.run_command("drain");
  CHECK(eventually_logs(first, second.address() + ": draining."));
  // The observer is paused during the restart, so that it can't detect a failure first.
  first.child().signal(SIGSTOP);
  second.kill();
  agent successor("b", {first.address()}, {}, second.address());
  first.child().signal(SIGCONT);
  CHECK(eventually_logs(first, "restarted, replacing the process at " + second.address()));
  successor.kill();
  CHECK(eventually_logs(first, successor.address() + ": failed."));
  const auto& log = first.child().errors();
  CHECK(json::parse(log.substr(0, log.find('\n')))["time"].text().ends_with('Z'));
}

TEST_CASE(
    "an agent whose protocol thread is stuck stops notifying the watchdog, and exits on SIGTERM",
    "[long]") {
  const service_manager manager;
  agent member("a", {}, {}, any_port(),
               {"/usr/bin/env", manager.variable(), "WATCHDOG_USEC=400000"});
  const auto receives_watchdog = [&] { return manager.take_state() == "WATCHDOG=1"; };
  for (int i = 0; i < 3; ++i)
    REQUIRE(eventually(receives_watchdog));
  const pid_t protocol = thread_of(member.child().pid(), "lifering");
  REQUIRE(protocol != 0);
  if (::ptrace(PTRACE_SEIZE, protocol, nullptr, nullptr) != 0) {
    note_skipped("this process may not use ptrace");
    return;
  }
  ::ptrace(PTRACE_INTERRUPT, protocol, nullptr, nullptr);
  int status = 0;
  REQUIRE(::waitpid(protocol, &status, __WALL) == protocol);
  CHECK(eventually([&] {
    while (!manager.take_state().empty()) {
    }
    std::this_thread::sleep_for(std::chrono::seconds(1));
    return manager.take_state().empty();
  }));
  member.child().signal(SIGTERM);
  REQUIRE(eventually([&] { return ::waitpid(protocol, &status, __WALL | WNOHANG) == protocol; }));
  CHECK(member.child().wait(agent_patience) == 1);
}

TEST_CASE("an agent whose stderr is full stays a member, and leaves on SIGTERM", "[long]") {
  const scratch_directory directory;
  const auto path = directory / "log";
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);
  const lifering::base::descriptor pipe(::open(path.c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
  while (::write(pipe.get(), "x", 1) == 1) {
  }
  agent stalled("a", {}, {"--log", "debug", "--log-format", GENERATE("text", "json")}, any_port(),
                {"/bin/sh", "-c", R"(exec "$@" 2>"$0")", path});
  stalled.child().signal(SIGHUP);  // The main thread logs too.
  agent other("b", {stalled.address()});
  stalled.wait_for_event("joined", "b");
  other.wait_for_event("joined", "a");
  stalled.child().signal(SIGTERM);
  other.wait_for_event("left", "a");
  CHECK(stalled.exit_code() == 0);
}

TEST_CASE(
    "a token file is rejected if it is world-readable, or its token is too short or has spaces") {
  const std::string flag = GENERATE("--control-token-file=", "--control-read-token-file=");
  const auto start_with = [&](const std::string& token, mode_t mode) {
    const key_file file(token);
    REQUIRE(::chmod(file.path().c_str(), mode) == 0);
    const auto ended = run_to_end(
        {LIFERING_AGENT, "--name=a", "--cluster=c", "--bind=127.0.0.1:0", flag + file.path()});
    CHECK(ended.code == 2);
    CHECK_THAT(ended.err, !ContainsSubstring(token));
    return ended.err;
  };
  CHECK_THAT(start_with("short-secret", 0600), ContainsSubstring("16 to 255"));
  CHECK_THAT(start_with(new_key(), 0644), ContainsSubstring("mode 0644"));
  CHECK_THAT(start_with("two words, which are long enough", 0600),
             ContainsSubstring("a single bearer token"));
}
