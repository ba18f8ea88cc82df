// How messages and events reach listeners, and what happens when listeners are slow.
#include "cluster/events/dispatcher.hpp"

#include <asio/io_context.hpp>

#include "support/catch.hpp"

using lifering::event_kind;
using lifering::message;
using lifering::message_kind;
namespace detail = lifering::cluster_detail;

namespace {

/// A dispatcher that is driven by this thread.
struct dispatching {
  explicit dispatching(std::size_t message_bytes = 1 << 20)
      : made(std::make_shared<detail::dispatcher>(
            context.get_executor(), lifering::limit_options{.message_queue = message_bytes},
            [this](const std::string& what) { complaints.push_back(what); })) {
    made->on_event([this](const lifering::event& value) {
      calls.push_back(std::get<lifering::member_event>(value).subject.name);
    });
    message_listener =
        made->on_message([this](const message& value) { calls.push_back(value.payload); });
  }

  void push_message(const std::string& payload) {
    made->push(message{"n", message_kind::direct, payload, {}});
  }

  void push_event(const std::string& name, event_kind kind = event_kind::joined) {
    lifering::swim::record_fields subject;
    subject.name = name;
    std::vector<detail::member_change> changes;
    changes.push_back({kind, {}, {}, lifering::swim::make_record(subject)});
    made->push(std::move(changes));
  }

  void run() {
    context.restart();
    context.run();
  }

  asio::io_context context;
  std::shared_ptr<detail::dispatcher> made;
  std::vector<std::string> calls;
  std::vector<std::string> complaints;
  lifering::cluster_detail::listener_id message_listener{};
};

}  // namespace

TEST_CASE("messages come in order, and take turns with events", "[dispatcher]") {
  dispatching on;
  for (const auto* each : {"e1", "e2", "e3"})
    on.push_event(each);
  for (const auto* each : {"m1", "m2", "m3"})
    on.push_message(each);
  on.run();
  CHECK(on.calls == std::vector<std::string>{"e1", "m1", "e2", "m2", "e3", "m3"});
  CHECK(on.made->count().messages_delivered == 3);
  CHECK(on.made->count().message_bytes == 0);
}

TEST_CASE("beyond the limit the newest message is dropped and counted, and room comes back",
          "[dispatcher]") {
  constexpr std::size_t each = 128 + 72;
  dispatching on(3 * each);
  const std::string filler(72, 'x');
  for (int i = 0; i < 3; ++i) {
    CHECK(on.made->has_room(72));
    on.push_message(filler);
  }
  CHECK_FALSE(on.made->has_room(72));
  CHECK_FALSE(on.made->has_room(0));
  on.push_message("late");
  CHECK(on.made->count().messages_dropped == 1);
  CHECK(on.made->count().messages_refused == 2);
  CHECK(on.made->count().message_bytes == 3 * each);
  on.run();
  CHECK(on.calls == std::vector<std::string>{filler, filler, filler});
  CHECK(on.made->has_room(3 * each - 128));
  CHECK_FALSE(on.made->has_room(3 * each - 127));
}

TEST_CASE("many calls are dealt with in turns, none is lost", "[dispatcher]") {
  dispatching on;
  for (int i = 0; i < 500; ++i) {
    on.push_event("e" + std::to_string(i));
    on.push_message("m" + std::to_string(i));
  }
  on.run();
  CHECK(on.calls.size() == 1000);
}

TEST_CASE("without a handler there is no room", "[dispatcher]") {
  dispatching on;
  on.made->remove_listener(on.message_listener);
  CHECK_FALSE(on.made->has_room(0));
  on.push_message("lost");
  on.run();
  CHECK(on.calls.empty());
  CHECK(on.made->count().messages_dropped == 1);
}

TEST_CASE("once closed nothing is called", "[dispatcher]") {
  dispatching on;
  on.push_message("m");
  on.push_event("e");
  on.made->close();
  on.push_message("later");
  on.run();
  CHECK(on.calls.empty());
  CHECK_FALSE(on.made->has_room(0));
}

TEST_CASE("a handler that throws is complained of, and the next is called", "[dispatcher]") {
  dispatching on;
  on.made->remove_listener(on.message_listener);
  on.made->on_message([](const message&) { throw std::runtime_error("on purpose"); });
  on.made->on_message([](const message&) { throw 7; });
  on.push_message("m");
  on.push_event("e");
  on.run();
  CHECK(on.calls == std::vector<std::string>{"e"});
  CHECK(on.complaints.size() == 2);
  CHECK(on.made->count().thrown == 2);
}

TEST_CASE("listeners are called in order, whatever an earlier one throws or removes",
          "[dispatcher]") {
  dispatching on;
  lifering::cluster_detail::listener_id once{};
  once = on.made->on_event([&](const lifering::event&) {
    on.made->remove_listener(once);
    on.calls.push_back("once");
    throw 7;
  });
  on.made->on_event([&](const lifering::event&) { on.calls.push_back("last"); });
  on.made->on_message([&](const message& value) { on.calls.push_back(value.payload + " too"); });
  on.push_event("e1");
  on.push_message("m");
  on.push_event("e2");
  on.run();
  CHECK(on.calls == std::vector<std::string>{"e1", "once", "last", "m", "m too", "e2", "last"});
}

TEST_CASE("the news of our own failure overtakes all waiting events and messages", "[dispatcher]") {
  dispatching on;
  on.made->on_event([&](const lifering::event&) {
    if (on.calls.size() == 1) on.push_event("failed", event_kind::declared_failed);
  });
  on.push_event("e1");
  on.push_event("e2");
  on.push_message("m");
  on.run();
  CHECK(on.calls == std::vector<std::string>{"e1", "failed", "m", "e2"});
}
