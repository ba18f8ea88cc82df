// Looks up the addresses behind a host name or an SRV name, with the c-ares library.
#pragma once

#include <poll.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <lifering/endpoint.hpp>
#include <memory>
#include <optional>
#include <system_error>
#include <vector>

#include "base/time.hpp"
#include "net/dns/seed.hpp"

struct ares_addrinfo;
struct ares_channeldata;

namespace lifering::net {

/// One lookup. Its owner waits for sockets() with poll(2) and calls advance(), so one thread can
/// run many lookups at once. The object never waits for a name server, but it does read files such
/// as /etc/hosts, so it must not be used on the protocol's thread. Destroying it cancels the
/// lookup.
class name_lookup {
 public:
  /// The most SRV records that are used of one name.
  static constexpr std::size_t hosts_max = 32;

  /// When one host of an SRV name has an address, the other hosts get only this much more time. So
  /// a slow lookup doesn't delay the join; the next attempt to join will look that host up again.
  static constexpr std::chrono::milliseconds patience_for_more{300};

  /// advance() must be called at least this often, because it repeats questions and notices
  /// timeouts.
  static constexpr int poll_milliseconds = 50;

  /// Starts the lookup of `name.host`. If `server` is given, only that name server is asked, and
  /// for exactly that name. Otherwise /etc/hosts and /etc/resolv.conf apply, with its search
  /// domains.
  name_lookup(const seed& name, const std::optional<endpoint>& server, base::duration timeout);
  name_lookup(const name_lookup&) = delete;  // c-ares holds a pointer to this object.
  name_lookup& operator=(const name_lookup&) = delete;

  const std::vector<pollfd>& sockets() const noexcept { return sockets_; }

  /// Handles the answers that have arrived, after waiting for at most so many milliseconds. Returns
  /// true when the lookup is over.
  bool advance(int wait_milliseconds = 0);

  /// The addresses found so far, with their ports. Those of the preferred SRV records come first.
  std::vector<endpoint> addresses() const;

  /// If the lookup is over and there is no address, the reason.
  std::error_code error() const noexcept { return error_; }

 private:
  using clock = std::chrono::steady_clock;

  /// A host whose addresses are looked up: the name itself, or the target of an SRV record.
  struct host {
    name_lookup& owner;
    std::uint16_t port;
    std::vector<endpoint> found{};
  };

  void look_up_host(const char* name, std::uint16_t port);
  void question_ended(int status);

  // The callbacks of c-ares. The first argument is the lookup, or for host_answered() the host.
  static void socket_changed(void* lookup, int socket, int reads, int writes);
  static void host_answered(void* asked, int status, int timeouts, ares_addrinfo* answer);
  static void service_answered(void* lookup, int status, int timeouts, unsigned char* answer,
                               int size);

  clock::time_point deadline_;
  std::deque<host> hosts_;  // A deque, because c-ares holds pointers to its elements.
  std::vector<pollfd> sockets_;
  int open_questions_ = 0;
  std::error_code error_;

  // Declared last, so that it is destroyed first: it then calls the callbacks of open questions.
  std::unique_ptr<ares_channeldata, void (*)(ares_channeldata*)> channel_;
};

}  // namespace lifering::net
