// The meta commands of memcached's text protocol: mg, ms, md, ma and mn. Each is a key and a list
// of flags, which choose what it does and what its reply shows.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "command.hpp"

namespace memcache {

/// Reads the line that begins with the word `name`. Returns nothing if that is no meta command.
///
/// The value of a wrong `ms` is never taken for commands: the result has its `data_size`, or closes
/// the connection if that size can't be read.
std::optional<command> parse_meta_command(std::string_view name, std::string_view rest);

/// Appends the reply, unless the command is to have none. Returns false, and appends nothing, if
/// the answer is an error.
bool append_meta_reply(const command& asked, const answer& given, std::string& output);

}  // namespace memcache
