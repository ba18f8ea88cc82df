// The connections between cache nodes, on the streams of lib/core/net. It runs on one thread.
//
// Two nodes have two connections, and each node sends its messages on the one that it has dialed.
// So nothing has to be resolved when both dial concurrently. Pings and pongs go the opposite way,
// on the accepted connection, where they never queue behind entries. liveness.hpp says when a
// connection counts as broken.
//
// Until an accepted connection is authenticated (see framing.hpp), it is not read beyond the
// handshake. It keeps the handshake's small buffer and its deadline, and the number of such
// connections is limited. So a host that gossip hasn't announced can make us buffer only about 100
// KiB in all.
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

#include "cache/driver/stream_port.hpp"
#include "cache/wire/framing.hpp"

namespace lifering::cache_detail {

/// Keeps the connections to the other cache nodes, and sends and receives their messages.
class network {
 public:
  /// Receives the network's events. No function is called from within send().
  class listener {
   public:
    virtual void on_connected(node_id to) = 0;
    virtual void on_disconnected(node_id to) = 0;
    /// The port at `address` is closed. `dialed` is the time at which we began to connect.
    virtual void on_port_closed(const std::string& address, instant dialed) = 0;
    /// A connection that we dialed was accepted, but closed before the handshake was complete. A
    /// proxy does that if the peer is dead, but also if the peer is only unreachable.
    virtual void on_handshake_aborted(const std::string& address, instant dialed) = 0;
    /// We have dialed a node that is incompatible with us, as `difference` explains. `is_certain`
    /// is true if that node is known to belong to a group of cache nodes already.
    virtual void on_incompatible_group(const std::string& difference, bool is_certain) = 0;
    virtual void on_messages(node_id from, std::vector<message>& messages) = 0;
    /// We have closed a connection whose source is outside of `options::allow`.
    virtual void on_source_rejected(const std::string& warning) = 0;
    virtual void on_error(const std::string& explanation) = 0;

   protected:
    ~listener() = default;
  };

  /// Listens at `bind`, and throws std::system_error if that fails.
  network(asio::io_context& io, const lifering::options& member, const endpoint& bind,
          const credentials& identity, listener& events);

  const stream_port& port() const { return port_; }
  /// Begins to accept. From then on, the io_context must run until stop() has had its effect.
  void start() { port_.start(); }

  /// Keeps connections to exactly these addresses. It also closes connections that are
  /// unresponsive, or whose encryption key is no longer in use. To be called regularly.
  ///
  /// A node that dials us proves its identity with a secret. `commitments` has the hash of that
  /// secret for each node of the group, so that we can check the proof.
  void maintain(std::set<std::string> addresses, std::map<node_id, std::uint64_t> commitments);
  void send(node_id to, const message& outgoing);
  /// Sends on the connection that the peer has dialed.
  void send_back(node_id to, const message& outgoing);
  /// Whether we have an established outgoing connection to that node.
  bool has_dialed(node_id to) const { return outgoing_.contains(to); }
  /// The addresses to which we have such a connection.
  std::set<std::string> connected_addresses() const;
  /// Writes the messages that send() and send_back() have buffered.
  void flush();
  void close_connections();

  // The next two functions only post their work to the io_context, so that the caller can still
  // flush() our last messages before the connections close.

  /// For a node that has left its group: closes all connections except the established ones that we
  /// have dialed. The `forwarder` sends this member's remaining requests over those.
  void keep_only_dialed();
  /// Closes all connections and the port, after waiting up to this many iterations of the event
  /// loop for pending writes.
  void stop(int iterations_left = 3);

 private:
  /// One connection with its buffers.
  struct connection;
  using connection_ptr = std::shared_ptr<connection>;

  void on_accepted(std::unique_ptr<net::connection> accepted, const endpoint& from);
  /// Closes the connection if it is unwanted or unresponsive, and otherwise does its periodic work.
  void check_connection(const connection_ptr& each, instant previous_check);
  void dial_missing_peers();
  void report_dial_error(const std::string& address, std::error_code error);
  void on_read(const connection_ptr& from, std::size_t size);
  void decode_input(const connection_ptr& from);
  /// After a read, notes whether the peer has confirmed our messages, and confirms the peer's.
  void exchange_receipts(connection& from);
  /// Verifies the node id of a peer that has dialed us, and then resumes reading from that peer.
  void authenticate(const connection_ptr& waiting);
  /// Retries authenticate() for the accepted connections whose peer isn't verified yet.
  void authenticate_waiting_connections();
  void close(connection_ptr ending);
  std::vector<connection_ptr> all_connections() const {
    return {connections_.begin(), connections_.end()};
  }

  const credentials& identity_;
  listener& events_;  ///< Is told of connections, received messages and errors.
  /// How long a peer may take to respond to a handshake or a message.
  const duration response_timeout_;
  stream_port port_;              ///< Listens on our port, and makes outgoing connections.
  std::set<std::string> wanted_;  ///< The addresses to which we keep a connection.
  /// The hash of each group member's secret, by which we authenticate that member.
  std::map<node_id, std::uint64_t> commitments_;
  /// When maintain() was last called.
  instant maintained_at_{};
  /// This node has left its group, and accepts no more connections.
  bool has_left_ = false;
  std::list<connection_ptr> connections_;  ///< All connections, the oldest first.
  /// The connections that we have dialed, once their handshake is complete.
  std::map<node_id, connection_ptr> outgoing_;
  /// The latest connection that each peer has dialed.
  std::map<node_id, connection_ptr> incoming_;
  /// The messages that were decoded from the latest read.
  std::vector<message> received_;
};

}  // namespace lifering::cache_detail
