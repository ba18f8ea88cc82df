#include "cache/shell/network.hpp"

#include <time.h>

#include <algorithm>
#include <cstring>
#include <functional>

#include "base/system.hpp"

namespace lifering::cache_detail {
namespace {

/// Short, so that we find a host soon after a partition has healed.
constexpr duration connect_timeout = std::chrono::seconds{2};
/// Long, because a peer that has accepted the connection is there, and dialing it again would only
/// add to its load.
constexpr duration handshake_timeout = std::chrono::seconds{20};
constexpr std::ptrdiff_t handshakes_max = 128;
constexpr std::size_t connections_max = 3 * nodes_max;
/// A node has two connections to every other, and most of them carry little. So a connection reads
/// more at a time only while it is busy, and once its peer is believed.
constexpr std::size_t read_size_min = 256;
constexpr std::size_t read_size_max = 64 << 10;
constexpr std::size_t idle_buffer_max = 2 << 20;
/// A connection gives its buffers back when it has sent no large message for this long. Growing
/// large buffers again and again would fragment the heap.
constexpr duration shrink_interval = std::chrono::seconds{5};

}  // namespace

instant clock_now() noexcept {
  return std::chrono::floor<duration>(base::boot_time().time_since_epoch());
}

instant clock_bound() noexcept {
  thread_local timespec last_tick{};
  thread_local instant bound{};
  // This is the only coarse clock that also shows a suspend of the host. That it can be set does no
  // harm, since we only ask whether it has changed.
  timespec this_tick{};
  ::clock_gettime(CLOCK_REALTIME_COARSE, &this_tick);
  if (this_tick.tv_nsec != last_tick.tv_nsec || this_tick.tv_sec != last_tick.tv_sec) {
    last_tick = this_tick;
    bound = clock_now() + clock_bound_excess;
  }
  return bound;
}

struct network::connection {
  connection(const credentials& ours, std::string peer_address, bool dials)
      : address(std::move(peer_address)), dialed(dials), frames(ours, dials) {}

  const std::string address;
  const bool dialed;  ///< Otherwise it was accepted.
  std::shared_ptr<stream> bytes;
  framing frames;
  const instant began = clock_now();
  instant deadline =
      began + (dialed ? connect_timeout : handshake_timeout);  ///< For the handshake.
  std::vector<char> input;
  std::size_t filled = 0;
  std::size_t read_size = read_size_min;
  bool shrinks = false;  ///< Begins again with a small buffer when `input` is next empty.
  std::size_t written = 0;
  bool has_sent_much = false;  ///< At once, in this `shrink_interval`.
  bool blocked = false;        ///< Waits until the stream takes more.
  bool closed = false;
};

network::network(asio::io_context& io, const lifering::options& member, const endpoint& bind,
                 const credentials& ours, listener& events)
    : allow_(member.allow),
      ours_(ours),
      events_(events),
      port_(open_port(io, member.transport ? member.transport->another_port() : nullptr, bind,
                      std::bind_front(&network::on_accepted, this))) {}

void network::on_accepted(const endpoint& from, std::shared_ptr<stream> accepted) {
  if (is_retired_ || !allow_.allows(from)) return accepted->close();
  const auto unproven = [](auto& each) { return !each->dialed && !each->frames.is_believed(); };
  if (std::ranges::count_if(connections_, unproven) == handshakes_max) {
    close(*std::ranges::find_if(connections_, unproven));
  }
  if (connections_.size() >= connections_max) return accepted->close();
  const auto link = std::make_shared<connection>(ours_, from.to_string(), false);
  link->bytes = std::move(accepted);
  read(connections_.emplace_back(link));
}

void network::maintain(std::set<std::string> addresses,
                       std::map<session_id, std::uint64_t> fingerprints) {
  wanted_ = std::move(addresses);
  fingerprints_ = std::move(fingerprints);
  confirm_waiting();
  // If our own thread is late, an answer may be waiting unread. So deadlines are judged by the time
  // of the previous call, after which we have polled the streams again.
  const instant polled = std::exchange(maintained_at_, clock_now());
  const bool shrinks = polled / shrink_interval != maintained_at_ / shrink_interval;
  for (const connection_ptr& link : std::vector(connections_.begin(), connections_.end())) {
    const bool overdue = !link->frames.is_believed() && polled > link->deadline;
    const bool unwanted = link->dialed && !wanted_.contains(link->address);
    if (overdue && link->dialed && !unwanted) {
      events_.on_fault("the node at " + link->address +
                       " doesn't answer; it is frozen, cut off, or behind a firewall");
    }
    if (shrinks && !std::exchange(link->has_sent_much, false)) {
      link->shrinks = true;
      link->frames.release_buffers();
    }
    if (overdue || unwanted || !link->frames.key_is_current()) close(link);
  }
  port_->listen();
  dial_missing();
}

void network::dial_missing() {
  std::set<std::string> missing = wanted_;
  for (const connection_ptr& link : connections_) {
    if (link->dialed) missing.erase(link->address);
  }
  for (const std::string& address : missing) {
    const auto target = endpoint::parse(address);
    if (!target) continue;
    const auto link = std::make_shared<connection>(ours_, address, true);
    connections_.push_back(link);
    link->bytes = port_->connect(*target, [this, link](std::error_code error) {
      if (link->closed) return;
      if (error == std::errc::connection_refused) events_.on_refused(link->address, link->began);
      if (error) return close(link);
      link->deadline = clock_now() + handshake_timeout;
      read(link);
      write(link);
    });
  }
}

void network::read(const connection_ptr& link) {
  if (link->filled == 0 && (link->shrinks || link->input.size() > idle_buffer_max)) {
    link->input = std::vector<char>();
    link->read_size = read_size_min;
    link->shrinks = false;
  }
  link->input.resize(std::max(link->input.size(), link->filled + link->read_size));
  link->bytes->read_some(std::span(link->input).subspan(link->filled),
                         [this, link](std::error_code error, std::size_t size) {
                           if (error || link->closed) return close(link);
                           on_read(link, size);
                         });
}

void network::on_read(const connection_ptr& link, std::size_t size) {
  const bool in_handshake = link->frames.peer() == 0;
  if (size >= link->read_size && link->frames.is_believed())
    link->read_size = std::min(4 * link->read_size, read_size_max);
  link->filled += size;
  consume(link);
  if (link->closed) return;

  const session_id peer = link->frames.peer();
  const bool has_shaken_hands = in_handshake && peer != 0;
  if (has_shaken_hands && !link->dialed) {
    dial_missing();  // A node that has just started needs our answers.
    return confirm(link);
  }
  if (has_shaken_hands) {
    if (!outgoing_.emplace(peer, link).second) return close(link);  // Two addresses, one node.
    events_.on_connected(peer);
  }
  if (!received_.empty()) events_.on_messages(peer, received_);
  read(link);
  if (has_shaken_hands) confirm_waiting();
}

// Leaves the messages in `received_`. Closes the connection after a fault.
void network::consume(const connection_ptr& link) {
  const bool in_handshake = link->frames.peer() == 0;
  received_.clear();
  const std::size_t used = link->frames.consume({link->input.data(), link->filled}, received_);
  link->filled -= used;
  if (used != 0) std::memmove(link->input.data(), link->input.data() + used, link->filled);
  if (in_handshake) write(link);
  const std::string& fault = link->frames.fault();
  if (fault.empty()) return;
  if (link->dialed && link->frames.met_incompatible_group())
    events_.on_incompatible_group("can't join the node at " + link->address + ": " + fault,
                                  link->frames.peer_has_group());
  events_.on_fault("closed a connection with " + link->address + ": " + fault);
  close(link);
}

// For an accepted connection that waits after its handshake: resumes it if its peer is genuine.
void network::confirm(const connection_ptr& link) {
  const session_id peer = link->frames.peer();
  if (const auto dialed = outgoing_.find(peer); dialed != outgoing_.end())
    link->frames.confirm(dialed->second->frames.fingerprint());
  if (const auto member = fingerprints_.find(peer); member != fingerprints_.end())
    link->frames.confirm(member->second);
  if (!link->frames.is_believed()) return;
  incoming_[peer] = link;
  on_read(link, 0);
}

void network::confirm_waiting() {
  for (const connection_ptr& link : std::vector(connections_.begin(), connections_.end())) {
    if (!link->closed && link->frames.peer() != 0 && !link->frames.is_believed()) confirm(link);
  }
}

void network::send(session_id to, const message& what) {
  const auto& links = what.is_heartbeat() && incoming_.contains(to) ? incoming_ : outgoing_;
  if (const auto found = links.find(to); found != links.end()) found->second->frames.send(what);
}

void network::send_back(session_id to, const message& what) {
  if (const auto found = incoming_.find(to); found != incoming_.end())
    found->second->frames.send(what);
}

void network::retire() {
  is_retired_ = true;
  for (const connection_ptr& link : std::vector(connections_.begin(), connections_.end())) {
    if (!link->dialed || link->frames.peer() == 0) close(link);
  }
}

void network::flush() {
  for (auto each = connections_.begin(); each != connections_.end();) {
    const connection_ptr link = *each++;  // Writing may close it, which erases it from the list.
    if (link->frames.peer() != 0) write(link);
  }
}

void network::write(const connection_ptr& link) {
  std::string& bytes = link->frames.output();
  if (bytes.empty() || link->blocked || link->closed) return;
  if (bytes.size() > read_size_max) link->has_sent_much = true;
  std::error_code error;
  link->written += link->bytes->write_some(std::string_view(bytes).substr(link->written), error);
  if (error) return close(link);
  if (link->written > bytes.size() / 2) bytes.erase(0, std::exchange(link->written, 0));
  if (bytes.empty()) {
    if (bytes.capacity() > idle_buffer_max) bytes.shrink_to_fit();
    return;
  }
  link->blocked = true;
  link->bytes->wait_until_writable([this, link](std::error_code) {
    link->blocked = false;
    write(link);
  });
}

void network::close(connection_ptr link) {
  if (std::exchange(link->closed, true)) return;
  std::exchange(link->bytes, nullptr)->close();
  connections_.remove(link);
  const auto is_this = [&](const auto& each) { return each.second == link; };
  std::erase_if(incoming_, is_this);
  if (std::erase_if(outgoing_, is_this) != 0) events_.on_disconnected(link->frames.peer());
}

void network::close_connections() {
  outgoing_.clear();
  while (!connections_.empty())
    close(connections_.front());
}

void network::stop() {
  close_connections();
  port_->close();
}

}  // namespace lifering::cache_detail
