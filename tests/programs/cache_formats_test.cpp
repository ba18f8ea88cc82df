// The commands and entries that members of lifering-cache exchange, as version 0.1.0 encodes them.
// Later versions must read them, so these recordings are never changed.
#include "command.hpp"
#include "items.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/hex.hpp"

namespace lifering_test::cache_formats {
namespace {

using namespace memcache;

const std::string recorded_get = bytes_from_hex("00 00 00001000");
const std::string recorded_set = bytes_from_hex(
    "02 00 00000000 00000007 0000000000000e10 0000000000000000 0000000000000000 0000000000000000");
const std::string recorded_entry = bytes_from_hex("00 00 00000007 0000000000000102 6170706c65");

void check_command(const std::string& recording, const command& expected) {
  CHECK(encode(expected) == recording);
  std::string_view rest = recording;
  CHECK(encode(take_command(rest)) == recording);
  CHECK(rest.empty());
}

TEST_CASE("recorded commands are still encoded and decoded in the same way") {
  check_command(recorded_get, {.name = verb::get, .value_budget = 4096});
  check_command(recorded_set, {.name = verb::set, .flags = 7, .expiry = 3600});
  check_command(
      bytes_from_hex("09 03 00000006 35 0000000000000008 0000000000000009 00000001"
                     "0000000000000002 0000000000000003 0000000000000004 0000000000000005"),
      {.name = verb::decr,
       .flags = 1,
       .expiry = 2,
       .cas_id = 3,
       .delta = 4,
       .creates = true,
       .initial = 5,
       .value_budget = 6,
       .meta = meta_options{.sets_expiry = true,
                            .checks_cas_id = true,
                            .drops_value = true,
                            .wants_value = true,
                            .created_expiry = 8,
                            .recache_expiry = 9}});
  check_command(bytes_from_hex("00 02 00000000 4e 0000000000000000 0000000000000000"),
                {.name = verb::get,
                 .meta = meta_options{.invalidates = true,
                                      .shows_old_expiry = true,
                                      .drops_value = true,
                                      .keeps_lru_position = true}});
}

TEST_CASE("the commands and their outcomes keep their recorded numbers") {
  using enum verb;
  for (int number = 0; const verb each : {get, gat, set, add, replace, append, prepend, cas, incr,
                                          decr, touch, erase})
    CHECK(static_cast<int>(each) == number++);
  using enum outcome;
  for (int number = 0; const outcome each : {done, not_found, exists, not_stored, not_a_number,
                                             no_memory, over_budget, needs_write, failed})
    CHECK(static_cast<int>(each) == number++);
}

TEST_CASE("recorded results are still encoded and decoded in the same way") {
  const std::string with_details =
      bytes_from_hex("02 05 00000000 0000000000000000 0000000000000001 00000002 00000003 01");
  CHECK(encode(command_result{.flags = 7, .cas_id = 258, .data = "apple"}) == recorded_entry);
  CHECK(encode(command_result{.result = outcome::exists,
                              .marks = {.is_stale = true},
                              .details = entry_details{1, 2, 3, true, false}}) == with_details);
  for (const std::string& recording : {recorded_entry, with_details})
    CHECK(encode(decode_result(recording)) == recording);
}

TEST_CASE("a recorded entry that has moved here is served, and a recorded set replaces it") {
  item_store items(1 << 20);
  REQUIRE(items.put(0, "fruit", recorded_entry, item_store::never));
  CHECK(items.read(0, "fruit", recorded_get) == recorded_entry);

  items.write(0, "fruit", recorded_set + "apple");
  std::string stored(items.find(0, "fruit").value().value);
  CHECK(stored.replace(6, 8, recorded_entry, 6, 8) == recorded_entry);  // The CAS id is new.
}

}  // namespace
}  // namespace lifering_test::cache_formats
