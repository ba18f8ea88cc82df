// An instance that holds its share of the tenants and prints when its handlers run, for holders.py.
//
//     holder NAME IP:PORT STORE TENANTS SEED...
//
// STORE is as tests/support/members/named_store.hpp reads it. All other options are the defaults.
// It leaves when its standard input ends. Each line of its output is `EVENT TENANT TIME`, in
// seconds of the monotonic clock, which all processes share. It responds to each line of input with
// `requests COUNT TIME`, which counts its calls of the store.
#include <chrono>
#include <cstdio>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/ownership.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

#include "support/members/named_store.hpp"

namespace {

using namespace std::chrono_literals;

constexpr auto warm_up = 50ms;
constexpr auto time_to_store = 10ms;

double now() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

void print(const char* event, const std::string& tenant, double time = now()) {
  std::printf("%s %s %.6f\n", event, tenant.c_str(), time);
  std::fflush(stdout);
}

/// Prints the event `list` for each call of list().
class watched_store final : public lifering::lease_store {
 public:
  using records = lifering::result<std::vector<lifering::lease_record>>;
  using timeout = std::chrono::milliseconds;

  explicit watched_store(const char* name) : store_(lifering_test::named_store(name)) {}

  records list(const std::string& group, timeout time) override {
    print("list", "-");
    return store_->list(group, time);
  }
  records get(const std::string& group, const std::vector<std::string>& keys,
              timeout time) override {
    return store_->get(group, keys, time);
  }
  lifering::result<std::optional<std::string>> write(const std::string& group,
                                                     const lifering::lease_record& record,
                                                     timeout time) override {
    return store_->write(group, record, time);
  }
  lifering::result<bool> erase(const std::string& group, const std::string& key,
                               const std::string& version, timeout time) override {
    return store_->erase(group, key, version, time);
  }

 private:
  const std::shared_ptr<lifering::lease_store> store_;
};

/// The tenants' jobs. All that a job does is to note the last time at which its tenure was valid.
class jobs {
 public:
  void start(const lifering::tenure& held) {
    const std::lock_guard lock(mutex_);
    running_.emplace(held.key(), job{held, now()});
  }

  void stop(const lifering::tenure& held) {
    const std::lock_guard lock(mutex_);
    const auto found = running_.find(held.key());
    found->second.work();
    print("worked", held.key(), found->second.last_valid);
    running_.erase(found);
  }

 private:
  struct job {
    lifering::tenure held;
    double last_valid;

    void work() {
      const double before_check = now();
      if (held.valid()) last_valid = before_check;
    }
  };

  void run(const std::stop_token& stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(50ms)) {
      const std::lock_guard lock(mutex_);
      for (auto& [tenant, each] : running_)
        each.work();
    }
  }

  std::mutex mutex_;
  std::map<std::string, job> running_;
  std::jthread thread_{[this](const std::stop_token& stop) { run(stop); }};
};

}  // namespace

int main(int argc, char** argv) {
  if (argc < 6) {
    std::cerr << "usage: holder NAME IP:PORT STORE TENANTS SEED...\n";
    return 2;
  }
  lifering::options options;
  options.cluster = "holders";
  options.name = argv[1];
  options.bind = argv[2];
  options.allow = {"10.0.0.0/8"};
  options.seeds.assign(argv + 5, argv + argc);
  lifering::cluster cluster(options);
  cluster.serve();

  jobs work;
  const auto acquire = [](const lifering::tenure& held) {
    print("acquiring", held.key());
    std::this_thread::sleep_for(warm_up);
  };
  const auto release = [](const lifering::tenure& held) {
    std::this_thread::sleep_for(time_to_store);
    print("released", held.key());
  };
  const auto start = [&](const lifering::tenure& held) {
    if (held.state().has_value()) print("acquiring", held.key());  // It was paused.
    held.state() = true;
    work.start(held);
    print("acquired", held.key());
  };
  const auto stop = [&](const lifering::tenure& held) {
    work.stop(held);
    if (!held.valid()) print("paused", held.key());
  };
  lifering::ownership tenants(cluster, std::make_shared<watched_store>(argv[3]),
                              {acquire, release, start, stop});
  for (int number = 0; number < std::stoi(argv[4]); ++number)
    tenants.keep_active("tenant-" + std::to_string(number)).or_throw();
  tenants.wait_balanced(2min).or_throw();
  print("balanced", "-");

  for (std::string line; std::getline(std::cin, line);)
    print("requests", std::to_string(tenants.status().store_requests));
  cluster.leave().or_throw();
}
