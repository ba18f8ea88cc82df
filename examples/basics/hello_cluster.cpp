// Joins a cluster, prints the owner of each key on stdin, and leaves when stdin ends.
#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>

int main(int argc, char** argv) try {
  if (argc < 3) throw std::invalid_argument("give NAME IP:PORT [SEED...]");
  lifering::options options{.name = argv[1], .cluster = "hello", .bind = argv[2]};
  if (const char* file = std::getenv("LIFERING_KEY_FILE")) {  // Encrypts all traffic.
    options.keys = std::make_shared<lifering::keyring>();
    options.keys->add_file(file).or_throw();
  }
  lifering::cluster cluster(options);
  cluster.start();
  if (argc > 3) cluster.join({argv + 3, argv + argc}).or_throw();
  for (std::string key; std::cin >> key;)
    if (const auto owner = cluster.owner(key)) std::cout << owner->name << std::endl;
  cluster.leave().or_throw();
} catch (const std::exception& error) {
  std::cerr << "hello_cluster: " << error.what() << '\n';
  return 2;
}
