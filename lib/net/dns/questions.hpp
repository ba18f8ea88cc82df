// The questions that a lookup asks. Each function blocks, so name_lookup calls it on a thread.
//
// Host names go to the system's getaddrinfo(), so that we find whatever other programs find, with
// any resolv.conf and any module of nsswitch.conf. The library c-ares does only what that can't: it
// reads SRV records, and asks a name server that the application has chosen.
#pragma once

#include <sys/socket.h>

#include <atomic>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <optional>
#include <string>
#include <system_error>
#include <vector>

#include "base/time.hpp"

namespace lifering::net {

struct lookup_settings {
  /// If given, only this name server is asked, and for exactly the name, without search domains.
  std::optional<endpoint> server{};
  /// For each question of c-ares. The system's resolver has its own limits, in /etc/resolv.conf.
  base::duration timeout = std::chrono::seconds(10);
  /// The addresses that the member's sockets can reach: AF_INET, AF_INET6, or AF_UNSPEC for both.
  int family = AF_UNSPEC;
};

struct lookup_result {
  std::vector<endpoint> addresses{};
  std::error_code error{};  ///< The reason, if there is no address.
};

struct service_target {
  std::string host;
  std::uint16_t port = 0;
  friend auto operator<=>(const service_target&, const service_target&) = default;
};

struct service_result {
  std::vector<service_target> targets{};  ///< The preferred come first.
  std::error_code error{};                ///< The reason, if there is no target.
};

// Setting `canceled` ends a question of c-ares within 50 ms, but not one of the system's resolver.

lookup_result ask_for_host(const std::string& host, std::uint16_t port,
                           const lookup_settings& settings, const std::atomic<bool>& canceled);

/// For the target of an SRV record, which is an absolute name that no search domain may catch.
lookup_result ask_for_target(const service_target& target, const lookup_settings& settings,
                             const std::atomic<bool>& canceled);

service_result ask_for_service(const std::string& name, const lookup_settings& settings,
                               const std::atomic<bool>& canceled);

}  // namespace lifering::net
