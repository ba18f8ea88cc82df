// Which messages a member sends, and which it drops, when its connections can't keep up.
#include "tenants/send_buffer.hpp"

#include "support/catch.hpp"

namespace lifering_test::sending {
namespace {

using namespace lifering;
using namespace lifering::tenants_detail;
using namespace std::chrono_literals;
using base::time_point;

/// A buffer of 100 KB, in which all messages are requests or all are replies.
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
  /// The numbers of the next write's messages. A dropped message has a minus sign.
  std::string take(send_buffer::connection_id from) {
    std::string sent, dropped;
    for (const send_buffer::message& each : buffer.take(from, now)) {
      const reply* made = std::get_if<reply>(&each);
      if (made != nullptr && made->type == reply_type::retry)
        for_each_reply(*made,
                       [&](const reply& one) { dropped += '-' + std::to_string(one.number); });
      else
        sent += std::to_string(made != nullptr ? made->number : std::get<request>(each).number);
    }
    std::erase_if(buffer.failures(), [&](const send_buffer::failure& each) {
      if (each.connection == from) dropped += '-' + std::to_string(each.number);
      return each.connection == from;
    });
    return dropped + (dropped.empty() || sent.empty() ? "" : " ") + sent;
  }

  const bool has_requests;
  send_buffer buffer{100'000, 1000};
  time_point now{1s};
  std::uint64_t number = 0;
};

TEST_CASE("Messages are sent in order, and in batches") {
  buffer_fixture at{GENERATE(true, false)};
  for (int i = 0; i < 3; ++i)
    at.push(1, 600);
  CHECK(at.take(2) == "");
  CHECK(at.take(1) == "12");
  CHECK(at.take(1) == "3");
  CHECK(at.take(1) == "");
}

TEST_CASE("A message is dropped after seven eighths of its time, but never on an idle link") {
  buffer_fixture at{GENERATE(true, false)};
  at.push(1, 1000, 8s);
  at.push(1, 1000, 8s);
  at.push(1, 1000, 9s);
  at.now += 6999ms;
  CHECK(at.take(1) == "1");
  at.now += 1ms;
  CHECK(at.take(1) == "-2 3");
  at.push(1, 1000, -1s);
  at.now += 9ms;
  CHECK(at.take(1) == "4");
}

TEST_CASE("A full buffer drops the newest message, and has room again after a write") {
  buffer_fixture at{GENERATE(true, false)};
  at.push(1, 60'000);
  CHECK(at.take(1) == "1");
  at.push(1, 60'000);
  CHECK(at.take(1) == "-2");
  at.push(1, 60'000);
  at.buffer.close(1);
  at.push(2, 60'000);
  CHECK(at.take(2) == "4");
}

TEST_CASE("Peers that don't read displace only their own messages") {
  buffer_fixture at{GENERATE(true, false)};
  const unsigned suspended = GENERATE(1U, 3U, 8U);
  for (int round = 0; round < 50; ++round) {
    for (unsigned peer = 1; peer <= suspended; ++peer) {
      at.push(peer, 5000);
      if (round == 0) at.take(peer);
    }
    at.push(0, 9000);
    REQUIRE(at.take(0) == std::to_string(at.number));
    at.take(0);
  }
  CHECK(at.take(1).starts_with('-'));
}

TEST_CASE("A write that leaves no room for another connection may take 3 s") {
  buffer_fixture at{GENERATE(true, false)};
  at.push(1, 99'000);
  CHECK(at.take(1) == "1");
  at.now += 2999ms;
  at.push(2, 5000);
  CHECK(at.take(2) == "-2");
  CHECK_FALSE(at.buffer.is_blocking_others(1));

  at.now += 1ms;
  at.push(1, 5000);  // It blocks only itself.
  at.push(2, 400);   // Each connection may exceed the limit by this much.
  at.push(3, 700);
  CHECK(at.take(3) == "5");
  CHECK(at.take(2) == "4");
  CHECK(at.take(2) == "");
  CHECK_FALSE(at.buffer.is_blocking_others(1));
  at.push(2, 5000);
  CHECK(at.buffer.is_blocking_others(1));
  CHECK_FALSE(at.buffer.is_blocking_others(3));
}

TEST_CASE("A small reply overtakes the queue, and is sent even late if it has no backlog") {
  buffer_fixture at{false};
  at.push(1, 100'000);
  at.push(1, 256, 1s);
  at.now += 1min;
  CHECK(at.take(1) == "21");
}

TEST_CASE("Large replies don't starve small ones") {
  buffer_fixture at{false};
  at.push(1, 50'000);
  at.push(1, 50'000);
  at.take(1);
  for (int count = 0; count < 600; ++count)
    at.push(1, 10);
  CHECK(at.buffer.take(1, at.now).size() == 601);
}

TEST_CASE("A backlog of replies that only lead to another attempt is replaced by one notice") {
  send_buffer buffer(100'000, 1000);
  for (std::uint64_t number = 1; number <= 100; ++number)
    buffer.push(1, reply{reply_type::needs_ticket, "", {}, 1, number}, time_point(1s));
  const auto taken = buffer.take(1, time_point(2s));
  REQUIRE(taken.size() == 1);
  CHECK(std::get<reply>(taken[0]).other_numbers.size() == 99);
}

TEST_CASE("A notice doesn't wait behind a large reply") {
  buffer_fixture at{false};
  at.push(1, 50'000, 1s);
  at.push(1, 50'000);
  CHECK(std::get<reply>(at.buffer.take(1, at.now + 1s).at(0)).type == reply_type::retry);
}

TEST_CASE("An overloaded link carries mostly replies that arrive in time, whatever their size") {
  // The link carries 100 bytes per millisecond, and is offered three times as much for a minute.
  const std::size_t size = GENERATE(10U, 250U, 260U, 3000U);
  CAPTURE(size);
  const std::size_t replies_per_second = 100'000 / (100 + size);
  send_buffer buffer(64 << 20, 16 << 10);
  const time_point began(1s);
  time_point now = began, idle_from = began;
  std::vector<time_point> deadlines;
  std::size_t answered = 0, in_time = 0;
  for (; now < began + 71s; now += 1ms) {
    const auto elapsed = static_cast<std::size_t>(std::min<base::duration>(now - began, 60s) / 1ms);
    while (deadlines.size() < 3 * replies_per_second * elapsed / 1000) {
      reply made{reply_type::succeeded, std::string(size, 'x'), {}, 1, deadlines.size()};
      made.deadline = steady_of(deadlines.emplace_back(now + 10s));
      buffer.push(1, std::move(made), now);
    }
    if (now < idle_from) continue;
    idle_from = now;
    for (const send_buffer::message& each : buffer.take(1, now)) {
      const reply& made = std::get<reply>(each);
      idle_from += 10us * (100 + made.text.size() + 3 * made.other_numbers.size());
      answered += 1 + made.other_numbers.size();
      in_time += made.type == reply_type::succeeded && idle_from < deadlines.at(made.number);
    }
  }
  CHECK(in_time > 60 * replies_per_second * 9 / 10);
  CHECK(answered == deadlines.size());
  CHECK(idle_from <= now);
}

TEST_CASE("A burst that overflows the buffer is retried only as fast as there is room") {
  buffer_fixture at{false};
  constexpr int burst = 500;
  for (int count = 0; count < burst; ++count)
    at.push(1, 10'000);
  for (int delivered = 0, writes = 0; delivered < burst; ++writes) {
    REQUIRE(writes < 2 * burst);
    for (const send_buffer::message& each : at.buffer.take(1, at.now)) {
      for_each_reply(std::get<reply>(each), [&](const reply& one) {
        one.type == reply_type::retry ? at.push(1, 10'000) : void(++delivered);
      });
    }
  }
  CHECK(at.number <= 2 * burst);  // No reply was computed more than twice.
}

TEST_CASE("A reply that found no room is reported before its deadline, even on a busy link") {
  buffer_fixture at{false};
  at.push(1, 50'000);
  at.push(1, 50'000);
  at.push(1, 50'000, 8s);
  at.now += 7s;
  CHECK(at.take(1) == "-3 1");
}

TEST_CASE("The ticket of a reply shows the time at which it leaves the queue") {
  send_buffer buffer(100'000, 1000);
  buffer.push(1, {reply_type::succeeded, std::string(1000, 'x'), {7, 1000, store_time(50s)}},
              time_point(1s));
  CHECK(std::get<reply>(buffer.take(1, time_point(4s)).at(0)).new_ticket ==
        ticket{7, 4000, store_time(53s)});
}

}  // namespace
}  // namespace lifering_test::sending
