// Parses one HTTP/1.1 message as its bytes arrive. The implementation is Boost.Beast's parser, with
// stricter checks wherever a server could read a message differently.
#pragma once

#include <memory>

#include "http/wire/message.hpp"

namespace lifering::http_detail {

class parser {
 public:
  static std::unique_ptr<parser> for_request(head_limits limits);
  /// The response to a HEAD request has no body, whatever its headers say.
  static std::unique_ptr<parser> for_response(head_limits limits, bool is_to_head);

  virtual ~parser() = default;

  /// Returns how many bytes it has used. Pass the others again when more have arrived. Unless the
  /// message is done or invalid, those are fewer than `limits.bytes`.
  virtual std::size_t feed(std::string_view bytes) = 0;

  /// If all these bytes belong to a body without chunks, and `parsed.body` is empty, swaps them
  /// with it.
  virtual void adopt_body(std::string& bytes) = 0;

  /// Reports that the sender has closed the connection in an orderly way.
  virtual void on_end_of_input() = 0;

  /// Fails the message if the head that it has parsed exceeds these lower limits.
  virtual void check_head(head_limits limits) = 0;

  message parsed;
  bool has_head = false;
  bool is_done = false;
  std::optional<http_error> error;
};

/// Empty for an unknown status.
std::string_view reason_phrase(int status);

}  // namespace lifering::http_detail
