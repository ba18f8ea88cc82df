// Joins a cluster and prints the owner of each key read from stdin. Leaves the cluster at the end
// of the input. Set LIFERING_KEY_FILE to encrypt all traffic.
#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <string>
#include <vector>

int main(int argc, char** argv) try {
  if (argc < 3) {
    std::cerr << "usage: hello_cluster NAME IP:PORT [SEED...]\n";
    return 2;
  }
  const std::vector<std::string> seeds(argv + 3, argv + argc);

  lifering::options options{.name = argv[1], .cluster = "hello", .bind = argv[2]};
  if (const char* key_file = std::getenv("LIFERING_KEY_FILE")) {
    options.keys = std::make_shared<lifering::keyring>();
    options.keys->add_file(key_file).or_throw();
  }

  lifering::cluster cluster(options);
  cluster.start();
  if (!seeds.empty()) cluster.join(seeds).or_throw();

  std::string key;
  while (std::cin >> key) {
    const auto owner = cluster.owner(key);
    if (owner) std::cout << owner->name << std::endl;
  }
  cluster.leave().or_throw();
} catch (const std::exception& error) {
  std::cerr << "hello_cluster: " << error.what() << '\n';
  return 2;
}
