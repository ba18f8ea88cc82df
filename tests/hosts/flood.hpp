// The contents of a flood: random bytes, well-formed packets, and recorded packets.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "swim/values/message.hpp"
#include "wire/codec.hpp"

namespace lifering_test {

/// Up to 1400 random bytes. Half of the packets start with a valid header.
void append_noise(lifering::base::rng& random, std::vector<std::uint8_t>& packet);

/// Creates packets of unknown senders, which differ from those of members only in the names.
class packet_maker {
 public:
  /// All invented members advertise `address`, and so does the sender. If a name is specified, the
  /// sender impersonates that member.
  packet_maker(std::string cluster, const lifering::endpoint& address,
               std::string impersonated = {}, std::uint64_t epoch = 0);

  /// Sets the address that invented members advertise from now on.
  void move_to(const lifering::endpoint& address) { address_ = address; }

  /// Appends a ping that gossips that many members with new names.
  void append(std::size_t invented, std::vector<std::uint8_t>& packet);

 private:
  lifering::wire::codec codec_;
  lifering::endpoint address_;
  lifering::swim::packet packet_;
  const std::string impersonated_;
  const std::uint64_t epoch_ =
      lifering::swim::make_epoch(1, 1);  ///< The epoch of the invented members.
  std::uint64_t invented_ = 0;
};

/// Captures the IPv4 UDP packets to these ports on loopback. Throws without the privilege to do so.
std::vector<std::vector<std::uint8_t>> record_datagrams(const std::vector<std::uint16_t>& ports,
                                                        std::chrono::milliseconds time);

/// Changes where a recorded packet goes to.
void redirect(std::vector<std::uint8_t>& packet, std::uint16_t port);

}  // namespace lifering_test
