#include "cache/driver/network.hpp"

#include <algorithm>
#include <cstring>
#include <functional>

#include "cache/wire/liveness.hpp"

namespace lifering::cache_detail {
namespace {

/// The limit for all connections: two for each other node, plus a reserve.
constexpr std::size_t max_connections = 3 * max_nodes;
/// The bounds for the size of one read. Most connections carry little, so each starts with a small
/// buffer, which grows only once the peer is authenticated and sends a lot.
constexpr std::size_t min_read_size = 256;
constexpr std::size_t max_read_size = 64 << 10;
/// A buffer that has grown beyond this size is freed as soon as it is empty.
constexpr std::size_t max_idle_buffer = 2 << 20;
/// A connection frees its buffers only when it has sent no large message for this long, since
/// growing large buffers again and again would fragment the heap.
constexpr duration shrink_interval = std::chrono::seconds{5};

/// A message that tests a connection. It has no effect, except that the receiver confirms it.
message keepalive_message() {
  return {0, ack{}};
}

/// A node that listens at a wildcard connects from the same address as gossip. But if it advertises
/// another IP address, its peers may be on another network, so the system chooses.
endpoint wildcard_source(const options& member, const cache_node_options& settings) {
  const endpoint gossip = endpoint::parse(member.bind).value_or(endpoint{});
  endpoint advertised = endpoint::parse(settings.advertise).value_or(gossip);
  advertised.port = gossip.port;
  return advertised == gossip ? gossip : endpoint{};
}

std::span<std::uint8_t> as_bytes(std::span<char> text) {
  return {reinterpret_cast<std::uint8_t*>(text.data()), text.size()};
}

}  // namespace

/// One connection with its buffers.
struct network::connection final : net::connection_user, std::enable_shared_from_this<connection> {
  connection(network& parent, std::unique_ptr<net::connection> made, std::string peer_address,
             bool dials)
      : owner(parent), stream(std::move(made)), address(std::move(peer_address)), dialed(dials) {}

  void connected(std::error_code error) override {
    if (closed) return;
    if (net::io::to_standard(error) == std::errc::connection_refused)
      owner.events_.on_port_closed(address, began);
    if (net::io::to_standard(error) == std::errc::connection_reset) return fail();
    if (error) {
      owner.report_dial_error(address, error);
      return owner.close(shared_from_this());
    }
    deadline = clock_now() + owner.response_timeout_;
    read();
    write();
  }

  void read() {
    if (closed) return;
    if (filled == 0 && (should_shrink || input.size() > max_idle_buffer)) {
      input = std::vector<char>();
      read_size = min_read_size;
      should_shrink = false;
    }
    input.resize(std::max(input.size(), filled + read_size));
    stream->read_some(as_bytes(input).subspan(filled), shared_from_this());
  }

  void read_completed(std::error_code error, std::size_t size) override {
    if (closed) return;
    error ? fail() : owner.on_read(shared_from_this(), size);
  }

  void fail() {
    if (!closed && dialed && frames.peer() == 0) owner.events_.on_handshake_aborted(address, began);
    owner.close(shared_from_this());
  }

  void send(const message& outgoing) {
    peer_liveness.on_sent(outgoing);
    frames.send(outgoing);
  }

  void send_receipt() {
    if (std::exchange(owes_receipt, false)) frames.send_receipt();
  }

  void write() {
    std::string& bytes = frames.output();
    if (bytes.empty() || !in_flight.empty() || closed) return;
    if (bytes.size() > max_read_size) has_sent_large = true;
    const std::size_t taken = stream->try_write(as_bytes(bytes));
    if (taken == bytes.size()) return recycle(bytes);
    std::swap(bytes, in_flight);
    stream->write(as_bytes(in_flight).subspan(taken), shared_from_this());
  }

  void write_completed(std::error_code error, std::size_t) override {
    recycle(in_flight);
    error ? fail() : write();
  }

  /// Empties a buffer for reuse, and frees its memory if it has grown very large.
  static void recycle(std::string& buffer) {
    buffer.clear();
    if (buffer.capacity() > max_idle_buffer) buffer.shrink_to_fit();
  }

  network& owner;
  const std::unique_ptr<net::connection> stream;
  const std::string address;
  const bool dialed;  ///< True if we have dialed, and false if we have accepted.
  framing frames{owner.identity_, dialed};
  liveness peer_liveness;  ///< Tracks whether the peer still confirms our messages.
  const instant began = clock_now();
  /// The connection is closed unless it is authenticated by then.
  instant deadline =
      began + (dialed ? stream_port::connect_timeout : stream_port::authentication_timeout);
  bool owes_receipt = false;  ///< We have read a message that we have yet to confirm to the peer.
  std::vector<char> input;
  std::size_t filled = 0;  ///< The number of bytes in `input` that are yet to be decoded.
  std::size_t read_size = min_read_size;
  bool should_shrink = false;  ///< `input` is replaced by a small buffer when it is next empty.
  std::string in_flight;       ///< The bytes of the asynchronous write in progress.
  /// We have sent a large message in the current `shrink_interval`, so we keep our buffers.
  bool has_sent_large = false;
  bool closed = false;
};

network::network(asio::io_context& io, const lifering::options& member, const endpoint& bind,
                 const credentials& identity, listener& events)
    : identity_(identity),
      events_(events),
      response_timeout_(
          std::max<duration>(3 * liveness::receipt_interval, identity.settings.lease)),
      port_(io, member, bind, "cache_node_options::bind or --peers (default: gossip port + 1000)",
            {std::bind_front(&network::on_accepted, this),
             [this](const std::string& warning) {
               if (!has_left_) events_.on_source_rejected(warning);
             },
             [this](std::error_code error) {
               events_.on_error("failed to accept a connection from another cache node: " +
                                error.message());
             }},
            wildcard_source(member, identity.settings)) {}

void network::on_accepted(std::unique_ptr<net::connection> accepted, const endpoint& from) {
  if (has_left_) return;
  const auto is_unproven = [](auto& at) { return !at->dialed && !at->frames.is_authenticated(); };
  if (std::ranges::count_if(connections_, is_unproven) == stream_port::max_unauthenticated)
    close(*std::ranges::find_if(connections_, is_unproven));
  if (connections_.size() >= max_connections) return;
  connections_.push_back(
      std::make_shared<connection>(*this, std::move(accepted), from.to_string(), false));
  connections_.back()->read();
}

void network::maintain(std::set<std::string> addresses,
                       std::map<node_id, std::uint64_t> commitments) {
  wanted_ = std::move(addresses);
  commitments_ = std::move(commitments);
  authenticate_waiting_connections();
  const instant previous_check = std::exchange(maintained_at_, clock_now());
  for (const connection_ptr& each : all_connections())
    check_connection(each, previous_check);
  dial_missing_peers();
  flush();
}

// Closes the connection if it is unwanted or unresponsive, and otherwise does its periodic work. A
// handshake times out only if its deadline had already passed at the previous check. That gives us
// time to read a response that arrived while our own thread was delayed.
void network::check_connection(const connection_ptr& each, instant previous_check) {
  const auto has_begun = [&](duration interval) {
    return previous_check / interval != maintained_at_ / interval;
  };
  if ((each->dialed && !wanted_.contains(each->address)) || !each->frames.encryption_is_current())
    return close(each);
  if (each->frames.is_authenticated()
          ? each->peer_liveness.is_unresponsive(maintained_at_, response_timeout_)
          : previous_check > each->deadline) {
    if (each->dialed) {
      events_.on_error(
          "the cache node at " + each->address +
          " is not responding; it may be paused, partitioned, or blocked by a firewall");
    }
    return close(each);
  }
  if (each->peer_liveness.is_idle()) each->send(keepalive_message());
  if (has_begun(liveness::receipt_interval)) each->send_receipt();
  if (has_begun(shrink_interval) && !std::exchange(each->has_sent_large, false)) {
    each->should_shrink = true;
    each->frames.release_buffers();
    if (each->in_flight.empty()) each->in_flight.shrink_to_fit();
  }
}

void network::dial_missing_peers() {
  std::set<std::string> missing = wanted_;
  for (const connection_ptr& each : connections_) {
    if (each->dialed) missing.erase(each->address);
  }
  for (const std::string& address : missing) {
    // After an error, such as a lack of descriptors, the next call dials this address again.
    std::error_code error;
    auto stream = port_.make_connection(address, error);
    if (!stream) {
      report_dial_error(address, error);
      continue;
    }
    connections_.push_back(std::make_shared<connection>(*this, std::move(stream), address, true));
    connections_.back()->stream->connect(connections_.back());
  }
}

void network::report_dial_error(const std::string& address, std::error_code error) {
  if (net::is_peer_down(error)) return;
  events_.on_error("failed to connect to the cache node at " + address + ": " + error.message());
}

void network::on_read(const connection_ptr& from, std::size_t size) {
  const bool in_handshake = from->frames.peer() == 0;
  if (size >= from->read_size && from->frames.is_authenticated())
    from->read_size = std::min(4 * from->read_size, max_read_size);
  from->filled += size;
  decode_input(from);
  if (from->closed) return;

  const node_id peer = from->frames.peer();
  const bool has_shaken_hands = in_handshake && peer != 0;
  if (has_shaken_hands && !from->dialed) {
    // A peer has dialed us, so it is up. Dial it now if we haven't yet, because our reports,
    // requests and updates travel only on connections that we have dialed.
    dial_missing_peers();
    return authenticate(from);
  }
  if (has_shaken_hands) {
    // If we have already reached this node at another address, we drop the second connection.
    if (!outgoing_.emplace(peer, from).second) return close(from);
    events_.on_connected(peer);
  }
  if (peer != 0) exchange_receipts(*from);
  if (!received_.empty()) events_.on_messages(peer, received_);
  from->read();
  if (has_shaken_hands) authenticate_waiting_connections();
}

// Decodes the connection's input into `received_`. Closes the connection after an error.
void network::decode_input(const connection_ptr& from) {
  const bool in_handshake = from->frames.peer() == 0;
  received_.clear();
  const std::size_t used = from->frames.consume({from->input.data(), from->filled}, received_);
  from->filled -= used;
  if (used != 0) std::memmove(from->input.data(), from->input.data() + used, from->filled);
  if (in_handshake) from->write();
  const std::string& error = from->frames.error();
  if (error.empty()) return;
  if (from->dialed && from->frames.met_incompatible_group())
    events_.on_incompatible_group(
        "failed to join the cache node at " + from->address + ": " + error,
        from->frames.peer_has_group());
  events_.on_error("closed the connection to peer " + from->address + ": " + error);
  close(from);
}

void network::exchange_receipts(connection& from) {
  // Note whether the peer has shown that this connection works. Normally only a receipt (the peer's
  // confirmation of our messages) shows that. But on a connection that the peer has dialed, the
  // receipt may be queued behind much data, so there any received byte counts.
  if (from.frames.take_receipt() || !from.dialed) from.peer_liveness.on_response();
  from.owes_receipt |= from.filled != 0 || std::ranges::any_of(received_, liveness::needs_receipt);

  // maintain() normally sends our receipts, at intervals. In two cases we send one immediately:
  // - After a leave, because maintain() is no longer called.
  // - For a heartbeat, because the receipt can then share a packet with TCP's acknowledgement.
  const bool has_heartbeat = std::ranges::any_of(received_, &message::is_heartbeat);
  if (has_heartbeat || has_left_) from.send_receipt();
  if (has_left_) from.write();
  // The peer sends heartbeats on the connection that we have dialed, as long as it has that
  // connection. A heartbeat on the other one suggests that ours is broken, so we test ours with a
  // message.
  if (has_heartbeat && !from.dialed) send(from.frames.peer(), keepalive_message());
}

// Authenticates the peer of an accepted connection, and then resumes reading from it. That needs
// the hash of the peer's secret (its commitment), which we know from our own connection to the peer
// or from the group's member list. Until we know it, the connection stays paused.
void network::authenticate(const connection_ptr& waiting) {
  const node_id peer = waiting->frames.peer();
  if (const connection_ptr* dialed = find_or_null(outgoing_, peer))
    waiting->frames.authenticate((*dialed)->frames.commitment());
  if (const auto* known = find_or_null(commitments_, peer)) waiting->frames.authenticate(*known);
  if (!waiting->frames.is_authenticated()) return;
  // If this peer had dialed us before, that connection is probably dead. A test message makes it
  // fail, so that we close it.
  if (const connection_ptr earlier = std::exchange(incoming_[peer], waiting))
    earlier->send(keepalive_message());
  on_read(waiting, 0);
}

void network::authenticate_waiting_connections() {
  for (const connection_ptr& each : all_connections()) {
    if (!each->closed && each->frames.peer() != 0 && !each->frames.is_authenticated())
      authenticate(each);
  }
}

void network::send(node_id to, const message& outgoing) {
  const auto& connections =
      outgoing.is_heartbeat() && incoming_.contains(to) ? incoming_ : outgoing_;
  if (const connection_ptr* found = find_or_null(connections, to)) (*found)->send(outgoing);
}

void network::send_back(node_id to, const message& outgoing) {
  if (const connection_ptr* found = find_or_null(incoming_, to)) (*found)->send(outgoing);
}

std::set<std::string> network::connected_addresses() const {
  std::set<std::string> addresses;
  for (const auto& [id, each] : outgoing_)
    addresses.insert(each->address);
  return addresses;
}

void network::flush() {
  for (const connection_ptr& each : connections_) {
    if (each->frames.peer() != 0) each->write();
  }
}

void network::close(connection_ptr ending) {
  if (std::exchange(ending->closed, true)) return;
  ending->stream->close();
  connections_.remove(ending);
  const auto is_this = [&](const auto& each) { return each.second == ending; };
  std::erase_if(incoming_, is_this);
  if (std::erase_if(outgoing_, is_this) != 0) events_.on_disconnected(ending->frames.peer());
}

void network::close_connections() {
  for (const auto& [id, each] : std::exchange(outgoing_, {})) {
    // Shut down the sending direction first, so that our last message still arrives.
    if (each->in_flight.empty()) each->stream->end_sending();
  }
  while (!connections_.empty())
    close(connections_.front());
}

void network::keep_only_dialed() {
  port_.pending().post([this] {
    has_left_ = true;
    for (const connection_ptr& each : all_connections())
      each->dialed && each->frames.peer() != 0 ? each->send_receipt() : close(each);
    flush();
  });
}

// Closes all connections and the listening port. A transport reports the end of a write only in a
// later iteration of the event loop, so this reposts itself up to `iterations_left` times while our
// last writes are pending.
void network::stop(int iterations_left) {
  port_.pending().post([this, iterations_left] {
    const auto is_writing = [](const connection_ptr& each) { return !each->in_flight.empty(); };
    if (iterations_left > 0 && std::ranges::any_of(connections_, is_writing))
      return stop(iterations_left - 1);
    close_connections();
    port_.close();
  });
}

}  // namespace lifering::cache_detail
