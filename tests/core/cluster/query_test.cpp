// Queries through the public interface; tests/sim has them under packet loss.
#include <future>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;

namespace {

struct query_pair {
  query_pair() {
    requester.serve();
    peer.serve();
    monitor(requester).join(seeds_of(peer)).or_throw();
  }

  /// Makes the peer keep its first query without responding.
  std::future<lifering::incoming_query> hold_query() {
    messenger(peer).on_query(
        "load", [this](const lifering::incoming_query& query) { held.set_value(query); });
    return held.get_future();
  }

  std::promise<lifering::incoming_query> held;
  lifering::cluster requester{never_failing_options("requester")};
  lifering::cluster peer{never_failing_options("peer")};
};

}  // namespace

TEST_CASE_METHOD(
    query_pair,
    "a query's result lists a member as declined unless a listener on that member responds",
    "[query]") {
  const auto listener = messenger(peer).on_query("greet", [](const auto& query) {
    query.respond(query.payload + ' ' + query.from).or_throw();
  });
  messenger(peer).on_query("most", [](const auto& query) {
    query.respond(std::string(query.max_response_size, 'x')).or_throw();
  });
  messenger(peer).on_query("more", [](const auto& query) {
    query.respond(std::string(query.max_response_size + 1, 'x')).or_throw();
  });
  const auto result = messenger(requester).query({"greet", "hello"}, patience).or_throw();
  CHECK(result.responses.at("peer") == "hello requester");
  CHECK(result.declined == std::vector<std::string>{"requester"});
  CHECK(messenger(requester).query({"most"}, patience).or_throw().responses.at("peer").size() >
        1250);
  CHECK(messenger(requester).query({"more"}, patience).or_throw().declined.size() == 2);
  CHECK(stat(peer, "callbacks_thrown") == 1);
  CHECK(messenger(requester).query({"other"}, patience).or_throw().declined.size() == 2);
  listener.remove();
  CHECK(messenger(requester).query({"greet"}, patience).or_throw().declined.size() == 2);
  CHECK_THROWS_WITH(messenger(requester).query({"", std::string(2000, 'x')}, patience).or_throw(),
                    Catch::Matchers::ContainsSubstring("2000"));
}

TEST_CASE_METHOD(
    query_pair,
    "a query may get its response later, from another thread, and only the first response counts",
    "[query]") {
  auto arrived = hold_query();
  std::future<lifering::result<lifering::query_result>> result;
  messenger(requester).query({"load"}, into(result));
  const auto query = arrived.get();
  CHECK(query.respond(std::string(query.max_response_size + 1, 'x')).error() ==
        lifering::errc::message_too_large);
  query.respond("first").or_throw();
  query.respond("second").or_throw();
  CHECK(result.get().or_throw().responses.at("peer") == "first");
}

TEST_CASE_METHOD(query_pair,
                 "cancel() and stop() both complete a pending query with errc::canceled",
                 "[query]") {
  auto arrived = hold_query();
  std::future<lifering::result<lifering::query_result>> ended;
  const lifering::pending_call call = messenger(requester).query({"load"}, 1h, into(ended));
  const auto query = arrived.get();
  SECTION("cancellation") {
    call.cancel();
  }
  SECTION("stop") {
    requester.stop();
  }
  CHECK(ended.get().error() == lifering::errc::canceled);
  peer.stop();
  query.respond("too late").or_throw();
}
