#include "shards/shell/network.hpp"

#include <fcntl.h>
#include <netinet/tcp.h>
#include <time.h>

#include <algorithm>
#include <cstring>

namespace lifering::shards::detail {
namespace {

using asio::ip::tcp;

constexpr duration handshake_timeout = std::chrono::seconds{2};
constexpr std::ptrdiff_t handshakes_max = 128;
constexpr std::size_t connections_max = 3 * nodes_max;
constexpr std::size_t read_size = 64 << 10;
constexpr std::size_t handshake_read_size = 256;  // Until the peer has proved the key.
constexpr std::size_t idle_buffer_max = 2 << 20;

tcp::endpoint to_asio(const endpoint& at) {
  const asio::ip::address_v6 address(at.bytes, at.scope);
  if (at.is_v4()) return {asio::ip::make_address_v4(asio::ip::v4_mapped, address), at.port};
  return {address, at.port};
}

endpoint peer_of(const tcp::socket& socket) {
  std::error_code ignored;
  const auto peer = socket.remote_endpoint(ignored).address();
  return peer.is_v4() ? endpoint::v4(peer.to_v4().to_bytes(), 0)
                      : endpoint{peer.to_v6().to_bytes()};
}

// A connection whose path is broken ends within seconds, so that TCP's growing pauses between
// retransmissions don't outlast a partition.
void configure(tcp::socket& socket) {
  const auto set = [&](int level, int name, int value) {
    ::setsockopt(socket.native_handle(), level, name, &value, sizeof value);
  };
  set(IPPROTO_TCP, TCP_NODELAY, 1);
  set(IPPROTO_TCP, TCP_USER_TIMEOUT, 3000);
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, 10);
  set(IPPROTO_TCP, TCP_KEEPINTVL, 5);
  ::fcntl(socket.native_handle(), F_SETFD, FD_CLOEXEC);
  std::error_code ignored;
  socket.non_blocking(true, ignored);
}

}  // namespace

instant clock_now() noexcept {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return std::chrono::seconds{time.tv_sec} + duration{time.tv_nsec / 1000};
}

struct network::connection {
  connection(tcp::socket opened, const credentials& ours, std::string dialed_address)
      : socket(std::move(opened)),
        dialed(std::move(dialed_address)),
        frames(ours, !dialed.empty()) {}

  tcp::socket socket;
  const std::string dialed;  ///< Empty if it was accepted.
  framing frames;
  const instant began = clock_now();
  std::vector<char> input;
  std::size_t filled = 0;
  std::size_t written = 0;
  bool blocked = false;  ///< Waits until the socket takes more.
  bool closed = false;
};

network::network(asio::io_context& io, const endpoint& bind, base::allow_list allow,
                 const credentials& ours, listener& events)
    : io_(io), allow_(std::move(allow)), ours_(ours), events_(events), acceptor_(io) {
  try {
    acceptor_ = tcp::acceptor(io, to_asio(bind));
  } catch (const std::system_error& error) {
    const bool in_use = error.code() == asio::error::address_in_use;
    throw_if(problem{
        in_use ? errc::address_in_use : errc::invalid_address,
        "can't listen for other nodes on " + bind.to_string() + ": " + error.code().message()});
  }
  ::fcntl(acceptor_.native_handle(), F_SETFD, FD_CLOEXEC);
}

void network::accept() {
  accepting_ = true;
  acceptor_.async_accept([this](std::error_code error, tcp::socket socket) {
    accepting_ = false;
    if (error || !acceptor_.is_open()) return;  // Out of descriptors: maintain() tries again.
    if (!allow_.allows(peer_of(socket))) return accept();
    const auto unproven = [](auto& each) { return each->dialed.empty() && !each->frames.peer(); };
    if (std::ranges::count_if(connections_, unproven) == handshakes_max) {
      close(*std::ranges::find_if(connections_, unproven));
    }
    if (connections_.size() < connections_max) {
      configure(socket);
      read(connections_.emplace_back(std::make_shared<connection>(std::move(socket), ours_, "")));
    }
    accept();
  });
}

void network::maintain(std::set<std::string> addresses) {
  wanted_ = std::move(addresses);
  const instant now = clock_now();
  for (const connection_ptr& link : std::vector(connections_.begin(), connections_.end())) {
    const bool overdue = link->frames.peer() == 0 && now > link->began + handshake_timeout;
    const bool unwanted = !link->dialed.empty() && !wanted_.contains(link->dialed);
    if (overdue && wanted_.contains(link->dialed)) {
      events_.on_fault("the node at " + link->dialed +
                       " doesn't answer; it is frozen, cut off, or behind a firewall");
    }
    if (overdue || unwanted || !link->frames.key_is_current()) close(link);
  }
  if (!accepting_) accept();
  dial_missing();
}

void network::dial_missing() {
  std::set<std::string> missing = wanted_;
  for (const connection_ptr& link : connections_)
    missing.erase(link->dialed);
  for (const std::string& address : missing) {
    const auto target = endpoint::parse(address);
    if (!target) continue;
    const auto link = std::make_shared<connection>(tcp::socket(io_), ours_, address);
    connections_.push_back(link);
    link->socket.async_connect(to_asio(*target), [this, link](std::error_code error) {
      if (link->closed) return;
      if (error == asio::error::connection_refused) events_.on_refused(link->dialed, link->began);
      if (error) return close(link);
      configure(link->socket);
      read(link);
      write(link);
    });
  }
}

void network::read(const connection_ptr& link) {
  if (link->filled == 0 && link->input.size() > idle_buffer_max) link->input = std::vector<char>();
  const std::size_t room = link->frames.peer() == 0 ? handshake_read_size : read_size;
  link->input.resize(std::max(link->input.size(), link->filled + room));
  link->socket.async_read_some(asio::buffer(link->input) + link->filled,
                               [this, link](std::error_code error, std::size_t size) {
                                 if (error || link->closed) return close(link);
                                 on_read(link, size);
                               });
}

void network::on_read(const connection_ptr& link, std::size_t size) {
  const bool in_handshake = link->frames.peer() == 0;
  link->filled += size;
  received_.clear();
  const std::size_t used = link->frames.consume({link->input.data(), link->filled}, received_);
  link->filled -= used;
  if (used != 0) std::memmove(link->input.data(), link->input.data() + used, link->filled);
  if (in_handshake) write(link);
  if (!link->frames.fault().empty()) {
    std::error_code ignored;
    const auto host = link->socket.remote_endpoint(ignored).address().to_string();
    events_.on_fault("closed a connection with " + (link->dialed.empty() ? host : link->dialed) +
                     ": " + link->frames.fault());
    close(link);
  }
  if (link->closed) return;

  const session_id peer = link->frames.peer();
  if (in_handshake && peer != 0) {
    if (link->dialed.empty()) {
      incoming_[peer] = link;
      dial_missing();  // A node that has just started needs our answers.
    } else if (outgoing_.emplace(peer, link).second) {
      events_.on_connected(peer);
    } else {
      return close(link);  // Two addresses lead to one node.
    }
  }
  if (!received_.empty()) events_.on_messages(peer, received_);
  read(link);
}

void network::send(session_id to, const message& what) {
  const auto& links = what.is_heartbeat() && incoming_.contains(to) ? incoming_ : outgoing_;
  if (const auto found = links.find(to); found != links.end()) found->second->frames.send(what);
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
  std::error_code error;
  link->written += link->socket.write_some(asio::buffer(bytes) + link->written, error);
  if (error && error != asio::error::would_block) return close(link);
  if (link->written > bytes.size() / 2) bytes.erase(0, std::exchange(link->written, 0));
  if (bytes.empty()) {
    if (bytes.capacity() > idle_buffer_max) bytes.shrink_to_fit();
    return;
  }
  link->blocked = true;
  link->socket.async_wait(tcp::socket::wait_write, [this, link](std::error_code) {
    link->blocked = false;
    write(link);
  });
}

void network::close(connection_ptr link) {
  if (std::exchange(link->closed, true)) return;
  std::error_code ignored;
  link->socket.close(ignored);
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
  std::error_code ignored;
  acceptor_.close(ignored);
  close_connections();
}

}  // namespace lifering::shards::detail
