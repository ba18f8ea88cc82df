// One of three members with lifering::tenants and 32 callers. bench_tenants.py compares their rates
// with PostgreSQL alone.
//
//     bench_tenants CONNECTION IP SEED
//
// For each line "change|keyed|read TENANTS SECONDS" it prints the requests a second. A keyed change
// has an idempotency key of 36 bytes, and a response of 300. For "holds" it prints whether this
// member holds the first tenant.
#include <atomic>
#include <iostream>
#include <latch>
#include <lifering/ownership/postgres.hpp>
#include <lifering/tenants.hpp>
#include <lifering/tenants/postgres.hpp>
#include <random>
#include <thread>

namespace {

std::string own_name;

std::mt19937_64& chance() {
  thread_local std::mt19937_64 generator(std::random_device{}());
  return generator;
}

std::string random_digits(std::size_t count) {
  std::string text;
  while (text.size() < count)
    text += std::to_string(chance()());
  return text.substr(0, count);
}

struct counter final : lifering::tenant {
  explicit counter(std::string_view stored) : count(std::stol('0' + std::string(stored))) {}
  lifering::result<std::string> change(std::string_view kind) override {
    ++count;
    return kind == "keyed" ? random_digits(300) : encode();
  }
  lifering::result<std::string> read(std::string_view what) const override {
    return what == "holder" ? own_name : encode();
  }
  std::string encode() const override { return std::to_string(count); }
  long count;
};

double rate_of(lifering::tenants& counters, const std::string& kind, unsigned keys,
               unsigned seconds) {
  constexpr int callers = 32;
  const auto began = std::chrono::steady_clock::now();
  std::atomic<unsigned> responses = 0;
  const auto ended = std::make_shared<std::latch>(callers);
  std::function<void()> send_request = [&] {
    if (std::chrono::steady_clock::now() > began + std::chrono::seconds(seconds))
      return std::shared_ptr(ended)->count_down();
    const auto done = [&](const lifering::result<std::string>& response) {
      response ? void(++responses) : void(std::cerr << response.message() << '\n');
      send_request();
    };
    const std::string key = 't' + std::to_string(chance()() % keys);
    kind == "read" ? counters.read(key, "", done)
                   : counters.change(key, kind, {kind == "keyed" ? random_digits(36) : ""}, done);
  };
  for (int i = 0; i < callers; ++i)
    send_request();
  ended->wait();
  return responses /
         std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 4) return 2;
  own_name = argv[2];
  lifering::cluster member({.name = own_name,
                            .cluster = "bench",
                            .bind = own_name + ":7946",
                            .seeds = {argv[3]},
                            .level = lifering::log_level::error});
  lifering::tenants counters(member.start(), lifering::postgres_lease_store(argv[1]),
                             lifering::postgres_state_store(argv[1]),
                             lifering::make_tenant<counter>);
  const auto is_settled = [](const lifering::ownership_status& now) {
    return now.balanced && now.members == 3 && now.shards > 0 && now.shards < 7200;
  };
  while (!is_settled(counters.status().ownership))
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  unsigned keys = 0, seconds = 0;
  for (std::string kind; std::cin >> kind;) {
    if (kind == "holds")
      std::cout << (counters.read("t0", "holder").or_throw() == own_name) << std::endl;
    else if (std::cin >> keys >> seconds)
      std::cout << rate_of(counters, kind, keys, seconds) << std::endl;
  }
}
