// Turns seeds into addresses without making the protocol's thread wait.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/endpoint.hpp>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <system_error>
#include <thread>
#include <vector>

#include "base/descriptor.hpp"
#include "base/time.hpp"
#include "net/io.hpp"

namespace lifering::net {

/// Which addresses the member's sockets can reach.
enum class address_families : std::uint8_t { v4, v6, both };

/// Names are looked up on one thread, all at the same time. That thread is started for the first
/// name, so a member whose seeds are IP addresses has none. Call all functions on the executor.
class resolver {
 public:
  /// The most addresses used of one seed. A Kubernetes headless service can have hundreds.
  static constexpr std::size_t addresses_max = 32;

  using handler = std::function<void(const std::string& seed, std::vector<endpoint> addresses,
                                     std::error_code error)>;

  /// `server` is the name server to ask instead of the system's, if any.
  resolver(io::executor executor, address_families families, const std::optional<endpoint>& server,
           handler resolved);

  /// Waits for the thread to end, which doesn't depend on any name server.
  ~resolver();

  /// Calls the handler once on the executor, with addresses or an error, after this has returned.
  void resolve(const std::string& seed_text, base::duration timeout);

  /// Cancels all lookups without waiting. The handler is not called any more.
  void close();

  /// The number of seeds for which the handler has not been called yet.
  std::size_t waiting() const noexcept { return waiting_; }

 private:
  struct request {
    std::string seed_text;
    base::duration timeout;
  };

  void run_lookups();
  void answer(const std::string& seed_text, const std::vector<endpoint>& found,
              std::error_code error);

  const io::executor executor_;
  const address_families families_;
  const std::optional<endpoint> server_;
  std::size_t waiting_ = 0;

  std::mutex mutex_;                   // Guards the next two members.
  std::shared_ptr<handler> resolved_;  // Null after close(). Posted answers hold it weakly.
  std::vector<request> requests_;      // Those that the thread has not taken yet.

  std::optional<base::descriptor> wakeup_;  // An eventfd that interrupts the thread's poll().
  std::thread thread_;
};

}  // namespace lifering::net
