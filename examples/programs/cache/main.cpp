// lifering-cache: any number of instances act as one memcached. See README.md.
#include <signal.h>

#include <iostream>
#include <lifering/keyring.hpp>
#include <lifering/shards.hpp>

#include "arguments.hpp"
#include "items.hpp"
#include "server.hpp"

namespace {

using namespace std::chrono_literals;

constexpr auto join_timeout = 3s;
constexpr auto hand_over_timeout = 60s;

/// Blocks the signals that we handle. Threads that start later inherit that.
sigset_t block_signals() {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int each : {SIGTERM, SIGINT, SIGHUP})
    sigaddset(&signals, each);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  return signals;
}

/// Handles a signal that arrives within `wait`, which is under a second. False if we are to leave.
bool carries_on(const lifering::cluster& cluster, const sigset_t& signals,
                std::chrono::nanoseconds wait) {
  const timespec timeout{0, static_cast<long>(wait.count())};
  const int signal = sigtimedwait(&signals, nullptr, &timeout);
  if (const auto& keys = cluster.settings().keys; keys && signal == SIGHUP) {
    if (const auto problem = keys->reload()) std::cerr << problem->text << '\n';
  }
  if (!cluster.running()) throw std::system_error(lifering::errc::name_in_use);
  return signal != SIGTERM && signal != SIGINT &&
         cluster.self().state != lifering::member_state::left;
}

void join(lifering::cluster& cluster, const std::vector<std::string>& seeds) {
  if (seeds.empty() && cluster.settings().peers_file.empty()) return;
  std::error_code error;
  cluster.join(seeds, error, join_timeout);
  // The first instance finds no seed. After a refusal, serving alone would hide the mistake.
  if (error && error != lifering::errc::no_seed_answered) {
    throw std::system_error(error, "can't join");
  }
}

int run(const memcache::arguments& given) {
  const sigset_t signals = block_signals();
  lifering::cluster cluster(given.member);
  cluster.report_service("clients", lifering::service_report{.available = false});
  cluster.start();
  memcache::item_store items(given.memory);
  lifering::shards::node node(cluster, items, given.node);
  {
    memcache::server clients(given.clients, given.threads, node, items, given.memory);
    join(cluster, given.seeds);
    for (bool ready = false; carries_on(cluster, signals, ready ? 500ms : 0ms);) {
      if (ready || !node.wait_balanced(200ms)) continue;
      clients.start();
      cluster.report_service("clients", std::nullopt);
      std::cout << "ready" << std::endl;
      ready = true;
    }
  }
  const bool handed_over = node.leave(hand_over_timeout);
  if (!handed_over) std::cerr << "lifering-cache: not all entries were handed over\n";
  std::error_code ignored;  // Peers that miss the leave find the port closed.
  cluster.leave(ignored, 2s);
  return handed_over ? 0 : 1;
}

/// The codes of lifering-agent.
int exit_code(const std::exception& error, bool has_valid_options) {
  using lifering::errc;
  const auto* coded = dynamic_cast<const std::system_error*>(&error);
  const auto code = coded != nullptr ? coded->code() : std::error_code();
  if (code == std::errc::no_such_file_or_directory) return 75;
  if (!has_valid_options) return 2;
  if (code == errc::name_in_use) return 76;
  return code == errc::address_in_use || code == errc::invalid_address ||
                 code == asio::error::address_in_use
             ? 75
             : 1;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc == 2 && std::string_view(argv[1]) == "--help") {
    std::cout << memcache::usage;
    return 0;
  }
  std::optional<memcache::arguments> given;
  try {
    given = memcache::read_arguments({argv + 1, argv + argc});
    return run(*given);
  } catch (const std::exception& error) {
    std::cerr << "lifering-cache: " << error.what() << '\n';
    return exit_code(error, given.has_value());
  }
}
