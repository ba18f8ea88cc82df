// Key files, token files and the steps of a key rotation, as version 0.1.0 wrote them. Later
// versions must read them, so these recordings are never changed.
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/control.hpp>
#include <lifering/testing.hpp>

#include "support/assertions/catch.hpp"
#include "support/inspection/hex.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test::recorded_secrets {
namespace {

const std::string old_key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n";
const std::string new_key = "uNX0czxw/Y19b4994TNJTWnecIX9N+OHn5zjJtDYSoY=\n";
const std::string old_id = "2922d5d7c068c6b7";
const std::string new_id = "5b38710bf0b3db3b";

TEST_CASE("a recorded key file has the recorded ids, and is written back unchanged") {
  const scratch_file file(old_key + new_key);
  lifering::keyring keys;
  REQUIRE(keys.add_file(file.path()));
  CHECK(keys.ids() == std::vector{old_id, new_id});
  REQUIRE(keys.save());
  CHECK(content_of(file.path()) == old_key + new_key);
}

TEST_CASE("a recorded token file is read") {
  const scratch_file file("0123456789abcdef0123456789abcdef\n");
  CHECK(lifering::control::read_token_file(file.path()).or_throw() ==
        "0123456789abcdef0123456789abcdef");
}

TEST_CASE("the recorded steps of a rotation unwrap the new key, and replace the old one") {
  const scratch_file file("000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n");
  lifering::testing::network network;
  lifering::options given = network.options("a");
  given.keyring = std::make_shared<lifering::keyring>();
  REQUIRE(given.keyring->add_file(file.path()));
  lifering::cluster member(given);
  const lifering::control::handler routes(member);
  REQUIRE(member.start());
  const auto run = [&](const std::string& step) {
    const auto replies =
        lifering::messenger(member).query({"lifering.keys", step}, std::chrono::minutes(1));
    CHECK_THAT(replies.or_throw().responses.at("a"),
               Catch::Matchers::ContainsSubstring(R"("problem":"")"));
  };

  run("check");
  run("install " + old_id + ' ' +
      bytes_from_hex("52cfcfb88cbda39000311ca0c2d5cb172d1d72e94162dbe7ab1559e9168da5849368ff13194e"
                     "cce9ff29841a49031518d5d413aa7ec46a012f70e8a6629ebf42037dab53de6e0b2015813024"
                     "0ad4e7a2888a49cc"));
  CHECK(content_of(file.path()) == old_key + new_key);
  for (const char* step : {"verify ", "use ", "confirm ", "retire "})
    run(step + new_id);
  CHECK(content_of(file.path()) == new_key);
}

}  // namespace
}  // namespace lifering_test::recorded_secrets
