// Finds the addresses of seeds.
//
// getaddrinfo() blocks and can't be canceled. Asio's resolver would look names up one after the
// other, and destroying its io_context would wait for the slowest. So each lookup gets a detached
// thread, up to a limit, and results that come after close() are dropped.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/endpoint.hpp>
#include <map>
#include <memory>
#include <string>
#include <system_error>
#include <vector>

#include "base/time.hpp"
#include "net/dns/name_service.hpp"
#include "net/dns/seed.hpp"
#include "net/io.hpp"
#include "net/operations.hpp"

namespace lifering::net {

/// Which addresses the member's sockets can reach.
enum class address_families : std::uint8_t { v4, v6, both };

class resolver {
 public:
  /// The most addresses used of one seed, which may be a Kubernetes headless service.
  static constexpr std::size_t addresses_max = 32;

  /// Threads at once; further names wait for one of them.
  static constexpr std::size_t threads_max = 32;

  using handler = std::function<void(const std::string& seed, std::vector<endpoint> addresses,
                                     std::error_code error)>;

  /// Once one SRV target has resolved, how much longer the others are waited for.
  static constexpr std::chrono::milliseconds patience_for_more{300};

  /// The blocking lookups. They are called on several threads, possibly after the resolver is gone.
  struct lookups {
    std::function<std::error_code(const std::string& host, std::vector<endpoint>& out)> host;
    std::function<std::error_code(const std::string& name, std::vector<service_host>& out)> service;
  };

  resolver(io::executor executor, address_families families, operations& pending, handler resolved,
           lookups look_up);
  resolver(io::executor executor, address_families families, operations& pending, handler resolved,
           const name_service& names);
  resolver(const resolver&) = delete;
  resolver& operator=(const resolver&) = delete;
  ~resolver();

  /// Calls the handler once, never from within this call, with addresses or an error.
  void resolve(const std::string& seed_text, base::duration deadline);

  /// The handler isn't called any more.
  void close();

  /// The number of seeds being looked up.
  std::size_t waiting() const noexcept { return requests_.size(); }

 private:
  struct lookup_job;
  struct request;
  struct lookup_state;

  void answer_later(const std::string& seed_text, std::vector<endpoint> addresses,
                    std::error_code error);
  void ask_thread(lookup_job asked);
  void found_service(std::uint64_t id, const std::vector<service_host>& hosts,
                     std::error_code error);
  void found_host(std::uint64_t id, std::size_t part, std::vector<endpoint> found,
                  std::error_code error);
  void answer(std::uint64_t id, std::error_code error);
  void timed_out(std::uint64_t id);
  bool is_reachable(const endpoint& address) const noexcept;
  static void work(const std::shared_ptr<lookup_state>& shared);

  io::executor executor_;
  const address_families families_;
  operations& pending_;
  handler resolved_;
  std::map<std::uint64_t, request> requests_;
  std::uint64_t next_id_ = 0;
  std::shared_ptr<lookup_state> shared_;
};

}  // namespace lifering::net
