// Turns the response of an application's handler into a message that is safe to send.
#pragma once

#include <lifering/http/call.hpp>
#include <string>

#include "http/wire/message.hpp"

namespace lifering::http_detail {

/// Why the response is invalid, or an empty string. That never repeats a header's value.
std::string find_defect(const http_response& response);

/// Requires a response without a defect.
message to_message(http_response&& response);

}  // namespace lifering::http_detail
