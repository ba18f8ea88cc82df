// The connections between nodes. Runs on one thread.
//
// Two nodes have two connections, and each node sends its messages on the one that it has dialed.
// So nothing has to be resolved when both dial at once. Pings and pongs go the opposite way, on the
// accepted connection, where they never queue behind entries.
//
// Until an accepted connection is believed (see framing.hpp), it is not read beyond the handshake.
// It keeps the handshake's small buffer and its deadline, and the number of such connections is
// limited. So a host that gossip hasn't announced can make us buffer some 100 KiB in all.
#pragma once

#include <asio/io_context.hpp>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/cluster/options.hpp>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/allow_list.hpp"
#include "cache/shell/streams.hpp"
#include "cache/wire/framing.hpp"

namespace lifering::cache_detail {

/// Counts time in which the host was suspended too, as a lease must.
instant clock_now() noexcept;

/// The kernel's timer ticks at least 100 times a second. This allows for a tick that comes late.
inline constexpr duration clock_bound_excess = std::chrono::milliseconds{20};
/// A time that is at most `clock_bound_excess` after clock_now(), and not before it unless the
/// kernel's tick is more than 10 ms late. It costs a quarter as much, because each thread reads the
/// precise clock only once in each tick.
instant clock_bound() noexcept;

class network {
 public:
  /// Never called from within send().
  class listener {
   public:
    virtual void on_connected(session_id to) = 0;
    virtual void on_disconnected(session_id to) = 0;
    virtual void on_refused(const std::string& address, instant dialed) = 0;
    /// We have dialed a node with which we can't form a group, as the text explains.
    virtual void on_incompatible_group(const std::string& difference, bool is_certain) = 0;
    virtual void on_messages(session_id from, std::vector<message>& messages) = 0;
    virtual void on_fault(const std::string& explanation) = 0;

   protected:
    ~listener() = default;
  };

  /// Throws std::system_error if it can't listen there.
  network(asio::io_context& io, const lifering::options& member, const endpoint& bind,
          const credentials& ours, listener& events);

  endpoint address() const { return port_->address(); }

  /// Keeps connections to exactly these addresses, and closes those that are overdue or whose key
  /// is out of use. To be called regularly.
  ///
  /// `fingerprints` are those in the view. They vouch for members that we fail to dial.
  void maintain(std::set<std::string> addresses, std::map<session_id, std::uint64_t> fingerprints);
  void send(session_id to, const message& what);
  /// Sends on the connection that the peer has dialed.
  void send_back(session_id to, const message& what);
  bool has_dialed(session_id to) const { return outgoing_.contains(to); }
  /// From now on, keeps only the connections that we have dialed, for as long as they last.
  void retire();
  void flush();
  void close_connections();
  void stop();

 private:
  struct connection;
  using connection_ptr = std::shared_ptr<connection>;

  void on_accepted(const endpoint& from, std::shared_ptr<stream> accepted);
  void dial_missing();
  void read(const connection_ptr& link);
  void on_read(const connection_ptr& link, std::size_t size);
  void consume(const connection_ptr& link);
  void confirm(const connection_ptr& link);
  void confirm_waiting();
  void write(const connection_ptr& link);
  void close(connection_ptr link);

  const base::allow_list allow_;
  const credentials& ours_;
  listener& events_;
  const std::unique_ptr<stream_port> port_;
  std::set<std::string> wanted_;
  std::map<session_id, std::uint64_t> fingerprints_;
  instant maintained_at_{};
  bool is_retired_ = false;
  std::list<connection_ptr> connections_;          ///< The oldest first.
  std::map<session_id, connection_ptr> outgoing_;  ///< Dialed, and past the handshake.
  std::map<session_id, connection_ptr> incoming_;  ///< The latest that each session has dialed.
  std::vector<message> received_;
};

}  // namespace lifering::cache_detail
