// A member on an in-memory network, which records its events and its messages.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cluster/facade_support.hpp"
#include "cluster/network/memory_network.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test {

inline lifering::endpoint host_address(std::uint8_t number) {
  return lifering::endpoint::v4({10, 0, 0, number}, 7946);
}

struct memory_member {
  memory_member(const std::shared_ptr<memory_network>& network, std::uint8_t number,
                const std::shared_ptr<lifering::keyring>& keys = {})
      : memory_member(options_of(network, number, keys)) {}

  explicit memory_member(lifering::options options) {
    member.emplace(std::move(options));
    events.attach(*member);
    messenger(*member).on_message([this](const lifering::message& message) {
      const std::lock_guard lock(mutex);
      messages.push_back(message.payload);
    });
    member->serve();
  }

  static lifering::options options_of(const std::shared_ptr<memory_network>& network,
                                      std::uint8_t number,
                                      const std::shared_ptr<lifering::keyring>& keys = {}) {
    auto options = member_options("member-" + std::to_string(number));
    options.transport = network->make_transport(host_address(number));
    options.keyring = keys;
    return options;
  }

  std::ptrdiff_t times_received(const std::string& payload) {
    const std::lock_guard lock(mutex);
    return std::count(messages.begin(), messages.end(), payload);
  }

  event_recorder events;
  std::mutex mutex;
  std::vector<std::string> messages;
  std::optional<lifering::cluster> member;
};

}  // namespace lifering_test
