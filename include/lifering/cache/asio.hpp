// Completion tokens for the cache. <lifering/asio.hpp> describes how they behave. Include your
// Asio before this header, and link lifering::cache.
#pragma once

#include <chrono>
#include <lifering/asio.hpp>
#include <lifering/cache.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering {
inline namespace LIFERING_ASIO_KIND {

/// Asynchronous cache::get(). Completes with `result<std::string>`.
template <class Token = token_detail::default_token>
auto async_get(cache& from, std::string_view key, std::optional<std::chrono::milliseconds> timeout,
               Token&& token = {}) {
  return token_detail::async_observe<result<std::string>>(
      [&from, key = std::string(key), timeout](auto&& done) {
        return from.get(key, timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <token_detail::other_than<std::optional<std::chrono::milliseconds>> Token =
              token_detail::default_token>
auto async_get(cache& from, std::string_view key, Token&& token = {}) {
  return async_get(from, key, std::nullopt, std::forward<Token>(token));
}

/// Asynchronous cache::get_many(). Completes with `cache::results`.
template <class Token = token_detail::default_token>
auto async_get_many(cache& from, std::vector<std::string> keys,
                    std::optional<std::chrono::milliseconds> timeout, Token&& token = {}) {
  return token_detail::async_observe<cache::results>(
      [&from, keys = std::move(keys), timeout](auto&& done) mutable {
        return from.get_many(std::move(keys), timeout, std::move(done));
      },
      std::forward<Token>(token));
}
template <token_detail::other_than<std::optional<std::chrono::milliseconds>> Token =
              token_detail::default_token>
auto async_get_many(cache& from, std::vector<std::string> keys, Token&& token = {}) {
  return async_get_many(from, std::move(keys), std::nullopt, std::forward<Token>(token));
}

/// Asynchronous cache::set(). Completes with `result<>`.
template <class Token = token_detail::default_token>
auto async_set(cache& in, std::string_view key, loaded value, Token&& token = {}) {
  return async_call<result<>>([&in, key = std::string(key), value = std::move(value)](
                                  auto&& done) { return in.set(key, value, std::move(done)); },
                              std::forward<Token>(token));
}

/// Asynchronous cache::remove(). Completes with `result<>`.
template <class Token = token_detail::default_token>
auto async_remove(cache& from, std::string_view key, Token&& token = {}) {
  return async_call<result<>>(
      [&from, key = std::string(key)](auto&& done) { return from.remove(key, std::move(done)); },
      std::forward<Token>(token));
}

/// Asynchronous cache::clear(). Completes with `result<>`.
template <class Token = token_detail::default_token>
auto async_clear(cache& all, Token&& token = {}) {
  return async_call<result<>>([&all](auto&& done) { return all.clear(std::move(done)); },
                              std::forward<Token>(token));
}

}  // namespace LIFERING_ASIO_KIND
}  // namespace lifering
