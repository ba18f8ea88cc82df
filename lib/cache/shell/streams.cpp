#include "cache/shell/streams.hpp"

#include <netinet/tcp.h>

#include <asio/ip/tcp.hpp>
#include <asio/post.hpp>
#include <atomic>
#include <mutex>
#include <utility>
#include <vector>

#include "base/socket_address.hpp"
#include "base/sockets.hpp"

namespace lifering::cache_detail {
namespace {

using asio::ip::tcp;

tcp::endpoint to_asio(const endpoint& at) {
  const asio::ip::address_v6 address(at.bytes, at.scope);
  if (at.is_v4()) return {asio::ip::make_address_v4(asio::ip::v4_mapped, address), at.port};
  return {address, at.port};
}

endpoint from_asio(const tcp::endpoint& at) {
  return *base::socket_address::to_endpoint(at.data());
}

struct tcp_stream final : stream {
  explicit tcp_stream(tcp::socket opened) : socket(std::move(opened)) {}

  // A connection whose path is broken ends within seconds of our next write, so that TCP's growing
  // pauses between retransmissions don't outlast a partition. Keepalive probes only clear away the
  // idle connections of hosts that have vanished. They are rare, since a node has two connections
  // to every other.
  void configure() {
    const auto set = [&](int level, int name, int value) {
      ::setsockopt(socket.native_handle(), level, name, &value, sizeof value);
    };
    set(IPPROTO_TCP, TCP_NODELAY, 1);
    set(IPPROTO_TCP, TCP_USER_TIMEOUT, 3000);
    set(SOL_SOCKET, SO_KEEPALIVE, 1);
    set(IPPROTO_TCP, TCP_KEEPIDLE, 200);
    set(IPPROTO_TCP, TCP_KEEPINTVL, 5);
    std::error_code ignored;
    socket.non_blocking(true, ignored);
  }

  void read_some(std::span<char> into, read_handler done) override {
    socket.async_read_some(asio::buffer(into.data(), into.size()), std::move(done));
  }

  std::size_t write_some(std::string_view bytes, std::error_code& error) override {
    const std::size_t size = socket.write_some(asio::buffer(bytes), error);
    if (error == asio::error::would_block) error.clear();
    return size;
  }

  void wait_until_writable(handler done) override {
    socket.async_wait(tcp::socket::wait_write, std::move(done));
  }

  void close() override {
    std::error_code ignored;
    socket.close(ignored);
  }

  tcp::socket socket;
};

class tcp_port final : public stream_port {
 public:
  tcp_port(asio::io_context& io, const endpoint& bind, accept_handler accepted)
      : io_(io), acceptor_(io), accepted_(std::move(accepted)) {
    if (const auto error = base::open_socket(acceptor_, to_asio(bind).protocol()))
      throw std::system_error(error);
    acceptor_.set_option(tcp::acceptor::reuse_address(true));
    acceptor_.non_blocking(true);
    acceptor_.bind(to_asio(bind));
    acceptor_.listen();
  }

  endpoint address() const override { return from_asio(acceptor_.local_endpoint()); }

  void listen() override {
    if (std::exchange(accepting_, true)) return;
    acceptor_.async_wait(tcp::acceptor::wait_read, [this](std::error_code error) {
      accepting_ = false;
      if (error || !acceptor_.is_open()) return;
      const auto made = std::make_shared<tcp_stream>(tcp::socket(io_));
      tcp::endpoint peer;
      error = base::accept_socket(acceptor_, made->socket, peer);
      if (error == std::errc::operation_would_block) return listen();
      if (error) return;  // For example, we are out of descriptors.
      made->configure();
      accepted_(from_asio(peer), made);
      listen();
    });
  }

  std::shared_ptr<stream> connect(const endpoint& to, stream::handler done) override {
    auto made = std::make_shared<tcp_stream>(tcp::socket(io_));
    if (const auto error = base::open_socket(made->socket, to_asio(to).protocol())) {
      asio::post(io_, [error, done = std::move(done)] { done(error); });
      return made;
    }
    made->socket.async_connect(to_asio(to), [made, done = std::move(done)](std::error_code error) {
      if (!error) made->configure();
      // Asio's error codes don't compare equal to those of std::errc.
      const bool refused = error == asio::error::connection_refused;
      done(refused ? std::make_error_code(std::errc::connection_refused) : error);
    });
    return made;
  }

  void close() override {
    std::error_code ignored;
    acceptor_.close(ignored);
  }

 private:
  asio::io_context& io_;
  tcp::acceptor acceptor_;
  const accept_handler accepted_;
  bool accepting_ = false;
};

/// Takes work from a transport's threads to ours. A transport may still call after the io_context
/// has been destroyed, so it must not post there itself.
class mailbox {
 public:
  explicit mailbox(asio::io_context& io) : io_(&io) {}

  void post(std::function<void()> work) {
    const std::lock_guard lock(mutex_);
    if (io_ != nullptr) asio::post(*io_, std::move(work));
  }

  void close() {
    const std::lock_guard lock(mutex_);
    io_ = nullptr;
  }

 private:
  std::mutex mutex_;
  asio::io_context* io_;
};

struct custom_stream final : stream, std::enable_shared_from_this<custom_stream> {
  custom_stream(std::shared_ptr<mailbox> ours, std::shared_ptr<transport_stream> opened)
      : mail(std::move(ours)), inner(std::move(opened)) {}

  void read_some(std::span<char> into, read_handler done) override {
    const auto is_done = std::make_shared<std::atomic<bool>>();
    inner->async_read_some({reinterpret_cast<std::uint8_t*>(into.data()), into.size()},
                           [ours = mail, is_done, done](std::error_code error, std::size_t size) {
                             if (!error && size == 0) error = asio::error::eof;
                             if (!is_done->exchange(true)) ours->post([=] { done(error, size); });
                           });
  }

  std::size_t write_some(std::string_view bytes, std::error_code& error) override {
    error = write_error;
    if (error || !*is_written) return 0;
    const auto copy = std::make_shared<std::vector<std::uint8_t>>(bytes.begin(), bytes.end());
    is_written = std::make_shared<std::atomic<bool>>();
    inner->async_write(*copy, [self = shared_from_this(), is_done = is_written, copy](
                                  std::error_code result, std::size_t) {
      if (is_done->exchange(true)) return;
      self->mail->post([self, result] {
        if (result) self->write_error = result;
        if (self->writer) std::exchange(self->writer, nullptr)(result);
      });
    });
    return bytes.size();
  }

  void wait_until_writable(handler done) override { writer = std::move(done); }

  void close() override {
    is_closed = true;
    writer = nullptr;
    if (!inner) return;
    if (*is_written) inner->shutdown_send();  // So that our last message arrives.
    std::exchange(inner, nullptr)->close();
  }

  const std::shared_ptr<mailbox> mail;
  std::shared_ptr<transport_stream> inner;  ///< Null before it is connected, and once it is closed.
  /// Whether the latest write has ended. The transport's thread sets it.
  std::shared_ptr<std::atomic<bool>> is_written = std::make_shared<std::atomic<bool>>(true);
  std::error_code write_error;
  handler writer;
  bool is_closed = false;
};

class custom_port final : public stream_port {
 public:
  custom_port(asio::io_context& io, std::shared_ptr<transport> custom, const endpoint& bind,
              accept_handler accepted)
      : mail_(std::make_shared<mailbox>(io)),
        accepted_(std::move(accepted)),
        address_(custom->open(bind, std::make_shared<arrivals>(*this)).or_throw()),
        transport_(std::move(custom)) {}
  ~custom_port() override { close(); }

  endpoint address() const override { return address_; }
  void listen() override {}

  std::shared_ptr<stream> connect(const endpoint& to, stream::handler done) override {
    auto made = std::make_shared<custom_stream>(mail_, nullptr);
    const auto is_done = std::make_shared<std::atomic<bool>>();
    transport_->async_connect(to, [=](std::error_code error, auto opened) {
      if (is_done->exchange(true)) return;
      made->mail->post([=] {
        made->inner = opened;
        if (made->is_closed) return made->close();
        done(error || opened ? error : std::make_error_code(std::errc::not_connected));
      });
    });
    return made;
  }

  void close() override {
    mail_->close();
    if (transport_) std::exchange(transport_, nullptr)->close();
  }

 private:
  struct arrivals final : transport::listener {
    explicit arrivals(custom_port& of) : port(&of), mail(of.mail_) {}

    void datagram_received(const endpoint&, std::span<const std::uint8_t>) override {}
    void peer_refused(const endpoint&) override {}
    void stream_accepted(const endpoint& from, std::shared_ptr<transport_stream> made) override {
      mail->post([at = port, from, made = std::move(made)] {
        if (made && at->transport_)
          at->accepted_(from, std::make_shared<custom_stream>(at->mail_, made));
      });
    }

    custom_port* const port;
    const std::shared_ptr<mailbox> mail;
  };

  const std::shared_ptr<mailbox> mail_;
  const accept_handler accepted_;
  const endpoint address_;
  std::shared_ptr<transport> transport_;  ///< Null once it is closed.
};

}  // namespace

std::unique_ptr<stream_port> open_port(asio::io_context& io, std::shared_ptr<transport> custom,
                                       const endpoint& bind, stream_port::accept_handler accepted) {
  if (custom) return std::make_unique<custom_port>(io, custom, bind, std::move(accepted));
  try {
    return std::make_unique<tcp_port>(io, bind, std::move(accepted));
  } catch (const std::system_error& error) {
    const bool in_use = error.code() == asio::error::address_in_use;
    throw_if(problem{in_use ? errc::address_in_use : errc::invalid_address,
                     "can't listen for other nodes on " + bind.to_string() + ": " +
                         error.code().message() +
                         "; choose another address with the node's option bind "
                         "(cache_node_options::bind, --peers), whose default is the gossip "
                         "port plus 1000"});
    throw;
  }
}

}  // namespace lifering::cache_detail
