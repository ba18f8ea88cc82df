// The cache's records and requests, which travel inside the messages of the nodes. Other versions
// read them, so these recordings are never changed. Neither has room for further fields: a change
// needs the two releases that lib/protocols.md describes.
#include "cache/loading/record.hpp"

#include <string>

#include "cache/loading/cache_store.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/hex.hpp"

namespace lifering_test::record_test {
namespace {

using lifering::cache_detail::cache_store;
using lifering::cache_detail::instant;
using lifering::cache_detail::load_failure;
using lifering::cache_detail::load_lock;
using lifering::cache_detail::record;

const record plain{.content = record::kind::value, .version = 7, .value = "v"};
const load_lock lock{.id = 8, .holder = 9, .deadline = instant(4000)};

TEST_CASE("cache records keep their wire format, and survive a round trip") {
  const auto check = [](const record& meant, const std::string& digits) {
    const std::string recording = bytes_from_hex(digits);
    CHECK(meant.encode({}) == recording);
    CHECK(record::decode(recording, {}).encode({}) == recording);
  };
  check(plain, "01 0700000000000000 76");
  check({.content = record::kind::not_found, .version = 7}, "02 0700000000000000");
  check({.content = record::kind::value, .version = 7, .omits_value = true}, "21 0700000000000000");
  check({.lock = load_lock{8, 9, instant(4000), true}},
        "48 0000000000000000 0800000000000000 0900000000000000 a00f000000000000");

  record full = plain;
  full.refresh_at = instant(-1000);
  full.served_until = instant(2000);
  full.stale_until = instant(3000);
  full.lock = lock;
  full.failure = load_failure{10, make_error_code(lifering::errc::timed_out), "slow"};
  check(full,
        "1d 0700000000000000 "
        "18fcffffffffffff d007000000000000 b80b000000000000 "  // The times.
        "0800000000000000 0900000000000000 a00f000000000000 "  // The load lock.
        // The failure.
        "0a00000000000000 0200000000000000 1900000000000000 0400000000000000 736c6f77 "
        "76");
}

// A loader's error reaches other members as its number. So a new code goes at the end of errc.
static_assert(static_cast<int>(lifering::errc::not_found) == 19);
static_assert(static_cast<int>(lifering::errc::keys_lost) == 40);

TEST_CASE("cache requests keep their wire format") {
  CHECK(cache_store::lookup(0).empty());
  CHECK(cache_store::lookup(7) == bytes_from_hex("0700000000000000"));
  CHECK(cache_store::acquire(7, 6, lock) ==
        bytes_from_hex("61 0700000000000000 0600000000000000 08 0000000000000000 "
                       "0800000000000000 0900000000000000 a00f000000000000"));
  CHECK(cache_store::fill(8, plain) ==
        bytes_from_hex("66 0000000000000000 0800000000000000 01 0700000000000000 76"));
  CHECK(cache_store::set(plain) ==
        bytes_from_hex("73 0000000000000000 0000000000000000 01 0700000000000000 76"));
}

}  // namespace
}  // namespace lifering_test::record_test
