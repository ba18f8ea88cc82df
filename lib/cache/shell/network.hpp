// The connections between nodes, on the streams of lib/net. Runs on one thread.
//
// Two nodes have two connections, and each node sends its messages on the one that it has dialed.
// So nothing has to be resolved when both dial at once. Pings and pongs go the opposite way, on the
// accepted connection, where they never queue behind entries. liveness.hpp says when a connection
// counts as broken.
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
#include "cache/wire/framing.hpp"
#include "net/carrier.hpp"

namespace lifering::cache_detail {

class network {
 public:
  /// Never called from within send().
  class listener {
   public:
    virtual void on_connected(session_id to) = 0;
    virtual void on_disconnected(session_id to) = 0;
    virtual void on_refused(const std::string& address, instant dialed) = 0;
    /// The connection was accepted, and then ended before the handshake had. That is how a proxy
    /// passes a refusal on, but also any other failure.
    virtual void on_unanswered(const std::string& address, instant dialed) = 0;
    /// We have dialed a node with which we can't form a group, as the text explains.
    virtual void on_incompatible_group(const std::string& difference, bool is_certain) = 0;
    virtual void on_messages(session_id from, std::vector<message>& messages) = 0;
    /// We have closed a connection whose source is outside of `options::allow`.
    virtual void on_turned_away(const endpoint& source) = 0;
    virtual void on_fault(const std::string& explanation) = 0;

   protected:
    ~listener() = default;
  };

  /// Throws std::system_error if it can't listen there.
  network(asio::io_context& io, const lifering::options& member, const endpoint& bind,
          const credentials& ours, listener& events);

  endpoint address() const { return port_->local(); }
  /// Begins to accept. From then on, the io_context must run until stop() has had its effect.
  void start() { port_->start(); }

  /// Keeps connections to exactly these addresses, and closes those that are silent or whose key
  /// is out of use. To be called regularly.
  ///
  /// `fingerprints` are those in the view. They vouch for members that we fail to dial.
  void maintain(std::set<std::string> addresses, std::map<session_id, std::uint64_t> fingerprints);
  void send(session_id to, const message& what);
  /// Sends on the connection that the peer has dialed.
  void send_back(session_id to, const message& what);
  bool has_dialed(session_id to) const { return outgoing_.contains(to); }
  void flush();
  void close_connections();

  // These two act in a later handler, so that the next flush() still sends our last messages.

  /// Keeps only the connections that we have dialed, for as long as they last.
  void retire();
  void stop(int turns_for_writes = 3);

 private:
  struct link;
  using link_ptr = std::shared_ptr<link>;

  void on_accepted(std::unique_ptr<net::connection> accepted, const endpoint& from);
  void supervise(const link_ptr& each, instant polled);
  void dial_missing();
  void on_read(const link_ptr& from, std::size_t size);
  void consume(const link_ptr& from);
  void exchange_receipts(link& from);
  void confirm(const link_ptr& waiting);
  void confirm_waiting();
  void close(link_ptr ending);
  std::vector<link_ptr> all_links() const { return {links_.begin(), links_.end()}; }

  const base::allow_list allow_;
  const credentials& ours_;
  listener& events_;
  /// How long a peer may take to answer a handshake or a message.
  const duration silence_max_;
  const net::io::executor strand_;
  net::pending_operations pending_{strand_};
  net::counters unreported_;
  std::unique_ptr<net::carrier> port_;
  std::set<std::string> wanted_;
  std::map<session_id, std::uint64_t> fingerprints_;
  instant maintained_at_{};
  bool is_retired_ = false;
  std::list<link_ptr> links_;                ///< The oldest first.
  std::map<session_id, link_ptr> outgoing_;  ///< Dialed, and past the handshake.
  std::map<session_id, link_ptr> incoming_;  ///< The latest that each session has dialed.
  std::vector<message> received_;
};

}  // namespace lifering::cache_detail
