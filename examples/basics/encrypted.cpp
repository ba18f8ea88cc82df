// Shows that only members with the cluster's encryption key can join it.
#include <array>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <string>

std::string new_key() {
  std::array<char, lifering::key_text_size> text{};
  lifering::generate_key(text);
  return {text.begin(), text.end()};
}

lifering::options with_key(lifering::options options, const std::string& key) {
  options.keyring = std::make_shared<lifering::keyring>();
  options.keyring->add(key);  // In production: options.keyring->add_file(path).or_throw();
  return options;
}

int main() {
  lifering::testing::network network;
  const std::string key = new_key();
  lifering::cluster a(with_key(network.options("a"), key));
  lifering::cluster b(with_key(network.options("b"), key));
  lifering::cluster intruder(with_key(network.options("intruder"), new_key()));
  a.start().or_throw();

  std::cout << "b was " << (b.start() ? "admitted" : "rejected") << '\n';
  const auto attempt = intruder.start();
  std::cout << "the intruder was " << (attempt ? "admitted" : "rejected") << '\n';
}
