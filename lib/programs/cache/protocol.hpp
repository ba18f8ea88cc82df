// memcached's two protocols. The first byte of a connection says which one the client speaks.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "command.hpp"

namespace memcache {

/// A parser never needs more input at once than this. A retrieval's line may be longer.
inline constexpr std::size_t command_size_max = 2048;

class protocol {
 public:
  virtual ~protocol() = default;

  /// Removes the next command from `input`, but not its data. Returns nothing if it needs more
  /// input. If the connection must be closed, the command is `quit`.
  virtual std::optional<command> parse(std::string_view& input) = 0;

  /// The bytes that end the data of a storage command. They count towards `command::data_size`.
  virtual std::string_view data_end() const = 0;

  /// Appends the reply to `output`, unless the command is to have none.
  virtual void reply(const command& asked, const answer& given, std::string& output) const = 0;
};

inline constexpr char binary_request_magic = '\x80';

std::unique_ptr<protocol> make_text_protocol();
std::unique_ptr<protocol> make_binary_protocol();

}  // namespace memcache
