// Turns the response of an application's handler into a message that is safe to send.
#pragma once

#include <expected>
#include <lifering/http/call.hpp>
#include <string>

#include "http/wire/message.hpp"

namespace lifering::http_detail {

/// Returns the reason if the response is invalid. That never repeats a header's value.
std::expected<message, std::string> to_message(http_response response);

}  // namespace lifering::http_detail
