// Reads the JSON that programs print.
//
// nlohmann-json does the reading. This class keeps its large header out of the tests, and turns a
// missing key into an exception, where nlohmann's operator[] would add a null or abort.
#pragma once

#include <cstddef>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

namespace lifering_test {

/// A JSON value, which is cheap to copy. Accessing a key, an item or a type that it doesn't have
/// throws an std::exception, which fails the test.
class json {
 public:
  /// A null.
  json();

  /// Reads exactly one value. Throws if the text is not valid JSON in UTF-8.
  static json parse(std::string_view text);

  bool is_null() const;
  bool has(std::string_view key) const;
  json operator[](std::string_view key) const;
  json operator[](std::size_t index) const;

  /// The number of keys of an object, or of items of an array.
  std::size_t size() const;

  std::string text() const;
  double number() const;
  bool boolean() const;
  std::vector<json> items() const;

 private:
  /// The value `inner` inside `whole`. It keeps the whole document alive.
  json(const json& whole, const nlohmann::json& inner) : value_(whole.value_, &inner) {}

  std::shared_ptr<const nlohmann::json> value_;
};

}  // namespace lifering_test
