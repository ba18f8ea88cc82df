// The tenant of these tests: a text to which each change appends.
#pragma once

#include <lifering/tenants.hpp>
#include <stdexcept>
#include <string>

namespace lifering_test {

/// Some requests misbehave: "throw" and "reject" fail after they have appended, and "decline"
/// before. "talk" responds with 100 KB and "mute" with nothing, and after "spoil" the state can't
/// be encoded. A state that begins with "v2" can't be decoded.
struct notebook final : lifering::tenant {
  explicit notebook(std::string_view stored) : text(stored) {
    if (text.starts_with("v2")) throw std::runtime_error("unknown version");
  }
  lifering::result<std::string> change(std::string_view request) override {
    if (request == "decline") return reject(std::errc::permission_denied, "not now");
    text += request;
    if (request == "throw") throw std::runtime_error("as you wish");
    if (request == "reject") return reject(std::errc::invalid_argument, "no, thanks");
    if (request == "mute") return "";
    return request == "talk" ? std::string(100'000, 'x') : std::to_string(text.size());
  }
  lifering::result<std::string> read(std::string_view request) const override {
    if (request == "throw") throw 42;
    if (request == "decline") return reject(std::errc::permission_denied, "not now");
    return text;
  }
  std::string encode() const override {
    if (text.ends_with("spoil")) throw std::runtime_error("can't encode");
    return text;
  }

  std::string text;
};

}  // namespace lifering_test
