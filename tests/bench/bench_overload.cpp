// One of two members with lifering::tenants. bench_overload.py overloads the one that holds all
// tenants, through the other.
//
//     bench_overload CONNECTION IP SEED
//
// The member whose IP is SEED is the holder. For each line "TENANTS CPU_US RATE TIMEOUT_MS SECONDS"
// the other member sends changes at that rate, whether or not they are served. Each change computes
// for CPU_US microseconds. It then prints one line for each change: its result, and the seconds at
// which it began and ended. An empty line follows.
#include <time.h>

#include <iostream>
#include <latch>
#include <lifering/ownership/postgres.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/postgres.hpp>
#include <random>
#include <thread>
#include <vector>

namespace {

using namespace std::chrono_literals;
using clock_type = std::chrono::steady_clock;

std::chrono::nanoseconds thread_cpu_time() {
  timespec used{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

struct counter final : lifering::tenant {
  explicit counter(std::string_view stored) : count(std::stol('0' + std::string(stored))) {}
  lifering::result<std::string> change(std::string_view cpu_us) override {
    const auto end = thread_cpu_time() + 1us * std::stol(std::string(cpu_us));
    while (thread_cpu_time() < end) {
    }
    return std::to_string(++count);
  }
  lifering::result<std::string> read(std::string_view) const override { return encode(); }
  std::string encode() const override { return std::to_string(count); }
  long count;
};

struct load {
  unsigned tenants = 0;
  std::string cpu_us;
  unsigned rate = 0, timeout_ms = 0, seconds = 0;
};

void send(lifering::tenants& counters, const load& wanted) {
  struct sample {
    std::error_code error;
    std::chrono::duration<double> began, ended;
  };
  std::vector<sample> samples(std::size_t{wanted.rate} * wanted.seconds);
  const auto pending = std::make_shared<std::latch>(std::ssize(samples));
  std::mt19937_64 random(std::random_device{}());
  const clock_type::time_point start = clock_type::now();
  for (long sent = 0; sample & each : samples) {
    std::this_thread::sleep_until(start + 1'000'000us * sent++ / wanted.rate);
    each.began = clock_type::now() - start;
    counters.change(std::to_string(random() % wanted.tenants), wanted.cpu_us,
                    {.timeout = 1ms * wanted.timeout_ms},
                    [&each, start, pending](const lifering::result<std::string>& got) {
                      each = {got.error(), each.began, clock_type::now() - start};
                      pending->count_down();
                    });
  }
  pending->wait();
  for (const auto& [error, began, ended] : samples) {
    const char* const name = !error ? "ok" : error == lifering::errc::busy ? "busy" : "other";
    std::cout << name << ' ' << began.count() << ' ' << ended.count() << '\n';
  }
  std::cout << std::endl;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 4) return 2;
  const std::string ip = argv[2], seed = argv[3];
  lifering::cluster member({.name = ip,
                            .cluster = "bench",
                            .bind = ip + ":7946",
                            .seeds = {seed},
                            .weight = ip == seed ? 1 : 0,
                            .level = lifering::log_level::error});
  lifering::tenants counters(member.start(), lifering::postgres_lease_store(argv[1]),
                             lifering::postgres_state_store(argv[1]),
                             lifering::make_tenant<counter>);
  counters.read("first", "", {.timeout = 60s}).or_throw();
  for (load next;
       std::cin >> next.tenants >> next.cpu_us >> next.rate >> next.timeout_ms >> next.seconds;)
    send(counters, next);
}
