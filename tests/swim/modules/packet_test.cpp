// What a packet keeps once it has been dealt with.
#include "support/catch.hpp"
#include "swim/values/message.hpp"

using namespace lifering::swim;

TEST_CASE("A cleared packet holds no updates, and keeps storage for one datagram's worth",
          "[swim]") {
  const bool is_much = GENERATE(false, true);
  update item;
  item.subject = make_record({});
  packet content;
  content.updates.assign(packet::updates_kept + (is_much ? 1 : 0), item);
  content.clear();
  CHECK(content.updates.empty());
  CHECK(content.updates.capacity() == (is_much ? 0 : packet::updates_kept));
  CHECK(item.subject->owners() == 1);
}

TEST_CASE("A packet that is cleared holds no part of a view", "[swim]") {
  packet content;
  content.body =
      GENERATE(body{view_rows{}}, body{view_delta{}}, body{view_compare{}}, body{view_summary{}});
  content.clear();
  CHECK(std::holds_alternative<std::monostate>(content.body));
}

TEST_CASE("A cleared packet equals a new one", "[swim]") {
  packet content{{"name", 1, 2, 3, 4, 5, 6, 7}, ack{1}, {update{}}, {broadcast{}}, {}};
  content.clear();
  CHECK((content == packet{}));
}
