// Internal. Lets a member tell a call that a peer has forwarded from one that a client has marked
// as forwarded. Only members know each other's secrets, which they gossip. A proof doesn't reveal
// the secret, so a handler that leaks its metadata gives away only that one method and key.
#pragma once

#include <lifering/cluster.hpp>
#include <string>
#include <string_view>

namespace lifering::detail {

/// Opens the gossip port, and gossips this member's secret. May be called more than once. Throws as
/// cluster::update() does.
LIFERING_API void publish_forwarding_secret(cluster& self);

/// The proof for a call to the member `recipient`, as visible ASCII. It is empty if that member's
/// secret is not known. Thread-safe.
LIFERING_API std::string forwarding_proof(const cluster& self, std::string_view recipient,
                                          std::string_view method, std::string_view key);

/// Whether `proof` is that for a call to this member. Compares in constant time. Thread-safe.
LIFERING_API bool is_forwarding_proof(const cluster& self, std::string_view proof,
                                      std::string_view method, std::string_view key);

}  // namespace lifering::detail
