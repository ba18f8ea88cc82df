// How a connection is made when the network loses what makes it.
#include "net/sockets/tcp_connection.hpp"

#include <netinet/tcp.h>
#include <algorithm>
#include <asio/steady_timer.hpp>
#include <chrono>
#include <string>
#include <thread>
#include <vector>

#include "net/loop.hpp"
#include "support/catch.hpp"

#ifdef __linux__

namespace lifering::net {
namespace {

using test::run_until;

/// How many sockets of this process wait for an answer to their SYN. Reading /proc/net/tcp instead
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

/// Listens and accepts nobody by itself. As long as its queue is full, it takes no SYN, as if the
/// network lost them.
struct deaf_listener {
  explicit deaf_listener(asio::io_context& context) : listening(context), first_in_queue(context) {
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
  std::unique_ptr<connection> made;
};

void connect_to(std::uint16_t port, asio::io_context& context, pending_operations& pending,
                const std::shared_ptr<caller>& user) {
  const auto address = endpoint::v4({127, 0, 0, 1}, port);
  std::error_code error;
  user->made = tcp_connection::open(asio::make_strand(context), address, address, pending, error);
  REQUIRE_FALSE(error);
  user->made->connect(user);
}

struct bench {
  bench() : pending(asio::make_strand(context)) {}
  ~bench() {
    if (user->made) user->made->close();
    run_until(context, [this] { return pending.count() == 0; });
  }

  void connect(std::uint16_t port) { connect_to(port, context, pending, user); }

  asio::io_context context;
  pending_operations pending;
  std::shared_ptr<caller> user = std::make_shared<caller>();
};

}  // namespace

TEST_CASE("While a SYN gets no answer, further attempts are made, up to four") {
  bench on;
  deaf_listener peer(on.context);
  on.connect(peer.port());
  std::size_t most = 0;
  const auto attempts = [&] {
    most = std::max(most, open_attempts());
    return most;
  };
  REQUIRE(attempts() == 1);
  REQUIRE(run_until(on.context, [&] { return attempts() == tcp_connection::max_attempts; }));

  // The first that comes through is the connection, and the others end.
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

TEST_CASE("A connection that is closed while it is being made makes no further attempt") {
  bench on;
  deaf_listener peer(on.context);
  on.connect(peer.port());
  REQUIRE(run_until(on.context, [&] { return open_attempts() == 2; }));
  on.user->made->close();
  REQUIRE(run_until(on.context, [&] { return on.pending.count() == 0; }));
  CHECK(open_attempts() == 0);
}

TEST_CASE("An io_context that goes away takes all attempts with it") {
  // Destroys the handlers as the destructor would, while the context stays valid for its strands.
  struct ending_context : asio::io_context {
    void end() { shutdown(); }
  };
  asio::io_context listens;
  deaf_listener peer(listens);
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

TEST_CASE("A stalled event loop repeats no attempt that has succeeded meanwhile") {
  // More than the system tells of in one turn, and it tells of time first: so that some hear of
  // their timer before their success.
  constexpr std::size_t count = 300;
  bench on;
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
    each->made->close();
  }
  std::size_t accepted = 0;
  listening.non_blocking(true);
  for (std::error_code error; !error; accepted += error ? 0U : 1U)
    listening.accept(error);
  CHECK(accepted == count);
}

TEST_CASE("A refusal ends all attempts at once") {
  bench on;
  {
    deaf_listener peer(on.context);
    on.connect(peer.port());
    REQUIRE(run_until(on.context, [&] { return open_attempts() == 2; }));
  }
  // Nobody listens any more: the next SYN is refused.
  REQUIRE(run_until(on.context, [&] { return !on.user->results.empty(); }));
  CHECK(on.user->results == std::vector<std::error_code>{asio::error::connection_refused});
  CHECK(open_attempts() == 0);
}

}  // namespace lifering::net

#endif
