// What the driver logs: each event once, with the relevant address.
#include <lifering/error.hpp>

#include "net/peer.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"

namespace lifering::net {
namespace {

using lifering_test::log_recorder;
using test::peer;
using test::quick_options;

TEST_CASE("the startup log line reports the bound and advertised addresses, and the buffer sizes") {
  asio::io_context context;
  log_recorder log;
  auto options = quick_options("logged", "0.0.0.0:0");
  options.allow = base::allow_list({"0.0.0.0/0"});
  options.log = base::logger(log.sink(), log_level::info);
  peer logged(context, std::move(options));
  REQUIRE_FALSE(logged.driver().open());
  REQUIRE(log.lines().size() == 1);
  const auto advertised = logged.driver().protocol().self()->address.to_string();
  CHECK_THAT(log.lines()[0],
             Catch::Matchers::ContainsSubstring(logged.address()) &&
                 Catch::Matchers::ContainsSubstring("advertised as " + advertised + " (") &&
                 Catch::Matchers::ContainsSubstring("UDP buffers"));
}

TEST_CASE("the first log line reports whether traffic is encrypted") {
  const auto [mode, expected] = GENERATE(table<std::optional<encryption_mode>, std::string>(
      {{std::nullopt, "; not encrypted;"},
       {encryption_mode::off, "; not encrypted;"},
       {encryption_mode::accept, "; encrypted, but accepts unencrypted packets;"},
       {encryption_mode::require, "; encrypted;"}}));
  asio::io_context context;
  log_recorder log;
  auto options = quick_options("logged", "0.0.0.0:0");
  options.log = base::logger(log.sink(), log_level::info);
  if (mode) {
    const auto keys = std::make_shared<keyring>();
    keys->add(std::string(64, 'a'));
    keys->set_mode(*mode);
    options.keys = keys;
  }
  peer logged(context, std::move(options));
  REQUIRE_FALSE(logged.driver().open());
  CHECK_THAT(log.lines().at(0), Catch::Matchers::ContainsSubstring(expected));
}

TEST_CASE("listening beyond loopback with an optional key logs one warning with the next step") {
  const std::string bind = GENERATE("0.0.0.0:0", "[::]:0", "127.0.0.1:0", "[::1]:0");
  const auto [protection, next_step] =
      GENERATE(table<std::string, std::string>({{"off", "set the mode to accept"},
                                                {"accept", "set the mode to require"},
                                                {"require", ""},
                                                {"allow list", ""}}));
  CAPTURE(bind, protection);
  asio::io_context context;
  log_recorder log;
  auto options = quick_options("logged", bind);
  options.log = base::logger(log.sink(), log_level::warning);
  const auto keys = std::make_shared<keyring>();
  options.keys = keys;
  options.allow = {};
  if (const auto mode = parse_encryption_mode(protection)) {
    keys->add(std::string(64, 'a'));
    keys->set_mode(*mode);
  }
  if (protection == "allow list") options.allow = base::allow_list({"0.0.0.0/0", "::/0"});
  const bool is_exposed = options.bind.is_unspecified() && !next_step.empty();
  peer logged(context, std::move(options));
  REQUIRE_FALSE(logged.driver().open());
  REQUIRE(log.lines().size() == (is_exposed ? 1 : 0));
  if (is_exposed)
    CHECK_THAT(log.lines()[0], Catch::Matchers::ContainsSubstring(next_step) &&
                                   Catch::Matchers::ContainsSubstring(logged.address()));
}

TEST_CASE("a warning is logged if a seed or the local address is not in the allow list") {
  asio::io_context context;
  log_recorder log;
  auto options = quick_options("logged", "127.0.0.1:0");
  options.allow = base::allow_list({"10.0.0.0/8"});
  options.log = base::logger(log.sink(), log_level::warning);
  peer logged(context, std::move(options));
  REQUIRE_FALSE(logged.driver().open());
  logged.driver().start();
  REQUIRE(log.lines().size() == 1);
  CHECK_THAT(log.lines()[0],
             Catch::Matchers::ContainsSubstring(logged.address() + " is not in the allow list"));
  const auto* done = logged.completion(logged.join({"127.0.0.1:9"}));
  REQUIRE(done);
  CHECK(done->error == errc::no_seed_responded);
  REQUIRE(log.lines().size() == 2);
  CHECK_THAT(log.lines()[1], Catch::Matchers::ContainsSubstring(
                                 "127.0.0.1:9: the address is not in the allow list"));
}

TEST_CASE("a seed without a usable address is logged once, even after repeated joins") {
  asio::io_context context;
  log_recorder log;
  auto options = quick_options("logged", "127.0.0.1:0");
  options.log = base::logger(log.sink(), log_level::warning);
  peer logged(context, std::move(options));
  REQUIRE_FALSE(logged.driver().open());
  logged.driver().start();
  REQUIRE(logged.completion(logged.join({"[::1]:7946"})));
  REQUIRE(logged.completion(logged.join({"[::1]:7946"})));
  REQUIRE(log.lines().size() == 1);
  CHECK_THAT(log.lines()[0], Catch::Matchers::ContainsSubstring("[::1]:7946"));
}

}  // namespace
}  // namespace lifering::net
