// result<T>: checked access to the value, and the conversions that must not compile.
#include <any>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>

#include "support/assertions/catch.hpp"

namespace {

using lifering::errc;
using lifering::failure;
using lifering::result;

// An error never becomes a value, and a result without a value never gains one.
static_assert(!std::is_constructible_v<result<bool>, std::error_code>);
static_assert(!std::is_constructible_v<result<bool>, const char*>);
static_assert(!std::is_constructible_v<result<bool>, result<int>>);
static_assert(!std::is_constructible_v<result<std::any>, errc>);
static_assert(!std::is_constructible_v<result<std::any>, std::errc>);
static_assert(!std::is_constructible_v<result<std::optional<bool>>, result<>>);
static_assert(!std::is_constructible_v<result<>, errc>);
static_assert(!std::is_convertible_v<result<bool>, bool>);
static_assert(!std::is_convertible_v<result<int>&, result<>&>);
static_assert(!std::is_copy_constructible_v<result<std::unique_ptr<int>>>);
static_assert(std::is_nothrow_move_constructible_v<result<std::string>>);

TEST_CASE("a successful result has a value and no error", "[base]") {
  result<std::string> got = "anvil";
  CHECK(got.has_value());
  CHECK_FALSE(got.error());
  CHECK(got.message().empty());
  got->append("s");
  CHECK(*got == "anvils");
  CHECK(got.or_throw() == "anvils");
  CHECK(got.value_or("nothing") == "anvils");
}

TEST_CASE("every access to the value of a failed result throws its error", "[base]") {
  result<std::string> got = "stale";
  got = failure(errc::timed_out, "too slow");
  const auto& constant = got;
  const auto temporary = [&] { return got; };
  CHECK_FALSE(got.has_value());
  CHECK(got.value_or("nothing") == "nothing");
  CHECK_THROWS_WITH(*got, "too slow");
  CHECK_THROWS_WITH(*constant, "too slow");
  CHECK_THROWS_WITH(*temporary(), "too slow");
  CHECK_THROWS_WITH(got->size(), "too slow");
  CHECK_THROWS_WITH(constant->size(), "too slow");
  CHECK_THROWS_WITH(constant.or_throw(), "too slow");
  CHECK_THROWS_WITH(temporary().or_throw(), "too slow");
  CHECK_THROWS_WITH(result<>(got).or_throw(), "too slow");
  std::error_code thrown;
  try {
    got.or_throw();
  } catch (const std::system_error& error) {
    thrown = error.code();
  }
  CHECK(thrown == errc::timed_out);
}

TEST_CASE("false and an empty optional are values, not failures", "[base]") {
  result<bool> erased = false;
  const result<bool> copy(erased);
  CHECK(copy);
  CHECK_FALSE(*copy);
  CHECK_FALSE(copy.value_or(true));
  erased = failure(errc::busy);
  CHECK_FALSE(result<bool>(erased).has_value());

  const result<std::optional<int>> version = std::nullopt;
  CHECK(version.has_value());
  CHECK_FALSE(version->has_value());
}

TEST_CASE("a move-only value can be moved out of a result", "[base]") {
  const auto seven = []() -> result<std::unique_ptr<int>> {
    auto number = std::make_unique<int>(7);
    return number;
  };
  for (const auto& taken : {*seven(), seven().or_throw(), seven().value_or(nullptr)})
    CHECK(*taken == 7);
}

TEST_CASE("a failure keeps its code and message in a result of another type", "[base]") {
  const result<int> first = failure(std::errc::invalid_argument, "not a number");
  const result<std::any> second = failure(first);
  const result<> third = second;
  CHECK(third.error() == std::errc::invalid_argument);
  CHECK(third.message() == "not a number");
}

TEST_CASE("a failure always has a code and a message", "[base]") {
  CHECK(result<>(failure(errc::busy)).message() == to_string(errc::busy));
  CHECK(result<>(failure(std::error_code())).error() == std::errc::io_error);
  CHECK(result<int>(failure(result<>())).error() == std::errc::io_error);
  CHECK(result<int>().error() == errc::canceled);
}

}  // namespace
