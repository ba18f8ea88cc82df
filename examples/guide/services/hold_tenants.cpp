#include <atomic>
#include <chrono>
#include <filesystem>
#include <iostream>
#include <lifering/ownership.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <memory>
#include <random>
#include <string>

using namespace std::chrono_literals;
using counter = std::shared_ptr<std::atomic<int>>;  // A tenant's state in memory.

std::atomic<int> database = 40;  // Stands for the tenant's row in your database.

// One instance of your service.
struct instance {
  instance(const lifering::options& options, const std::string& lease_folder) : cluster(options) {
    lifering::ownership_handlers handlers;
    handlers.acquire = [name = options.name](const lifering::tenure& held) {
      held.state() = std::make_shared<std::atomic<int>>(database.load());
      std::cout << name << " loads " << held.key() << ": " << database << '\n';
    };
    handlers.release = [name = options.name](const lifering::tenure& held) {
      database = held.get<counter>()->load();
      std::cout << name << " stores " << held.key() << ": " << database << '\n';
    };
    handlers.lose = [](const lifering::tenure&) {};  // Stop the tenant's work, and don't write.
    handlers.pause = handlers.resume = [](const lifering::tenure&) {};  // Keep it in an outage.

    cluster.start();
    tenants = std::make_unique<lifering::ownership>(
        cluster, lifering::file_lease_store(lease_folder), handlers);
  }

  lifering::cluster cluster;
  std::unique_ptr<lifering::ownership> tenants;
};

std::map<std::string, instance> instances;

// Handles a request that has arrived at one instance. A real service forwards by HTTP or RPC.
std::string count_visit(const std::string& at, const std::string& tenant, int hops_left = 4) {
  const auto entered = instances.at(at).tenants->enter(tenant, 60s);
  if (!entered) return "try again: " + entered.message;

  const auto& [guard, holder] = entered.value;
  if (holder) return hops_left > 0 ? count_visit(holder->name, tenant, hops_left - 1) : "try again";

  const int visits = ++*guard->get<counter>();
  return guard->valid() ? at + " counts visit " + std::to_string(visits) : "try again";
}

int main() {
  lifering::testing::network network;
  const auto folder =
      std::filesystem::temp_directory_path() / ("leases-" + std::to_string(std::random_device{}()));
  for (const char* name : {"a", "b", "c"}) {
    auto options = network.options(name);
    options.protocol.tolerated_outage = 30s;  // The long timeouts are only for a busy machine.
    instances.try_emplace(name, options, folder);
  }
  for (auto& [name, each] : instances)
    each.tenants->wait_balanced(60s).or_throw();

  std::cout << count_visit("b", "acme") + '\n';
  std::cout << count_visit("c", "acme") + '\n';

  std::cout << "a leaves\n";
  instances.at("a").cluster.leave(60s).or_throw();
  instances.erase("a");
  std::cout << count_visit("b", "acme") + '\n';

  std::cout << "the others stop\n";
  instances.clear();
  std::filesystem::remove_all(folder);
}
