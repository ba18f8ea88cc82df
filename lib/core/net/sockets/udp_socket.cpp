#include "net/sockets/udp_socket.hpp"

#include <time.h>  // linux/errqueue.h needs it and doesn't include it

#include <linux/errqueue.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "base/containers/pages.hpp"
#include "net/address.hpp"

namespace lifering::net {
namespace {

// The size that we request for the send and the receive buffer. The system may grant less.
constexpr int requested_buffer_size = 2 << 20;
constexpr std::size_t send_batch_size = 16;
constexpr std::size_t receive_batch_size = 8;
constexpr std::size_t largest_datagram = std::size_t{1} << 16;

// How many batches of datagrams, and how many ICMP errors, we read in one iteration of the event
// loop. The limits keep a flood from starving timers and streams. They must not be too low, or a
// seed with a busy event loop couldn't respond to all joining members in time.
constexpr int max_receive_batches = 32;
constexpr int error_batch_size = 64;

/// Linux reports an ICMP error for an earlier datagram by failing the next send, even if that goes
/// to another peer. So we try each datagram up to this many times.
constexpr int max_send_tries = 3;

/// The number of tries for one datagram while the socket's error queue has ICMP errors. Sends fail
/// until that queue is empty, and an attacker can fill it with forged errors. Each try drains some
/// of them, and this many tries empty even a full queue.
constexpr int max_send_tries_with_icmp = 256;

/// The arguments of one recvmmsg() or sendmmsg().
template <std::size_t Size>
struct message_batch {
  std::array<asio::ip::udp::endpoint, Size> peers;
  std::array<iovec, Size> parts{};
  std::array<mmsghdr, Size> headers{};

  msghdr& prepare(std::size_t i, std::uint8_t* data, std::size_t size) {
    parts[i] = {data, size};
    msghdr& header = headers[i].msg_hdr;
    header.msg_name = peers[i].data();
    header.msg_namelen = static_cast<socklen_t>(peers[i].capacity());
    header.msg_iov = &parts[i];
    header.msg_iovlen = 1;
    return header;
  }
};

struct receive_buffers {
  base::pages<std::uint8_t> bytes{receive_batch_size * largest_datagram,
                                  base::page_allocation::on_demand};
};

/// Enlarges the socket's send or receive buffer, and returns the size that the system has granted.
template <class Option>
int enlarge_buffer(io::udp_socket& socket) {
  std::error_code ignored;
  Option size(requested_buffer_size);
  socket.set_option(size, ignored);
  socket.get_option(size, ignored);
  return size.value();
}

/// Returns the errno value for the ICMP message in an entry of the error queue, or 0 if the entry
/// was not caused by an ICMP message.
std::uint32_t icmp_error_in(msghdr& entry) {
  for (auto* item = CMSG_FIRSTHDR(&entry); item != nullptr; item = CMSG_NXTHDR(&entry, item)) {
    const bool is_error = (item->cmsg_level == IPPROTO_IP && item->cmsg_type == IP_RECVERR) ||
                          (item->cmsg_level == IPPROTO_IPV6 && item->cmsg_type == IPV6_RECVERR);
    if (!is_error) continue;
    sock_extended_err error{};
    std::memcpy(&error, CMSG_DATA(item), sizeof error);
    if (error.ee_origin == SO_EE_ORIGIN_ICMP || error.ee_origin == SO_EE_ORIGIN_ICMP6) {
      return error.ee_errno;
    }
  }
  return 0;
}

}  // namespace

void udp_socket::outbox::clear() {
  if (bytes.capacity() > largest_datagram) *this = {};
  bytes.clear();
  datagrams.clear();
  finished = 0;
}

udp_socket::udp_socket(io::udp_socket bound, const carrier::settings& settings)
    : socket_(std::move(bound)),
      is_v6_(socket_.local_endpoint().address().is_v6()),
      settings_(settings),
      receive_buffer_(enlarge_buffer<io::udp_socket::receive_buffer_size>(socket_)),
      send_buffer_(enlarge_buffer<io::udp_socket::send_buffer_size>(socket_)) {
  // Enable the reporting of ICMP errors, for both IP versions on a dual-stack socket. If this
  // fails, crashes are still detected, only later, by timeouts.
  const int on = 1;
  ::setsockopt(socket_.native_handle(), IPPROTO_IP, IP_RECVERR, &on, sizeof on);
  if (is_v6_) ::setsockopt(socket_.native_handle(), IPPROTO_IPV6, IPV6_RECVERR, &on, sizeof on);
}

void udp_socket::close() {
  std::error_code ignored;
  socket_.close(ignored);
  outbox_.reset();
}

void udp_socket::wait(io::udp_socket::wait_type direction) {
  socket_.async_wait(direction,
                     [this, direction, guard = settings_.pending.begin()](std::error_code) {
                       if (!socket_.is_open()) return;
                       const bool reads = direction == io::udp_socket::wait_read;
                       if (reads) {
                         receive_pending();
                       } else {
                         is_waiting_for_writable_ = false;
                         flush();
                       }
                       settings_.datagrams->batch_ended();
                       if (reads && socket_.is_open()) wait(direction);
                     });
}

void udp_socket::receive_pending() {
  const base::scratch<receive_buffers> buffers;
  const auto data_of = [&](std::size_t i) { return &buffers->bytes[i * largest_datagram]; };
  message_batch<receive_batch_size> batch;
  for (int round = 0; round < max_receive_batches && socket_.is_open(); ++round) {
    for (std::size_t i = 0; i < receive_batch_size; ++i)
      batch.prepare(i, data_of(i), std::min(settings_.max_datagram, largest_datagram));
    const int count = ::recvmmsg(socket_.native_handle(), batch.headers.data(), receive_batch_size,
                                 MSG_DONTWAIT, nullptr);
    if (count < 0) {
      // Nothing was received: either a pending ICMP error has made the call fail, or the socket is
      // empty. Read the error queue even if the socket is empty, because an ICMP error may be what
      // woke us.
      const bool is_empty = errno == EAGAIN;
      read_error_queue();
      if (is_empty) return;
      continue;
    }
    for (std::size_t i = 0; std::cmp_less(i, count) && socket_.is_open(); ++i) {
      const mmsghdr& header = batch.headers[i];
      ++settings_.count.datagrams_received;
      settings_.count.bytes_received += header.msg_len;
      if ((header.msg_hdr.msg_flags & MSG_TRUNC) != 0) {
        ++settings_.count.dropped_too_large;
      } else {
        settings_.datagrams->datagram_received(from_asio(batch.peers[i]),
                                               {data_of(i), header.msg_len});
      }
    }
    if (std::cmp_less(count, receive_batch_size)) return;
  }
}

/// Returns whether the queue had any ICMP error.
bool udp_socket::read_error_queue() {
  bool has_icmp = false;
  for (int i = 0; i < error_batch_size && socket_.is_open(); ++i) {
    message_batch<1> one;
    alignas(cmsghdr) std::array<std::uint8_t, 512> control;
    // The buffer for the start of our own datagram, which the ICMP error returns to us. 128 bytes
    // hold our longest packet header and the nonce after it, by which we recognize the datagram.
    std::array<std::uint8_t, 128> quote;
    msghdr& entry = one.prepare(0, quote.data(), quote.size());
    entry.msg_control = control.data();
    entry.msg_controllen = control.size();
    const auto quoted = ::recvmsg(socket_.native_handle(), &entry, MSG_ERRQUEUE | MSG_DONTWAIT);
    if (quoted < 0) break;
    const auto error = icmp_error_in(entry);
    has_icmp = has_icmp || error != 0;
    if (error == ECONNREFUSED) {
      ++settings_.count.port_closed;
      settings_.datagrams->peer_port_closed(
          from_asio(one.peers[0]), std::span(quote).first(static_cast<std::size_t>(quoted)));
    } else if (error != 0) {
      ++settings_.count.unreachable;
    }
  }
  return has_icmp;
}

/// Reports congestion once a quarter of the send buffer is in use; the driver then stops responding
/// to unknown senders. Otherwise replies to forged addresses could fill the buffer and block our
/// probes: a datagram to an unused address in the local network stays in the buffer for seconds,
/// until ARP gives up.
bool udp_socket::is_congested() {
  int unsent = 0;
  ::ioctl(socket_.native_handle(), SIOCOUTQ, &unsent);
  return is_waiting_for_writable_ || unsent >= send_buffer_ / 4;
}

void udp_socket::send(const endpoint& to, std::span<const std::uint8_t> bytes) {
  if (queued() + bytes.size() > max_backlog) {
    return settings_.report_send_error(to, std::make_error_code(std::errc::no_buffer_space));
  }
  if (!outbox_) outbox_.emplace();
  outbox& waiting = **outbox_;
  waiting.datagrams.push_back({to, waiting.bytes.size(), bytes.size()});
  waiting.bytes.insert(waiting.bytes.end(), bytes.begin(), bytes.end());
}

void udp_socket::flush() {
  // Check `outbox_` in every iteration: an error callback may close the socket, which resets it.
  for (int tries = 0; outbox_ && !is_waiting_for_writable_;) {
    outbox& waiting = **outbox_;
    if (waiting.finished == waiting.datagrams.size()) return outbox_.reset();
    const auto error = send_batch(waiting);
    if (!error) {
      tries = 0;
    } else if (error == std::errc::operation_would_block) {
      is_waiting_for_writable_ = true;
      wait(io::udp_socket::wait_write);
    } else if (error != std::errc::interrupted) {
      const int max_tries = read_error_queue() ? max_send_tries_with_icmp : max_send_tries;
      if (++tries < max_tries) continue;
      tries = 0;
      settings_.report_send_error(endpoint(waiting.datagrams[waiting.finished++].to), error);
    }
  }
}

/// Sends the next few datagrams with one system call. If it returns an error, none of them was
/// sent.
std::error_code udp_socket::send_batch(outbox& from) {
  message_batch<send_batch_size> batch;
  const auto size = std::min(from.datagrams.size() - from.finished, send_batch_size);
  for (std::size_t i = 0; i < size; ++i) {
    const auto& each = from.datagrams[from.finished + i];
    batch.peers[i] = to_asio<asio::ip::udp>(each.to, is_v6_);
    batch.prepare(i, from.bytes.data() + each.offset, each.size);
  }
  const int count = ::sendmmsg(socket_.native_handle(), batch.headers.data(),
                               static_cast<unsigned>(size), MSG_DONTWAIT | MSG_NOSIGNAL);
  if (count < 0) return {errno, std::system_category()};
  for (int i = 0; i < count; ++i) {
    ++settings_.count.datagrams_sent;
    settings_.count.bytes_sent += from.datagrams[from.finished++].size;
  }
  return {};
}

}  // namespace lifering::net
