// Completion tokens for the ownership component. <lifering/asio.hpp> describes how they behave.
// Include your Asio before this header, and link lifering::ownership.
#pragma once

#include <chrono>
#include <lifering/asio.hpp>
#include <lifering/ownership.hpp>
#include <string>
#include <string_view>
#include <utility>

namespace lifering {
inline namespace LIFERING_ASIO_KIND {

/// Asynchronous ownership::enter(). Completes with `result<entry>`.
template <class Token = token_detail::default_token>
auto async_enter(ownership& keys, std::string_view key, std::chrono::milliseconds timeout,
                 Token&& token = {}) {
  return token_detail::async_observe<result<entry>>(
      [&keys, key = std::string(key), timeout](auto&& done) {
        return keys.enter(key, timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <token_detail::other_than<std::chrono::milliseconds> Token = token_detail::default_token>
auto async_enter(ownership& keys, std::string_view key, Token&& token = {}) {
  return async_enter(keys, key, ownership::default_wait, std::forward<Token>(token));
}

}  // namespace LIFERING_ASIO_KIND
}  // namespace lifering
