// result<T>: checked access to the value, and the conversions that must not compile.
#include <any>
#include <expected>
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

TEST_CASE("a chain passes on a value, or the first failure with its message", "[base]") {
  const auto half = [](int number) -> result<int> {
    if (number % 2 != 0) return failure(errc::invalid_option, std::to_string(number) + " is odd");
    return number / 2;
  };
  const auto boxed = [](int number) { return std::make_unique<int>(number); };
  CHECK(*half(12).and_then(half).transform(boxed).value() == 3);
  const result<> failed =
      half(6).and_then(half).transform(boxed).transform([](std::unique_ptr<int>) {});
  CHECK(failed.error() == errc::invalid_option);
  CHECK(failed.transform([] { return 1; }).and_then(half).message() == "3 is odd");
  CHECK_THROWS_AS(half(1).value(), std::system_error);
  CHECK(half(4).or_else([](std::error_code) { return 0; }).value() == 2);
  CHECK(half(5)
            .or_else([](const failure& why) { return static_cast<int>(why.message().size()); })
            .value() == 8);
}

TEST_CASE("a result converts to std::expected, and std::unexpected converts to a result",
          "[base]") {
  const result<int> failed = std::unexpected(failure(errc::busy, "try later"));
  const std::expected<int, std::error_code> code = failed;
  const std::expected<int, failure> with_message = failed;
  const std::expected<void, std::error_code> nothing = result<>(std::unexpected(code.error()));
  const std::expected<std::unique_ptr<int>, std::error_code> moved =
      result<std::unique_ptr<int>>(std::make_unique<int>(7));
  CHECK(code.error() == errc::busy);
  CHECK(with_message.error().message() == "try later");
  CHECK(nothing.error() == errc::busy);
  CHECK(**moved == 7);
}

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
