#include "http/wire/response.hpp"

#include <algorithm>
#include <array>
#include <functional>

#include "base/percent_encoding.hpp"
#include "base/text.hpp"
#include "http/wire/parser.hpp"

namespace lifering::http_detail {
namespace {

using namespace std::string_view_literals;

/// The headers that only the router may set.
constexpr auto reserved_headers = std::to_array<std::string_view>(
    {"Connection", "Content-Length", "Keep-Alive", "Proxy-Connection", "TE", "Trailer",
     "Transfer-Encoding", "Upgrade", outcome_header, cause_header, key_header});

/// RFC 9110, section 5.6.2.
bool is_token_character(char each) {
  return base::is_unreserved(each) || std::string_view("!#$%&'*+^`|").contains(each);
}

bool is_control_character(unsigned char each) {
  return (each < ' ' && each != '\t') || each == 0x7f;
}

}  // namespace

std::string find_defect(const http_response& response) {
  if (response.status < 200 || response.status > 599)
    return "the status is " + std::to_string(response.status) + ", but must be 200 to 599";
  std::size_t head_size = 0;
  for (const auto& [name, value] : response.headers) {
    if (name.empty() || !std::ranges::all_of(name, is_token_character))
      return base::quoted(name) + " is not a valid name for a header";
    if (std::ranges::any_of(value, is_control_character))
      return "the value of the header " + base::quoted(name) + " has a control character";
    head_size += name.size() + value.size();
  }
  if (head_size > application_limits.bytes || response.headers.size() > application_limits.headers)
    return "its headers exceed 16 KiB, or there are more than 128";
  return {};
}

message to_message(http_response&& response) {
  std::erase_if(response.headers, [](const auto& each) {
    return std::ranges::any_of(reserved_headers,
                               std::bind_front(equals_ignoring_case, std::string_view(each.first)));
  });

  message made{.status = response.status,
               .reason = std::string(reason_phrase(response.status)),
               .headers = std::move(response.headers)};
  if (response.status == 204 || response.status == 304) return made;
  made.headers.reserve(made.headers.size() + 2);  // The second is for a peer.
  if (!response.body.empty() && find_header(made.headers, "Content-Type") == nullptr)
    made.headers.emplace_back("Content-Type"sv, "text/plain"sv);
  made.content_length = response.body.size();
  made.body = std::move(response.body);
  return made;
}

}  // namespace lifering::http_detail
