// Changes and reads a second of lifering::tenants, with 32 callers at the holder. bench_tenants.py
// compares them with PostgreSQL alone.
//
//     bench_tenants CONNECTION       reads lines "change|read TENANTS SECONDS", and prints each
//     rate
#include <atomic>
#include <iostream>
#include <latch>
#include <lifering/ownership/postgres.hpp>
#include <lifering/ring/hash.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/postgres.hpp>

namespace {

struct counter final : lifering::tenant {
  explicit counter(std::string_view stored) : count(std::stol('0' + std::string(stored))) {}
  std::string change(std::string_view) override { return std::to_string(++count); }
  std::string read(std::string_view) const override { return encode(); }
  std::string encode() const override { return std::to_string(count); }
  long count;
};

double rate_of(lifering::tenants& counters, bool is_change, unsigned keys, unsigned seconds) {
  constexpr int callers = 32;
  const auto began = std::chrono::steady_clock::now();
  std::atomic<unsigned> answered = 0, next = 0;
  const auto ended = std::make_shared<std::latch>(callers);
  std::function<void()> ask = [&] {
    if (std::chrono::steady_clock::now() > began + std::chrono::seconds(seconds))
      return std::shared_ptr(ended)->count_down();
    const auto done = [&](const lifering::result<std::string>& answer) {
      answer ? void(++answered) : void(std::cerr << answer.message << '\n');
      ask();
    };
    const std::string key = 't' + std::to_string(lifering::mix32(next++) % keys);
    is_change ? counters.change(key, "", done) : counters.read(key, "", done);
  };
  for (int i = 0; i < callers; ++i)
    ask();
  ended->wait();
  return answered / std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count();
}

}  // namespace

int main(int argc, char** argv) {
  const std::string connection = argc == 2 ? argv[1] : "";
  lifering::cluster member({.name = "bench", .cluster = "bench", .bind = "127.0.0.1:0"});
  lifering::tenants counters(member.start(), lifering::postgres_lease_store(connection),
                             lifering::postgres_state_store(connection),
                             lifering::make_tenant<counter>, {.send = [](auto&&...) {}});
  for (int key = 0; key < 1000; ++key)
    counters.change('t' + std::to_string(key), "").or_throw();
  std::string kind;
  for (unsigned keys = 0, seconds = 0; std::cin >> kind >> keys >> seconds;)
    std::cout << rate_of(counters, kind == "change", keys, seconds) << std::endl;
}
