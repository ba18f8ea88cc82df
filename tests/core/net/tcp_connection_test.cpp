// How a connection is established when SYNs are lost.
#include "net/sockets/tcp_connection.hpp"

#include <netinet/tcp.h>
#include <algorithm>
#include <asio/steady_timer.hpp>
#include <chrono>
#include <string>
#include <thread>
#include <vector>

#include "base/system/port.hpp"
#include "net/loop.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/own_host.hpp"

#ifdef __linux__

namespace lifering::net {
namespace {

using test::run_until;

/// How many sockets of this process wait for a response to their SYN. Reading /proc/net/tcp instead
/// would hold the event loop up for too long on a busy machine.
std::size_t open_attempts() {
  std::size_t found = 0;
  for (int descriptor = 0; descriptor < 256; ++descriptor) {
    tcp_info info{};
    socklen_t size = sizeof(info);
    if (::getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
        info.tcpi_state == TCP_SYN_SENT)
      ++found;
  }
  return found;
}

/// A listener that doesn't accept automatically. While its queue is full, it drops SYNs, as if the
/// network had lost them.
struct saturated_listener {
  explicit saturated_listener(asio::io_context& context)
      : listening(context), first_in_queue(context) {
    listening.open(asio::ip::tcp::v4());
    listening.bind({asio::ip::address_v4::loopback(), 0});
    listening.listen(0);
    first_in_queue.connect(listening.local_endpoint());
  }

  std::uint16_t port() const { return listening.local_endpoint().port(); }

  asio::ip::tcp::acceptor listening;
  asio::ip::tcp::socket first_in_queue;
};

class caller final : public connection_user {
 public:
  void connected(std::error_code error) override { results.push_back(error); }
  void read_completed(std::error_code, std::size_t) override {}
  void write_completed(std::error_code, std::size_t) override {}

  std::vector<std::error_code> results;
  std::unique_ptr<connection> outgoing;
};

void connect_to(std::uint16_t port, asio::io_context& context, pending_operations& pending,
                const std::shared_ptr<caller>& user) {
  const auto address = endpoint::v4({127, 0, 0, 1}, port);
  std::error_code error;
  user->outgoing =
      tcp_connection::open(asio::make_strand(context), address, address, pending, error);
  REQUIRE_FALSE(error);
  user->outgoing->connect(user);
}

struct connect_fixture {
  connect_fixture() : pending(asio::make_strand(context)) {}
  ~connect_fixture() {
    if (user->outgoing) user->outgoing->close();
    run_until(context, [this] { return pending.count() == 0; });
  }

  void connect(std::uint16_t port) { connect_to(port, context, pending, user); }

  asio::io_context context;
  pending_operations pending;
  std::shared_ptr<caller> user = std::make_shared<caller>();
};

}  // namespace

TEST_CASE("while a SYN gets no response, up to four parallel connect attempts are made") {
  connect_fixture on;
  saturated_listener peer(on.context);
  on.connect(peer.port());
  std::size_t most = 0;
  const auto attempts = [&] {
    most = std::max(most, open_attempts());
    return most;
  };
  REQUIRE(attempts() == 1);
  REQUIRE(run_until(on.context, [&] { return attempts() == tcp_connection::max_attempts; }));

  // The first attempt that succeeds becomes the connection, and the others are canceled.
  std::vector<asio::ip::tcp::socket> accepted;
  peer.listening.non_blocking(true);
  const auto accept = [&] {
    std::error_code error;
    auto socket = peer.listening.accept(error);
    if (!error) accepted.push_back(std::move(socket));
  };
  REQUIRE(run_until(on.context, [&] {
    accept();
    attempts();
    return !on.user->results.empty() && open_attempts() == 0;
  }));
  CHECK(on.user->results == std::vector<std::error_code>{{}});
  CHECK(most == tcp_connection::max_attempts);
}

TEST_CASE("closing a pending connection cancels all of its connect attempts") {
  connect_fixture on;
  saturated_listener peer(on.context);
  on.connect(peer.port());
  REQUIRE(run_until(on.context, [&] { return open_attempts() == 2; }));
  on.user->outgoing->close();
  REQUIRE(run_until(on.context, [&] { return on.pending.count() == 0; }));
  CHECK(open_attempts() == 0);
}

TEST_CASE("shutting down the io_context cancels all connect attempts") {
  // Destroys the handlers as the destructor would, while the context stays valid for its strands.
  struct ending_context : asio::io_context {
    void end() { shutdown(); }
  };
  asio::io_context listens;
  saturated_listener peer(listens);
  ending_context on;
  pending_operations pending(asio::make_strand(on));
  auto user = std::make_shared<caller>();
  connect_to(peer.port(), on, pending, user);
  REQUIRE(run_until(on, [&] { return open_attempts() == 3; }));
  const std::weak_ptr<caller> last = user;
  user.reset();  // The pending attempts keep the user alive.
  REQUIRE_FALSE(last.expired());
  on.end();
  CHECK(last.expired());
  CHECK(open_attempts() == 0);
}

TEST_CASE("a stalled event loop does not retry a connect attempt that has already succeeded") {
  // More completions than the reactor reports in one iteration. It reports timers first, so some
  // connections see their retry timer before their success.
  constexpr std::size_t count = 300;
  connect_fixture on;
  asio::steady_timer due_already(on.context, std::chrono::milliseconds(0));
  due_already.async_wait([](std::error_code) {});
  asio::ip::tcp::acceptor listening(on.context, {asio::ip::address_v4::loopback(), 0});
  std::vector<std::shared_ptr<caller>> callers;
  for (std::size_t i = 0; i < count; ++i) {
    callers.push_back(std::make_shared<caller>());
    connect_to(listening.local_endpoint().port(), on.context, on.pending, callers.back());
  }
  const auto until = std::chrono::steady_clock::now() + 2 * tcp_connection::attempt_delay;
  std::this_thread::sleep_until(until);
  REQUIRE(run_until(on.context, [&] {
    return std::all_of(callers.begin(), callers.end(),
                       [](const auto& each) { return !each->results.empty(); });
  }));
  for (const auto& each : callers) {
    CHECK(each->results == std::vector<std::error_code>{{}});
    each->outgoing->close();
  }
  std::size_t accepted = 0;
  listening.non_blocking(true);
  for (std::error_code error; !error; accepted += error ? 0U : 1U)
    listening.accept(error);
  CHECK(accepted == count);
}

TEST_CASE("a refused connection ends all connect attempts immediately") {
  connect_fixture on;
  {
    saturated_listener peer(on.context);
    on.connect(peer.port());
    REQUIRE(run_until(on.context, [&] { return open_attempts() == 2; }));
  }
  // The port is now closed, so the next SYN is refused.
  REQUIRE(run_until(on.context, [&] { return !on.user->results.empty(); }));
  CHECK(on.user->results == std::vector<std::error_code>{asio::error::connection_refused});
  CHECK(open_attempts() == 0);
}

TEST_CASE("a member can listen on the source port of an open or recently closed connection") {
  const bool is_closed = GENERATE(false, true);
  connect_fixture on;
  asio::ip::tcp::acceptor listening(on.context, {asio::ip::address_v4::loopback(), 0});
  auto source = *endpoint::parse(lifering_test::own_host() + ":0");
  const auto target = endpoint::v4({127, 0, 0, 1}, listening.local_endpoint().port());
  std::error_code error;
  on.user->outgoing =
      tcp_connection::open(asio::make_strand(on.context), source, target, on.pending, error);
  REQUIRE_FALSE(error);
  on.user->outgoing->connect(on.user);
  auto accepted = listening.accept();
  source.port = accepted.remote_endpoint().port();
  if (is_closed) {
    on.user->outgoing->close();  // The side that closes first enters TIME_WAIT.
    accepted.close();
  }
  const auto opened = base::open_port({source, SOCK_STREAM, "", 1});
  CHECK_FALSE(opened.error());
  if (opened) ::close(opened->descriptor);
}

}  // namespace lifering::net

#endif
