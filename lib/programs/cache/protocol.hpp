// memcached's two protocols. The first byte of a connection identifies which one the client uses.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "command.hpp"

namespace memcache {

/// A parser never needs more buffered input than this many bytes. The line of a retrieval may be
/// longer, because its keys are parsed one by one.
inline constexpr std::size_t max_command_size = 2048;

/// Parses commands and formats replies, in either the text or the binary protocol of memcached.
class protocol {
 public:
  virtual ~protocol() = default;

  /// Removes the next command from `input`, but not its data. Returns nothing if it needs more
  /// input. If the connection must be closed, the command is `quit`.
  virtual std::optional<command> parse(std::string_view& input) = 0;

  /// The bytes that follow the value of a storage command. They count towards `command::data_size`.
  virtual std::string_view data_end() const = 0;

  /// Appends the reply to `output`, unless the command is to have none.
  virtual void reply(const command& request, const command_result& response,
                     std::string& output) const = 0;
};

inline constexpr char binary_request_magic = '\x80';

std::unique_ptr<protocol> make_text_protocol();
std::unique_ptr<protocol> make_binary_protocol();

/// Parses a meta command of the text protocol, whose line begins with the word `name`. Returns
/// nothing if that word names no meta command.
///
/// The value of a malformed `ms` is never executed as commands: the result has the `data_size` to
/// skip, or closes the connection if that size can't be read.
std::optional<command> parse_meta_command(std::string_view name, std::string_view rest);

/// Appends the reply to a meta command, unless the command is to have none. Returns false, and
/// appends nothing, if the response is an error.
bool append_meta_reply(const command& request, const command_result& response, std::string& output);

}  // namespace memcache
