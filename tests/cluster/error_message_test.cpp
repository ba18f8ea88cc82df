// Error messages and log lines of lifering::cluster, and extreme timeouts.
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <functional>

#include "cluster/facade_support.hpp"
#include "support/catch.hpp"
#include "support/log_memory.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

struct refusal {
  std::string what;
  std::function<void()> call;
  errc code;
  std::string explanation;  ///< Text that the message must contain.
};

void check(const std::vector<refusal>& refusals) {
  for (const auto& each : refusals) {
    INFO(each.what);
    try {
      each.call();
      FAIL_CHECK("nothing was thrown");
    } catch (const std::system_error& error) {
      const std::string said = error.what();
      INFO(said);
      CHECK(error.code() == each.code);
      CHECK(said.find(each.explanation) != std::string::npos);
      // The message must not repeat the code's general text, which std::system_error would add.
      CHECK(said.find(": " + error.code().message()) == std::string::npos);
    }
  }
}

}  // namespace

TEST_CASE("an error, thrown or returned, has one message that names the value", "[cluster]") {
  pair_of_members both;
  cluster &first = both.first, &second = both.second;
  auto unnamed = member_options("");
  auto on_slots = member_options("c");
  on_slots.placement.vnodes = 200;
  check({
      {"options", [&] { cluster{unnamed}; }, errc::empty_name, "1 to 255 bytes"},
      {"placement", [&] { cluster{on_slots}; }, errc::invalid_placement, "vnodes is 200"},
      {"second start", [&] { first.start(); }, errc::already_started, "started before"},
      {"seed", [&] { first.join({"a b"}).or_throw(); }, errc::invalid_seed, "\"a b\" is no seed"},
      {"seed's port", [&] { first.join({"[::1]:70000"}).or_throw(); }, errc::invalid_seed,
       "whose port is above 65535"},
      {"metadata", [&] { first.update({.metadata = std::string(513, 'm')}); },
       errc::metadata_too_large, "513 bytes; at most 512"},
      {"service", [&] { first.update({.service = std::string(256, 's')}); }, errc::service_too_long,
       "256 bytes; at most 255"},
      {"message",
       [&] { messenger(first).send_reliably("b", std::string(2 << 20, 'x')).or_throw(); },
       errc::message_too_large, "2097152 bytes; at most"},
      {"receiver", [&] { messenger(first).send("nobody", "x").or_throw(); }, errc::unknown_member,
       "\"nobody\""},
      {"forget nobody", [&] { monitor(first).forget("nobody").or_throw(); }, errc::unknown_member,
       "\"nobody\""},
      {"forget oneself", [&] { monitor(first).forget("a").or_throw(); }, errc::unknown_member,
       "no failed member that is remembered is called \"a\""},
      {"forget a live one", [&] { monitor(first).forget("b").or_throw(); }, errc::unknown_member,
       "tombstones() lists"},
      {"leave twice",
       [&] {
         second.leave().or_throw();
         second.leave().or_throw();
       },
       errc::stopped, "has left"},
      {"speak after a leave", [&] { messenger(second).send("a", "x").or_throw(); }, errc::stopped,
       "has left"},
  });
}

TEST_CASE("seeds that don't answer are named in the log, each with its reason", "[cluster]") {
  // One seed accepts connections and stays silent, and the other refuses them.
  asio::io_context context;
  using asio::ip::tcp;
  const tcp::endpoint loopback(asio::ip::make_address(own_host()), 0);
  tcp::acceptor silent(context, loopback);
  tcp::acceptor closed(context, loopback);
  const auto address_of = [](const tcp::acceptor& at) {
    return own_host() + ':' + std::to_string(at.local_endpoint().port());
  };
  const std::vector<std::string> seeds{address_of(silent), address_of(closed)};
  closed.close();

  log_memory log;
  auto options = member_options("a");
  options.level = lifering::log_level::warning;
  options.log = log.sink();
  {
    cluster member(options);
    member.start();
    CHECK(member.join(seeds, 3s).error == errc::no_seed_answered);
  }
  CHECK(log.says("No seed has answered yet ("));
  CHECK(log.says(seeds[0] + ": no answer in time"));
  CHECK(log.says(seeds[1] + ": nobody listens there"));
  CHECK(log.says("Serving alone and retrying."));
}

TEST_CASE("a member whose only seed is itself doesn't log that it has joined", "[cluster]") {
  cluster other(member_options("other"));
  other.start();
  log_memory log;
  auto options = member_options("a");
  options.level = lifering::log_level::info;
  options.log = log.sink();
  const std::string seed = GENERATE("itself", "another one, whose address it says it has", "none");
  CAPTURE(seed);
  const bool is_mistaken = seed.starts_with("another");
  if (is_mistaken) options.advertise = seeds_of(other).front();
  {
    cluster member(options);
    member.start();
    auto seeds = seeds_of(is_mistaken ? other : member);
    if (seed == "none") seeds.clear();
    CHECK(member.join(seeds).or_throw() == 0);
  }
  CHECK(log.says("Every seed is ourselves. Serving alone.") == (seed != "none"));
  CHECK(log.says("No seed was given. Serving alone.") == (seed == "none"));
  CHECK_FALSE(log.says("Joined"));
}

TEST_CASE("a negative timeout has already passed, and the largest one doesn't overflow",
          "[cluster]") {
  constexpr auto least = std::chrono::milliseconds::min();
  constexpr auto most = std::chrono::milliseconds::max();
  cluster member(member_options("a"));
  member.start();
  CHECK(monitor(member).wait_for(1, least));
  CHECK(monitor(member).wait_for(0, -1s));
  CHECK_FALSE(monitor(member).wait_for(2, least));
  auto error = member.join({"127.0.0.1:1"}, least).error;
  CHECK((error == errc::no_seed_answered || error == errc::timed_out));
  CHECK(error != errc::invalid_seed);

  cluster second(member_options("b"));
  second.start();
  CHECK(second.join(seeds_of(member), most).or_throw() == 1);
  CHECK(monitor(member).wait_for(2, most));
  CHECK(second.leave(most).or_throw().acknowledged == 1);
}
