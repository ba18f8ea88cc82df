// How messages and events reach listeners, and what happens when listeners are slow.
#include "cluster/events/dispatcher.hpp"

#include <asio/io_context.hpp>

#include "support/assertions/catch.hpp"

using lifering::event_kind;
using lifering::message;
using lifering::message_kind;
namespace detail = lifering::cluster_detail;

namespace {

/// A dispatcher that is driven by this thread.
struct dispatcher_fixture {
  explicit dispatcher_fixture(std::size_t message_bytes = 1 << 20)
      : dispatcher(std::make_shared<detail::dispatcher>(
            context.get_executor(), lifering::limit_options{.message_queue = message_bytes},
            [this](const std::string& what) { exceptions.push_back(what); })) {
    dispatcher->add_listener<lifering::event>([this](const lifering::event& value) {
      calls.push_back(std::get<lifering::member_event>(value).subject.name);
    });
    message_listener = dispatcher->add_listener<message>(
        [this](const message& value) { calls.push_back(value.payload); });
  }

  void push_message(const std::string& payload) {
    dispatcher->push(message{"n", message_kind::direct, payload, {}});
  }

  void push_event(const std::string& name, event_kind kind = event_kind::joined) {
    lifering::swim::record_fields fields;
    fields.name = name;
    if (kind == event_kind::failed) fields.state = lifering::member_state::failed;
    std::vector<detail::member_change> changes;
    changes.push_back({kind, {}, {}, lifering::swim::make_record(fields)});
    dispatcher->push(std::move(changes));
  }

  void run() {
    context.restart();
    context.run();
  }

  asio::io_context context;
  std::shared_ptr<detail::dispatcher> dispatcher;
  std::vector<std::string> calls;
  std::vector<std::string> exceptions;
  lifering::cluster_detail::listener_id message_listener{};
};

}  // namespace

TEST_CASE("messages are delivered in order, alternating with events", "[dispatcher]") {
  dispatcher_fixture test;
  for (const auto* each : {"e1", "e2", "e3"})
    test.push_event(each);
  for (const auto* each : {"m1", "m2", "m3"})
    test.push_message(each);
  CHECK(test.dispatcher->count().queued == 3);
  test.run();
  CHECK(test.dispatcher->count().delivered == 3);
  CHECK(test.calls == std::vector<std::string>{"e1", "m1", "e2", "m2", "e3", "m3"});
  CHECK(test.dispatcher->count().messages_delivered == 3);
  CHECK(test.dispatcher->count().message_bytes == 0);
}

TEST_CASE(
    "a full message queue drops and counts new messages, and accepts messages again once it is "
    "emptied",
    "[dispatcher]") {
  constexpr std::size_t each = 128 + 72;
  dispatcher_fixture test(3 * each);
  const std::string filler(72, 'x');
  for (int i = 0; i < 3; ++i) {
    CHECK(test.dispatcher->admit_message(72));
    test.push_message(filler);
  }
  CHECK_FALSE(test.dispatcher->admit_message(72));
  CHECK_FALSE(test.dispatcher->admit_message(0));
  test.push_message("late");
  CHECK(test.dispatcher->count().messages_dropped == 1);
  CHECK(test.dispatcher->count().messages_rejected == 2);
  CHECK(test.dispatcher->count().message_bytes == 3 * each);
  test.run();
  CHECK(test.calls == std::vector<std::string>{filler, filler, filler});
  test.push_message(filler);
  CHECK(test.dispatcher->admit_message(2 * each - 128));
  CHECK_FALSE(test.dispatcher->admit_message(2 * each - 127));
}

TEST_CASE("an empty message queue accepts one message that exceeds its limit", "[dispatcher]") {
  dispatcher_fixture test(1000);
  const std::string large(2000, 'x');
  CHECK(test.dispatcher->admit_message(large.size()));
  test.push_message(large);
  CHECK_FALSE(test.dispatcher->admit_message(0));
  test.run();
  CHECK(test.calls == std::vector{large});
}

TEST_CASE("many queued events and messages are all delivered", "[dispatcher]") {
  dispatcher_fixture test;
  for (int i = 0; i < 500; ++i) {
    test.push_event("e" + std::to_string(i));
    test.push_message("m" + std::to_string(i));
  }
  test.run();
  CHECK(test.calls.size() == 1000);
}

TEST_CASE("the dispatcher rejects messages if it has no message listener", "[dispatcher]") {
  dispatcher_fixture test;
  test.dispatcher->remove_listener(test.message_listener);
  CHECK_FALSE(test.dispatcher->admit_message(0));
  test.push_message("lost");
  test.run();
  CHECK(test.calls.empty());
  CHECK(test.dispatcher->count().messages_dropped == 1);
}

TEST_CASE("a new listener gets exactly one joined for each present peer, whenever it is added",
          "[dispatcher]") {
  dispatcher_fixture test;
  std::map<std::string, int> presence;
  const auto add_listener = [&] {
    test.dispatcher->add_listener<lifering::event>([&](const lifering::event& value) {
      const auto& change = std::get<lifering::member_event>(value);
      if (change.kind == event_kind::updated) return;
      const int count = presence[change.subject.name] += change.kind == event_kind::joined ? 1 : -1;
      CHECK((count == 0 || count == 1));
      if (count == 0) presence.erase(change.subject.name);
    });
  };
  // Another listener adds it, while an event is being delivered.
  int remaining = GENERATE(range(1, 7));
  test.dispatcher->add_listener<lifering::event>([&](const lifering::event&) {
    if (--remaining == 0) add_listener();
  });
  test.push_event("self", event_kind::updated);
  for (const auto* each : {"a", "b", "c"})
    test.push_event(each);
  test.push_event("b", event_kind::failed);
  test.push_event("c", event_kind::updated);
  test.run();
  CHECK(presence == std::map<std::string, int>{{"a", 1}, {"c", 1}});
  CHECK(test.calls.size() == 6);  // An earlier listener gets nothing twice.
}

TEST_CASE("a closed dispatcher calls no listener", "[dispatcher]") {
  dispatcher_fixture test;
  test.push_message("m");
  test.push_event("e");
  test.dispatcher->close();
  test.push_message("later");
  test.run();
  CHECK(test.calls.empty());
  CHECK_FALSE(test.dispatcher->admit_message(0));
}

TEST_CASE("a listener's exception is reported, and the next listener is called", "[dispatcher]") {
  dispatcher_fixture test;
  test.dispatcher->remove_listener(test.message_listener);
  test.dispatcher->add_listener<message>(
      [](const message&) { throw std::runtime_error("on purpose"); });
  test.dispatcher->add_listener<message>([](const message&) { throw 7; });
  test.push_message("m");
  test.push_event("e");
  test.run();
  CHECK(test.calls == std::vector<std::string>{"e"});
  CHECK(test.exceptions ==
        std::vector<std::string>{"on purpose",
                                 "unknown exception (not derived from std::exception)"});
  CHECK(test.dispatcher->count().thrown == 2);
}

TEST_CASE("listeners are called in order, even if an earlier one throws or removes itself",
          "[dispatcher]") {
  dispatcher_fixture test;
  lifering::cluster_detail::listener_id once{};
  once = test.dispatcher->add_listener<lifering::event>([&](const lifering::event&) {
    test.dispatcher->remove_listener(once);
    test.calls.push_back("once");
    throw 7;
  });
  test.dispatcher->add_listener<lifering::event>(
      [&](const lifering::event&) { test.calls.push_back("last"); });
  test.dispatcher->add_listener<message>(
      [&](const message& value) { test.calls.push_back(value.payload + " too"); });
  test.push_event("e1");
  test.push_message("m");
  test.push_event("e2");
  test.run();
  CHECK(test.calls == std::vector<std::string>{"e1", "once", "last", "m", "m too", "e2", "last"});
}

TEST_CASE("a declared_failed event is delivered before all queued events and messages",
          "[dispatcher]") {
  dispatcher_fixture test;
  test.dispatcher->add_listener<lifering::event>([&](const lifering::event&) {
    if (test.calls.size() == 1) test.push_event("failed", event_kind::declared_failed);
  });
  test.push_event("e1");
  test.push_event("e2");
  test.push_message("m");
  test.run();
  CHECK(test.calls == std::vector<std::string>{"e1", "failed", "m", "e2"});
}
