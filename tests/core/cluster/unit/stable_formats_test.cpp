// The files that a member keeps for its next start, and its requests for pins. Other versions read
// them, so these recordings are never changed.

#include <filesystem>
#include <string>

#include "cluster/files/peers_file.hpp"
#include "cluster/routing/pins.hpp"
#include "cluster/routing/pins_file.hpp"
#include "cluster/validation.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test::stable_formats {
namespace {

using namespace std::string_literals;
using namespace lifering::cluster_detail;

TEST_CASE("a recorded pins file is read and written back unchanged", "[stable]") {
  const std::string recording =
      "lifering pins of \"a\" in \"shop\", checksum 4543098162897452724\n"
      "\x80\0\3big\0\0\0\0\1\2\1k\0\0\0\0\0\7"s;
  const scratch_file file(recording);
  lifering::options given{.name = "a", .cluster = "shop"};
  given.pins_file = file.path();
  log_recorder log;
  const lifering::base::logger logger{log.sink(), lifering::log_level::warning};
  const auto self =
      pins_file(given, logger).restore(lifering::swim::make_record(initial_record(given)));
  CHECK((lifering::swim::to_member(*self).claims ==
         lifering::ring_claims{.pins = {{"big", 258}, {"k", 7}}, .dedicated = true}));

  std::filesystem::remove(file.path());
  pins_file(given, logger).save(*self, [] {});  // The destructor waits for the write.
  CHECK(content_of(file.path()) == recording);
}

TEST_CASE("a recorded peers file is read and written back unchanged", "[stable]") {
  const std::string recording =
      "lifering peers of \"shop\"\n10.0.0.1:7946\n[2001:db8::1]:80\nend\n";
  const scratch_file file(recording);
  log_recorder log;
  const lifering::base::logger logger{log.sink(), lifering::log_level::warning};
  const auto peers = peers_file(file.path(), "shop", logger).read();

  std::filesystem::remove(file.path());
  peers_file(file.path(), "shop", logger).save(peers);
  CHECK(content_of(file.path()) == recording);
}

TEST_CASE("recorded pin requests are still encoded and applied in the same way", "[stable]") {
  lifering::ring_claims claims;
  const auto apply_request = [&claims](const std::string& recording,
                                       const std::string& written_today) {
    CHECK(written_today == recording);
    const claim_change change = read_pin_request(recording).value();
    change(claims);
  };
  CHECK(pin_topic == "lifering.pin");
  apply_request("p258 a key", pin_request(pin_action::pin, "a key", 258));
  apply_request("d0 ", pin_request(pin_action::dedicate, ""));
  CHECK((claims == lifering::ring_claims{.pins = {{"a key", 258}}, .dedicated = true}));
  apply_request("u0 a key", pin_request(pin_action::unpin, "a key"));
  apply_request("n0 ", pin_request(pin_action::undedicate, ""));
  CHECK((claims == lifering::ring_claims{}));
  CHECK(!read_pin_request("x0 a request of a later version"));
}

}  // namespace
}  // namespace lifering_test::stable_formats
