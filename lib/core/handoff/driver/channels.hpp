// The connections of a handoff's links: a secure channel on each lent stream, and one epoll for
// all.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/keyring.hpp>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/system/poller.hpp"
#include "handoff/machine.hpp"
#include "net/lent_stream.hpp"
#include "wire/encryption/secure_channel.hpp"

namespace lifering::handoff_detail {

/// Not thread-safe.
class channels {
 public:
  /// `keys` may be null. Throws std::system_error without file descriptors.
  channels(machine& user, std::shared_ptr<const keyring> keys);
  ~channels() { close_all(); }

  void add_dialed(std::uint64_t id, std::shared_ptr<net::lent_stream> stream, std::uint64_t tag);
  void add_accepted(std::shared_ptr<net::lent_stream> stream);
  /// These ignore a connection that has ended.
  void send(std::uint64_t id, std::string frame);
  void close(std::uint64_t id);
  void close_all();

  /// Passes some of what has arrived to the machine.
  void read();
  /// Writes what the connections take. Returns false if one has ended, which the machine now knows.
  bool write();
  /// Ends the connections whose encryption key may no longer be used.
  void check_keys();

  /// Waits until read() or write() has something to do, or until the poller is interrupted.
  void wait(base::time_point deadline);
  std::shared_ptr<const base::poller> poller() const noexcept { return poller_; }

 private:
  struct channel {
    channel(std::shared_ptr<net::lent_stream> lent, const std::shared_ptr<const keyring>& keys,
            bool dials);

    const std::shared_ptr<net::lent_stream> stream;
    wire::secure_channel frames;
    const bool is_dialed;
    bool has_hello = false;
    std::vector<std::string> early_frames;  ///< They wait for the peer's hello.
    std::string input;
    std::size_t read_size = 4 << 10;
    std::size_t written = 0;    ///< This much of the output.
    std::uint32_t watched = 0;  ///< The events of epoll. 0 if there is no socket to watch.
    bool is_readable = true;
  };

  channel& add(std::uint64_t id, std::shared_ptr<net::lent_stream> stream, bool dials);
  /// Both return false if the connection must end.
  bool read(std::uint64_t id, channel& from);
  bool write(std::uint64_t id, channel& to);
  /// Ends the connections for which `fails` is true, and returns whether there were any.
  bool end_if(auto fails);

  machine& machine_;
  const std::shared_ptr<const keyring> keys_;
  const std::shared_ptr<base::poller> poller_ = std::make_shared<base::poller>();
  std::map<std::uint64_t, channel> channels_;
};

}  // namespace lifering::handoff_detail
