// Which messages a member sends, and which it drops, when its connections can't keep up.
#include "tenants/send_buffer.hpp"

#include "support/catch.hpp"

namespace lifering_test::sending {
namespace {

using namespace lifering;
using namespace lifering::tenants_detail;
using namespace std::chrono_literals;
using base::time_point;

/// A buffer of 10 KB, in which all messages are requests or all are replies.
struct buffer_fixture {
  /// Messages are numbered from 1.
  void push(send_buffer::connection_id to, std::size_t size, base::duration time_left = 1h) {
    const std::string text(size, 'x');
    if (has_requests)
      buffer.push(to, {operation::change, "acme", text, "", 1, ++number}, now + time_left, now);
    else
      buffer.push(to, {reply_type::succeeded, text, {}, 1, ++number, steady_of(now + time_left)},
                  now);
  }
  /// The numbers of the next write's messages. A dropped one follows the reply that it gets.
  std::string take(send_buffer::connection_id from) {
    const std::vector<send_buffer::message> taken = buffer.take(from, now);
    std::string text;
    const auto add = [&](const reply& made) {
      const bool is_dropped = made.type != reply_type::succeeded;
      CHECK(made.may_be_applied == (is_dropped && !has_requests));
      text += !is_dropped ? "" : made.type == reply_type::busy ? "busy" : "retry";
      text += std::to_string(made.number) + ' ';
    };
    for (const auto& [connection, made] : std::exchange(buffer.unsent_requests(), {}))
      add(made);
    for (const send_buffer::message& each : taken) {
      if (has_requests) text += std::to_string(std::get<request>(each).number) + ' ';
      if (!has_requests) add(std::get<reply>(each));
    }
    return text;
  }

  const bool has_requests;
  send_buffer buffer{{.write = 1000, .queue = 3000, .total = 10'000}};
  time_point now{1s};
  std::uint64_t number = 0;
};

TEST_CASE("messages are sent in order, and in batches") {
  buffer_fixture at{GENERATE(true, false)};
  for (int i = 0; i < 3; ++i)
    at.push(1, 600);
  CHECK(at.take(2) == "");
  CHECK(at.take(1) == "1 2 ");
  CHECK(at.take(1) == "3 ");
  CHECK(at.take(1) == "");
}

TEST_CASE(
    "a queued message is dropped after seven eighths of its timeout, unless it has only just been "
    "queued") {
  buffer_fixture at{GENERATE(true, false)};
  at.push(1, 1000, 8s);
  at.push(1, 1000, 8s);
  at.push(1, 1000, 9s);
  at.now += 6999ms;
  CHECK(at.take(1) == "1 ");
  at.now += 1ms;
  CHECK(at.take(1) == "busy2 3 ");
  CHECK(at.take(1) == "");
  at.push(1, 1000, -1s);
  at.now += 8ms;
  CHECK(at.take(1) == "4 ");
}

TEST_CASE("a request is rejected immediately if the connection is too slow for its timeout") {
  buffer_fixture at{true};
  for (int i = 0; i < 8; ++i)
    at.push(1, 1000);
  for (int i = 0; i < 4; ++i, at.now += 1s)
    at.take(1);
  at.push(1, 1000, 9s);  // Five messages are ahead of it, and each takes a second.
  CHECK(at.buffer.unsent_requests().empty());
  at.push(1, 1000, 8s);
  at.push(1, 10, 8s);  // A small request adds no load, and may still be in time.
  CHECK(at.take(1) == "busy10 5 ");
}

TEST_CASE("a small reply is sent however late it is") {
  buffer_fixture at{false};
  at.push(1, 412, 1s);
  at.push(1, 413, 1s);
  at.now += 2s;
  CHECK(at.take(1) == "1 busy2 ");
}

TEST_CASE("messages count against a connection's send queue limit until they have been written") {
  buffer_fixture at{false};
  at.push(1, 2899);
  at.push(2, 2900);
  CHECK_FALSE(at.buffer.is_full(1));
  at.take(2);
  CHECK(at.buffer.is_full(2));
  at.take(2);
  CHECK_FALSE(at.buffer.is_full(2));
}

TEST_CASE("a peer that doesn't read uses limited memory, and doesn't block other connections") {
  buffer_fixture at{GENERATE(true, false)};
  at.push(1, 5000);
  at.push(1, 5000);
  at.push(2, 5000);
  CHECK(at.take(2) == "3 ");
  at.push(2, 5000);
  CHECK(at.take(2) == "retry4 ");
  at.buffer.close(1);
  at.push(2, 5000);
  at.push(2, 5000);
  CHECK(at.take(2) == "5 ");
  CHECK(at.take(2) == "6 ");
}

TEST_CASE(
    "the timestamps in a reply are advanced by the time that the reply spent in the send queue") {
  buffer_fixture at{false};
  at.buffer.push(1, {reply_type::succeeded, "", {7, 1000, store_time(50s)}}, at.now);
  CHECK(std::get<reply>(at.buffer.take(1, at.now + 3s).at(0)).sender_clocks ==
        clock_reading{7, 4000, store_time(53s)});
}

}  // namespace
}  // namespace lifering_test::sending
