// The base64 of the etcd store and of memcached's meta commands.
#include "base/base64.hpp"

#include "support/assertions/catch.hpp"

TEST_CASE("base64 is padded, and has the standard alphabet", "[base]") {
  const auto [bytes, text] = GENERATE(table<std::string, std::string>(
      {{"", ""}, {"f", "Zg=="}, {"fo", "Zm8="}, {"foobar", "Zm9vYmFy"}, {"\xfb\xff", "+/8="}}));
  CHECK(lifering::base::to_base64(bytes) == text);
  CHECK(lifering::base::from_base64(text).value() == bytes);
}

TEST_CASE("malformed base64 is rejected", "[base]") {
  const std::string text =
      GENERATE(as<std::string>{}, "Zg", "Zg=", "Zh==", "Zg==Zg==", "Zm9!", "Zm9\xe4");
  CAPTURE(text);
  CHECK_FALSE(lifering::base::from_base64(text).has_value());
}
