// How one attempt to deliver a request can end. The owner's router reports the outcome of its own
// attempt to the router that has the client's connection, and only that router decides what
// follows.
#pragma once

#include <algorithm>
#include <array>
#include <optional>
#include <string_view>

namespace lifering::http_detail {

enum class outcome {
  responded,  ///< The application has responded.

  // No handler has executed the request.
  declined,         ///< A handler has responded with status 421 and a key.
  not_delivered,    ///< The key has moved or has no owner, or the owner is unreachable.
  wrong_recipient,  ///< The owner's address leads to the router of another process.
  rejected,  ///< Another attempt would do harm: there is an overload, or the client has gone.

  // A handler may have executed the request.
  interrupted,   ///< The owner or a connection has failed, so another attempt may succeed.
  bad_response,  ///< The server has closed a new connection, or its response is invalid.
  timed_out,
  bad_upload,  ///< The part of the body that is not buffered is invalid or incomplete.
};

inline constexpr std::array<std::string_view, 9> outcome_names = {
    "responded",   "declined",     "not-delivered", "wrong-recipient", "rejected",
    "interrupted", "bad-response", "timed-out",     "bad-upload"};

inline std::string_view name_of(outcome value) {
  return outcome_names[static_cast<std::size_t>(value)];
}

inline std::optional<outcome> outcome_named(std::string_view name) {
  const auto found = std::ranges::find(outcome_names, name);
  if (found == outcome_names.end()) return std::nullopt;
  return static_cast<outcome>(found - outcome_names.begin());
}

}  // namespace lifering::http_detail
