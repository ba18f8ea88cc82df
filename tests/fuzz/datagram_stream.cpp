// Any bytes on a connection to a member that receives its datagrams on streams. They may close that
// connection, but no other.
#include <algorithm>
#include <asio/io_context.hpp>
#include <utility>
#include <vector>

#include "fuzz/fuzz_target.hpp"
#include "net/driver.hpp"

namespace lifering::fuzz {
namespace {

/// Returns its bytes in pieces, and then stays open.
struct fake_stream final : transport_stream {
  fake_stream(bytes_view bytes, std::size_t piece_size) : unread(bytes), piece(piece_size) {}

  void async_read_some(std::span<std::uint8_t> into, completion done) override {
    const auto size = std::min({into.size(), piece, unread.size()});
    std::copy_n(unread.begin(), size, into.begin());
    unread = unread.subspan(size);
    if (size > 0) done({}, size);
  }
  void async_write(bytes_view bytes, completion done) override { done({}, bytes.size()); }
  void shutdown_send() override {}
  void close() override { is_closed = true; }

  bytes_view unread;
  std::size_t piece;
  bool is_closed = false;
};

struct fake_transport final : transport {
  transport_traits traits() const override {
    return {.carries_datagrams = false, .is_local = true};
  }
  result<endpoint> open(const endpoint& bind, std::shared_ptr<listener> new_listener) override {
    receiver = std::move(new_listener);
    return bind;
  }
  void async_connect(const endpoint&, connected done) override {
    done({}, std::make_shared<fake_stream>(bytes_view(), 1));
  }
  void close() override { is_closed = true; }

  std::shared_ptr<listener> receiver;
  bool is_closed = false;
};

}  // namespace

void run(bytes_view input) {
  if (input.empty()) return;
  asio::io_context context;
  const auto network = std::make_shared<fake_transport>();
  net::driver_options options;
  options.cluster = "golden";
  options.self.name = "fuzzed";
  options.bind = endpoint::v4({10, 0, 0, 1}, 7946);
  options.custom_transport = network;
  options.protocol.timing.stream_timeout = std::chrono::minutes(10);
  const auto member = std::make_shared<net::driver>(context.get_executor(), options, [](auto) {});
  LIFERING_CHECK(!member->open());
  member->start();

  const auto peer = endpoint::v4({10, 0, 0, 2}, 7946);
  std::vector<std::uint8_t> greeting;
  wire::codec("golden", nullptr, /*streams_only=*/true).encode_greeting(peer, greeting);
  const auto bystander = std::make_shared<fake_stream>(greeting, greeting.size());
  // The first byte is the size of the pieces.
  const auto fuzzed = std::make_shared<fake_stream>(input.subspan(1), std::size_t{1} + input[0]);
  network->receiver->stream_accepted(peer, bystander);
  network->receiver->stream_accepted(peer, fuzzed);
  context.poll();
  LIFERING_CHECK(fuzzed->is_closed || fuzzed->unread.empty());
  // Without a key, valid packets can also stop the member, by claiming its name.
  LIFERING_CHECK(!bystander->is_closed || network->is_closed);

  member->stop({});
  context.restart();
  context.run();
  LIFERING_CHECK(fuzzed->is_closed && bystander->is_closed);
}

}  // namespace lifering::fuzz
