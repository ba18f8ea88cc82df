// Messages between applications, on loopback sockets.
#include <future>
#include <latch>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::message;
using lifering::message_kind;

namespace {

/// Keeps all messages, and lets a test wait for them.
class mailbox {
 public:
  void attach(cluster& to) {
    messenger(to).on_message([this](const message& received) {
      const std::lock_guard lock(mutex_);
      all_.push_back(received);
      changed_.notify_all();
    });
  }

  /// The messages, once there are `count`; throws if they don't come.
  std::vector<message> await(std::size_t count) {
    std::unique_lock lock(mutex_);
    const auto have_arrived = [&] { return all_.size() >= count; };
    if (!changed_.wait_for(lock, patience, have_arrived))
      throw std::runtime_error("a message is missing");
    return all_;
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<message> all_;
};

/// Members that see each other.
struct members_with_mailboxes {
  explicit members_with_mailboxes(int count) {
    for (int i = 0; i < count; ++i) {
      all.push_back(std::make_unique<cluster>(member_options("n" + std::to_string(i))));
      boxes.push_back(std::make_unique<mailbox>());
      boxes.back()->attach(*all.back());
      all.back()->serve();
      if (i > 0) monitor(*all.back()).join(seeds_of(*all.front())).or_throw();
    }
    for (auto& each : all)
      REQUIRE(monitor(*each).wait_for(all.size(), patience));
  }

  // Declared first, because the members' listeners use the mailboxes until they are destroyed.
  std::vector<std::unique_ptr<mailbox>> boxes;
  std::vector<std::unique_ptr<cluster>> all;
};

}  // namespace

TEST_CASE("each kind of message is delivered with its payload, sender and kind", "[message]") {
  members_with_mailboxes group(3);
  const std::string bytes("\0\xff\n\"", 4);
  messenger(*group.all[1]).send("n0", bytes).or_throw();
  auto received = group.boxes[0]->await(1);
  CHECK(received[0].from == "n1");
  CHECK(received[0].kind == message_kind::direct);
  CHECK(received[0].payload == bytes);

  std::future<lifering::result<>> sent;
  messenger(*group.all[1]).send_reliably("n0", bytes + bytes, into(sent));
  CHECK(sent.get());
  received = group.boxes[0]->await(2);
  CHECK(received[1].from == "n1");
  CHECK(received[1].kind == message_kind::reliable);
  CHECK(received[1].payload == bytes + bytes);

  messenger(*group.all[1]).broadcast("to all").or_throw();
  for (const std::size_t each : {std::size_t{0}, std::size_t{2}}) {
    received = group.boxes[each]->await(each == 0 ? 3 : 1);
    CHECK(received.back().from == "n1");
    CHECK(received.back().kind == message_kind::broadcast);
    CHECK(received.back().payload == "to all");
  }
  CHECK(group.boxes[1]->await(0).empty());  // The sender doesn't get its own broadcast.
}

TEST_CASE(
    "a message of the maximum size arrives, and a larger one returns an error that states the "
    "limit",
    "[message]") {
  members_with_mailboxes group(2);
  auto& sender = *group.all[1];
  const auto limit_in = [](const lifering::result<>& sent) -> std::size_t {
    REQUIRE(sent.error() == errc::message_too_large);
    return std::stoul(sent.message().substr(sent.message().find("at most ") + 8));
  };
  const std::string huge(2 << 20, 'x');
  const auto direct = limit_in(messenger(sender).send("n0", huge));
  const auto all = limit_in(messenger(sender).broadcast(huge));
  const auto stream = limit_in(messenger(sender).send_reliably("n0", huge));
  CHECK(limit_in(messenger(sender).query({"topic", huge})) > 900);
  CHECK(direct > 1200);
  CHECK(all > 900);
  CHECK(stream == std::size_t{1} << 20);

  CHECK(messenger(sender).send("n0", std::string(direct, 'd')));
  CHECK(group.boxes[0]->await(1).back().payload == std::string(direct, 'd'));
  CHECK(messenger(sender).send("n0", std::string(direct + 1, 'd')).error() ==
        errc::message_too_large);
  CHECK(messenger(sender).broadcast(std::string(all, 'b')));
  CHECK(group.boxes[0]->await(2).back().payload == std::string(all, 'b'));
  CHECK(messenger(sender).broadcast(std::string(all + 1, 'b')).error() == errc::message_too_large);
  CHECK(messenger(sender).send_reliably("n0", std::string(stream, 's')));
  CHECK(group.boxes[0]->await(3).back().payload == std::string(stream, 's'));
}

TEST_CASE(
    "sending fails for an unknown member, for the sender itself, before start() and after a leave",
    "[message]") {
  cluster alone(member_options("a"));
  const auto all_rejected_with = [&](errc code) {
    CHECK(messenger(alone).send("b", "x").error() == code);
    CHECK(messenger(alone).send_reliably("b", "x").error() == code);
    std::future<lifering::result<>> sent;
    messenger(alone).send_reliably("b", "x", into(sent));
    CHECK(sent.get().error() == code);
  };
  alone.serve();
  all_rejected_with(errc::unknown_member);
  CHECK(messenger(alone).send("a", "x").error() == errc::unknown_member);
  CHECK(messenger(alone).broadcast("nobody receives it"));
  CHECK(eventually([&] {
    for (int i = 0; i < 256; ++i)
      static_cast<void>(messenger(alone).broadcast("flood"));
    return messenger(alone).broadcast("one too many").error() == errc::busy;
  }));
  alone.leave().or_throw();
  all_rejected_with(errc::stopped);
  CHECK(messenger(alone).broadcast("x").error() == errc::stopped);
  alone.stop();
  all_rejected_with(errc::stopped);
}

TEST_CASE("a reliable message to a stopped member returns an error", "[message]") {
  members_with_mailboxes group(2);
  group.all[0]->stop();
  auto error = messenger(*group.all[1]).send_reliably("n0", "x").error();
  CHECK((error == errc::unreachable || error == errc::unknown_member));
}

TEST_CASE("a reliable message can be canceled", "[message]") {
  pair_of_members both;
  cluster &first = both.first, &second = both.second;
  const freezer frozen(second);
  std::future<lifering::result<>> sent;
  messenger(first).send_reliably("b", std::string(1 << 20, 'x'), into(sent)).cancel();
  CHECK(sent.get().error() == errc::canceled);
}

TEST_CASE(
    "if a blocked listener fills the queue, reliable messages are rejected and others are dropped",
    "[message]") {
  std::latch release(1);
  std::atomic<int> delivered{0};  // Outlives the cluster, which may still deliver.
  auto options = member_options("slow");
  options.limits.message_queue = 64 << 10;
  cluster slow(options);
  messenger(slow).on_message([&](const message&) {
    release.wait();
    ++delivered;
  });
  slow.serve();
  cluster sender(member_options("sender"));
  monitor(start_serving(sender)).join(seeds_of(slow)).or_throw();
  REQUIRE(monitor(slow).wait_for(2, patience));
  // The first one is in the handler, the next ones fill the queue.
  const std::string half(30 << 10, 'x');
  messenger(sender).send_reliably("slow", half).or_throw();
  REQUIRE(eventually([&] { return stat(slow, "messages_delivered") == 1; }));
  messenger(sender).send_reliably("slow", half).or_throw();
  messenger(sender).send_reliably("slow", half).or_throw();
  CHECK(messenger(sender).send_reliably("slow", half).error() == errc::busy);
  CHECK_THROWS_WITH(messenger(sender).send_reliably("slow", half).or_throw(),
                    Catch::Matchers::ContainsSubstring("message queue is full"));
  CHECK(eventually([&] {
    messenger(sender).send("slow", std::string(1000, 'y')).or_throw();
    return stat(slow, "messages_dropped") > 0;
  }));
  CHECK(stat(slow, "messages_rejected") == 2);
  CHECK(delivered == 0);
  release.count_down();
  CHECK(eventually([&] { return stat(slow, "message_bytes_queued") == 0; }));
  messenger(sender).send_reliably("slow", half).or_throw();
  CHECK(eventually([&] { return delivered >= 4; }));
}

TEST_CASE("a listener can respond to a message from a member that has only just joined",
          "[message]") {
  std::atomic<int> failed_sends{0};
  mailbox box;
  cluster first(member_options("a"));
  messenger(first).on_message([&](const message& received) {
    auto error = messenger(first).send(received.from, "response to " + received.payload).error();
    if (error) ++failed_sends;
  });
  first.serve();
  cluster second(member_options("b"));
  box.attach(second);
  monitor(start_serving(second)).join(seeds_of(first)).or_throw();
  messenger(second).send_reliably("a", "question").or_throw();
  CHECK(box.await(1).back().payload == "response to question");
  CHECK(failed_sends == 0);
}
