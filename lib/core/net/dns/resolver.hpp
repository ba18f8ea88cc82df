// Turns seeds into addresses without making the protocol's thread wait.
#pragma once

#include <cstddef>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <system_error>
#include <vector>

#include "net/dns/name_lookup.hpp"
#include "net/io.hpp"

namespace lifering::net {

/// Resolves seeds asynchronously, all names in parallel. A seed that is an IP address needs no
/// thread. Call all functions on the executor.
class resolver {
 public:
  using handler = std::function<void(const std::string& seed, std::vector<endpoint> addresses,
                                     std::error_code error)>;

  resolver(io::executor executor, const lookup_settings& settings, handler resolved);

  /// Starts to resolve a seed. The handler is called later, on the executor, with the addresses or
  /// an error. If this seed is being resolved already, the handler is called only once for both
  /// requests.
  void resolve(const std::string& seed_text);

  /// Cancels all lookups without waiting. The handler is not called any more.
  void close();

  /// The number of seeds for which the handler has not been called yet.
  std::size_t waiting() const noexcept { return waiting_.size(); }

 private:
  /// Drops the addresses of an IP version that we can't reach, and passes the rest to the handler.
  void deliver(const std::string& seed_text, lookup_result found);

  const io::executor executor_;
  const lookup_settings settings_;
  // Null after close(). Results that are posted to the executor hold a weak_ptr to this handler.
  std::shared_ptr<handler> on_resolved_;
  std::set<std::string> waiting_;  ///< The seeds for which the handler is still to be called.
  std::map<std::string, name_lookup> lookups_;  // The key is the text of the seed.
};

}  // namespace lifering::net
