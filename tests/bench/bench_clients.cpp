// How fast one member notifies many clients of a change, and what that costs the member.
//
//     bench_clients [CLIENTS [MEMBERS]]        by default 1000 and 5
//
// The member that serves is a separate process. This process has the other members and the
// ring_clients. A change is a drain or its end, and its time runs until the last client has the new
// ring, so it includes the gossip. Meanwhile a probe keeps polling the member's /ready.
#include <arpa/inet.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <lifering/cluster.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <thread>

namespace {

using namespace std::chrono_literals;
using std::chrono::steady_clock;

constexpr std::uint16_t control_port = 27947;
const std::string control = "127.0.0.1:" + std::to_string(control_port);
const std::string seed = "127.0.0.1:27946";

lifering::options member_options(std::size_t number) {
  return {.name = "member-" + std::to_string(number),
          .cluster = "bench",
          .bind = number == 0 ? seed : "127.0.0.1:0",
          .seeds = {seed},
          .level = lifering::log_level::error};
}

double milliseconds_since(steady_clock::time_point start) {
  return std::chrono::duration<double, std::milli>(steady_clock::now() - start).count();
}

double cpu_milliseconds(pid_t process) {
  clockid_t clock{};
  timespec used{};
  ::clock_getcpuclockid(process, &clock);
  ::clock_gettime(clock, &used);
  return static_cast<double>(used.tv_sec) * 1e3 + static_cast<double>(used.tv_nsec) / 1e6;
}

double time_of_probe() {
  const auto start = steady_clock::now();
  const int socket = ::socket(AF_INET, SOCK_STREAM, 0);
  const sockaddr_in to{AF_INET, htons(control_port), {htonl(INADDR_LOOPBACK)}, {}};
  constexpr std::string_view request = "GET /ready HTTP/1.0\r\n\r\n";
  char response[12];
  if (::connect(socket, reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0 ||
      ::send(socket, request.data(), request.size(), MSG_NOSIGNAL) < 0 ||
      ::recv(socket, response, sizeof response, MSG_WAITALL) != sizeof response ||
      response[9] != '2')
    std::puts("a probe failed");
  ::close(socket);
  return milliseconds_since(start);
}

void expect(const std::function<bool()>& condition) {
  if (lifering::testing::eventually(condition)) return;
  std::puts("gave up waiting");
  std::fflush(stdout);
  std::_Exit(1);
}

void measure(pid_t server, std::size_t client_count, std::size_t member_count) {
  std::list<lifering::cluster> members;
  for (std::size_t i = 1; i < member_count; ++i)
    members.emplace_back(member_options(i)).serve();
  auto& changing = members.back();
  std::list<lifering::ring_client> clients;
  for (std::size_t i = 0; i < client_count; ++i)
    clients.emplace_back(lifering::ring_client_options{.members = {control}});
  const auto await_ring_of = [&](std::size_t size) {
    expect([&] {
      const auto has_it = [&](auto& client) {
        const auto ring = client.ring();
        return ring.members().size() == size;
      };
      return std::ranges::all_of(clients, has_it);
    });
  };
  await_ring_of(member_count);

  auto used = cpu_milliseconds(server);
  std::this_thread::sleep_for(10s);
  std::printf("at rest, the member uses %.1f %% of a processor\n",
              (cpu_milliseconds(server) - used) / 100);

  std::vector<double> probes;
  std::jthread prober([&](const std::stop_token& stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(10ms))
      probes.push_back(time_of_probe());
  });
  for (int change = 0; change < 10; ++change, std::this_thread::sleep_for(1s)) {
    const auto start = steady_clock::now();
    used = cpu_milliseconds(server);
    const auto used_here = cpu_milliseconds(::getpid());
    change % 2 == 0 ? changing.drain() : changing.serve();
    await_ring_of(member_count - (change % 2 == 0 ? 1 : 0));
    std::printf(
        "%zu clients had the change after %.0f ms; the member computed for %.0f ms, and "
        "this process for %.0f ms\n",
        client_count, milliseconds_since(start), cpu_milliseconds(server) - used,
        cpu_milliseconds(::getpid()) - used_here);
  }
  prober = {};
  std::ranges::sort(probes);
  std::printf("/ready took %.1f ms in the median, and %.1f ms at most\n", probes[probes.size() / 2],
              probes.back());
  std::ifstream status("/proc/" + std::to_string(server) + "/status");
  for (std::string line; std::getline(status, line);)
    if (line.starts_with("VmHWM:")) std::printf("the member's peak memory:%s\n", line.c_str() + 6);

  std::vector<std::string> keys;
  for (int i = 0; i < 4096; ++i)
    keys.push_back("tenant-" + std::to_string(i));
  const auto time_lookups = [&](const char* what, const auto& has_owner) {
    constexpr std::size_t lookups = 20'000'000;
    std::size_t owned = 0;
    const auto start = steady_clock::now();
    for (std::size_t i = 0; i < lookups; ++i)
      if (has_owner(keys[i % 4096])) ++owned;
    std::printf("%s: %.1f ns\n", what,
                milliseconds_since(start) * 1e6 / static_cast<double>(owned));
  };
  const auto in_ring_of = [](const auto& source) {
    return [&source](const std::string& key) {
      const auto ring = source.ring();
      return ring.owner(key) != nullptr;
    };
  };
  time_lookups("a view and a lookup in a client", in_ring_of(clients.front()));
  time_lookups("a view and a lookup in a member", in_ring_of(changing));
  time_lookups("cluster::owner()",
               [&](const std::string& key) { return static_cast<bool>(changing.owner(key)); });
}

}  // namespace

int main(int argc, char** argv) {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = files.rlim_max;
  ::setrlimit(RLIMIT_NOFILE, &files);

  int lifeline[2];  // The server exits when this process closes its end of the pipe.
  if (::pipe(lifeline) != 0) return 1;
  const pid_t server = ::fork();
  ::close(lifeline[server == 0 ? 1 : 0]);
  if (server == 0) {
    auto options = member_options(0);
    options.control = control;
    lifering::cluster member(options);
    member.serve();
    char nothing = 0;
    return static_cast<int>(::read(lifeline[0], &nothing, 1));
  }
  measure(server, argc > 1 ? std::stoul(argv[1]) : 1000,
          argc > 2 ? std::max(std::stoul(argv[2]), 2UL) : 5);
  ::close(lifeline[1]);
  ::waitpid(server, nullptr, 0);
}
