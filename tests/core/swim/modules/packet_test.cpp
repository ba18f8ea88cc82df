// What a packet retains after clear().
#include "support/assertions/catch.hpp"
#include "swim/values/message.hpp"

using namespace lifering::swim;

TEST_CASE("a cleared packet has no updates, and keeps capacity for at most one datagram",
          "[swim]") {
  const bool exceeds_limit = GENERATE(false, true);
  update item;
  item.record = make_record({});
  packet content;
  content.updates.assign(packet::updates_kept + (exceeds_limit ? 1 : 0), item);
  content.clear();
  CHECK(content.updates.empty());
  CHECK(content.updates.capacity() == (exceeds_limit ? 0 : packet::updates_kept));
  CHECK(item.record->owners() == 1);
}

TEST_CASE("clearing a packet discards a body that contains view data", "[swim]") {
  packet content;
  content.body = GENERATE(body{view_entries{}}, body{view_delta{}}, body{view_compare{}},
                          body{view_summary{}});
  content.clear();
  CHECK(std::holds_alternative<std::monostate>(content.body));
}

TEST_CASE("a cleared packet equals a new one", "[swim]") {
  packet content{{"name", 1, 2, 3, 4, 5, 6, 7}, ack{1}, {update{}}, {broadcast{}}, {}};
  content.clear();
  CHECK((content == packet{}));
}
