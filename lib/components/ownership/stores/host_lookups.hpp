// Looks up the names of a store's servers, on threads that are never joined.
//
// The system's resolver can block for minutes, and can't be canceled. libpq calls it on the
// caller's thread, and libcurl waits for it when a transfer ends. So both get only addresses.
#pragma once

#include <netdb.h>

#include <future>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/threads/thread.hpp"
#include "ownership/stores/support.hpp"

namespace lifering::ownership_detail {

struct host_addresses {
  std::vector<std::string> addresses{};  ///< IP addresses as text, without brackets.
  std::string error{};                   ///< The reason, if there is no address.
  deadline_type expiry{};
};

/// Looks up host names in the background. Each name has at most one lookup running, so a name
/// server that hangs costs only one thread per name. A result that comes too late for one call is
/// used by the next. It is thread-safe.
class host_lookups {
 public:
  /// How often a caller should call take() to see whether a lookup has finished.
  static constexpr std::chrono::milliseconds poll_interval{2};
  static constexpr const char* timeout_text = "DNS lookup timed out";

  /// Returns nothing while the lookup is running; call it again after `poll_interval`. It never
  /// blocks. Each result is returned only once, so every new connection gets current addresses.
  std::optional<host_addresses> take(const std::string& host) {
    if (host_addresses numeric = resolve(host, AI_NUMERICHOST); numeric.error.empty())
      return numeric;
    const base::unique_lock lock(mutex_);
    std::future<host_addresses>& open = lookups_[host];
    if (open.valid()) {
      if (open.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return std::nullopt;
      if (host_addresses found = open.get(); milliseconds_until(found.expiry) > 0) return found;
    }
    try {
      std::packaged_task<host_addresses()> lookup([host] { return resolve(host, 0); });
      std::future<host_addresses> pending = lookup.get_future();
      base::start_thread("lifering-dns", std::move(lookup)).detach();
      open = std::move(pending);
      return std::nullopt;
    } catch (const std::system_error& error) {
      return host_addresses{.error =
                                "failed to start a DNS lookup thread: " + error.code().message()};
    }
  }

 private:
  /// For how long an uncollected DNS result stays usable.
  static constexpr std::chrono::seconds result_lifetime{30};

  // Calls getaddrinfo() directly. base::resolve_host() would omit 127.0.0.1 for "localhost" on an
  // IPv6-only host, and a connection pooler may listen at that address.
  static host_addresses resolve(const std::string& host, int flags) {
    addrinfo hints{}, *first = nullptr;
    hints.ai_flags = flags;
    hints.ai_socktype = SOCK_STREAM;
    const int status = ::getaddrinfo(host.c_str(), nullptr, &hints, &first);
    host_addresses found{.expiry = deadline_after(result_lifetime)};
    if (status != 0) found.error = std::string("DNS lookup failed: ") + ::gai_strerror(status);
    const std::unique_ptr<addrinfo, void (*)(addrinfo*)> list(first, ::freeaddrinfo);
    for (const addrinfo* each = first; each != nullptr; each = each->ai_next) {
      char text[NI_MAXHOST] = "";
      ::getnameinfo(each->ai_addr, each->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST);
      found.addresses.emplace_back(text);
    }
    return found;
  }

  base::mutex mutex_;
  std::map<std::string, std::future<host_addresses>> lookups_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::ownership_detail
